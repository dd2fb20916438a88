/*
 * Code that relies on undocumented internals of Node.js and other packages. Each use has a test
 * in test/lib/private-fields.test.ts, which runs with every supported version of Node.js.
 * package.json pins exact versions of the packages. The following uses have to live elsewhere:
 *
 * - tls/channel-credentials.ts implements `_createSecureConnector` and its siblings for grpc-js.
 * - client/grpc-channel.ts reads the reason of a failed connection from a grpc-js message.
 * - client/grpc-resolver.ts implements the experimental interface of grpc-js for resolvers.
 * - tls/listeners.ts expects that TLS reads the bytes which were put back into a socket.
 * - tls/listeners.ts and tls/client-handshake.ts compare OpenSSL's error reasons.
 * - cli/server.ts sets V8 flags.
 * - storage/leveldb has its own list, in its README.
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
 * Passes the data of a socket that Node's HTTP server has just accepted to `onData` instead of the
 * parser. Returns the parser's listener, so that the caller can forward the data to it.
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
 * A request that omits very long header names from `headers`. V8 hashes such property names by
 * their length alone, so all names of the same length would collide.
 */
export class RequestWithShortNames extends IncomingMessage {
  _addHeaderLine(...line: Parameters<AddHeaderLine>): void {
    const add = Reflect.get(IncomingMessage.prototype, '_addHeaderLine') as AddHeaderLine;
    if (line[0].length <= MAX_HASHED_LENGTH) add.apply(this, line);
  }
}

/**
 * Enables the headers timeout on a server that never listens. Node checks the timeout only after
 * the `listening` event.
 */
export function enforceHeadersTimeout(server: HttpServer): void {
  server.emit('listening');
}

/** Calls `listener` when the response has ended, and all of it was passed to the socket. */
export function onResponseEnded(response: ServerResponse, listener: () => void): void {
  response.once('prefinish', () => process.nextTick(listener));
}

/** A node of a tree of sorted-btree. */
export interface TreeNode<K> {
  /** For an inner node, the last key of each child. */
  readonly keys: readonly K[];
  readonly children?: readonly TreeNode<K>[];
  size(): number;
}

/**
 * Returns the root of a BTree. The nodes know their sizes, but the tree has no public method that
 * returns the position of a key.
 */
export function rootOf<K>(tree: { minKey(): K | undefined }): TreeNode<K> {
  return (tree as unknown as { readonly _root: TreeNode<K> })._root;
}
