/*
 * This file collects code that relies on undocumented internals of Node.js and of packages. Each
 * use of an internal has a test in test/unit/lib/private-fields.test.ts, which runs with every
 * supported version of Node.js. package.json pins exact versions of the packages. The following
 * uses cannot be moved into this file:
 *
 * - tls/channel-credentials.ts implements `_createSecureConnector` and other internal methods of
 *   grpc-js credentials.
 * - client/grpc-channel.ts reads the reason for a failed connection from a grpc-js error message.
 * - client/grpc-resolver.ts implements the experimental resolver interface of grpc-js.
 * - tls/listeners.ts puts bytes back into a socket, and expects the TLS layer to read them.
 * - tls/listeners.ts and tls/client-handshake.ts depend on the text of OpenSSL's error reasons.
 * - cli/memory-tuning.ts sets V8 flags.
 * - storage/leveldb lists the internals that it uses in its README.
 */

import { IncomingMessage, type Server as HttpServer, type ServerResponse } from 'node:http';
import type { Socket } from 'node:net';
import type { SecureContext, Server } from 'node:tls';
import { MAX_HASHED_LENGTH } from './seeded-map.js';

/**
 * Returns the TCP or Unix socket underlying a TLS socket, or null for other sockets. Node.js has no
 * public API for this.
 */
export function wrappedSocket(socket: Socket): Socket | null {
  return (socket as Socket & { readonly _parent: Socket | null })._parent;
}

/**
 * Sets the context with which a TLS server creates its next sockets. The public method
 * setSecureContext cannot be used, because it drops the option allowPartialTrustChain.
 */
export function setServerContext(server: Server, context: SecureContext): void {
  Object.assign(server, { _sharedCreds: context });
}

/**
 * Redirects the incoming data of a socket to `onData`, so that the HTTP parser does not receive it.
 * Node's HTTP server must have just accepted the socket. Returns the parser's listener, so that the
 * caller can forward the data to the parser.
 */
export function interceptHttpParser(
  socket: Socket,
  onData: (chunk: Buffer) => void,
): (bytes: Buffer) => void {
  const [parse] = socket.listeners('data') as [(bytes: Buffer) => void];
  // Add `onData` before removing the parser's listener. Until a second `data` listener is added,
  // the parser bypasses the `data` event and reads the socket directly.
  socket.on('data', onData).off('data', parse);
  return parse;
}

type AddHeaderLine = (name: string, value: string, headers: object) => void;

/**
 * A request that omits very long header names from `headers`. V8 hashes very long property names by
 * their length alone, so all such names of the same length would collide.
 */
export class RequestWithShortNames extends IncomingMessage {
  _addHeaderLine(...line: Parameters<AddHeaderLine>): void {
    const add = Reflect.get(IncomingMessage.prototype, '_addHeaderLine') as AddHeaderLine;
    if (line[0].length <= MAX_HASHED_LENGTH) add.apply(this, line);
  }
}

/**
 * Enables `headersTimeout` on a server on which `listen` is never called. Node checks this timeout
 * only after the `listening` event.
 */
export function enforceHeadersTimeout(server: HttpServer): void {
  server.emit('listening');
}

/** Calls `listener` once the response has ended and all its data has been passed to the socket. */
export function onResponseEnded(response: ServerResponse, listener: () => void): void {
  response.once('prefinish', () => process.nextTick(listener));
}

/** A node of a BTree from the package sorted-btree. */
export interface TreeNode<K> {
  /** In an inner node, this array holds the last key of each child. */
  readonly keys: readonly K[];
  readonly children?: readonly TreeNode<K>[];
  size(): number;
}

/**
 * Returns the root node of a BTree. The tree has no public method that returns the position of a
 * key, but the position can be computed from the sizes of the nodes.
 */
export function rootOf<K>(tree: { minKey(): K | undefined }): TreeNode<K> {
  return (tree as unknown as { readonly _root: TreeNode<K> })._root;
}
