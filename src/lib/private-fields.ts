/*
 * All uses of fields and behaviour that other packages do not document. Check them when Node.js or
 * sorted-btree is upgraded: package.json names an exact version of the latter, and the tests run
 * with each supported version of the former.
 */

import type { Socket } from 'node:net';
import type { SecureContext, Server } from 'node:tls';

/** The TCP or Unix socket below a TLS socket; null for other sockets. There is no public way. */
export function wrappedSocketOf(socket: Socket): Socket | null {
  return (socket as Socket & { readonly _parent: Socket | null })._parent;
}

/**
 * Sets the context with which a TLS server creates its next sockets. Its method setSecureContext
 * drops the option allowPartialTrustChain.
 */
export function setServerContext(server: Server, context: SecureContext): void {
  Object.assign(server, { _sharedCreds: context });
}

/**
 * Passes the data of a socket that Node's HTTP server has just accepted to `onData` instead of the
 * parser. Returns the parser's listener, to which the caller passes the data on.
 */
export function interceptHttpParser(
  socket: Socket,
  onData: (chunk: Buffer) => void,
): (bytes: Buffer) => void {
  const [parse] = socket.listeners('data') as [(bytes: Buffer) => void];
  // The parser reads the socket directly until it has another listener.
  socket.on('data', onData).off('data', parse);
  return parse;
}

/** A node of a tree of sorted-btree. */
export interface TreeNode<K> {
  /** For an inner node, the last key of each child. */
  readonly keys: readonly K[];
  readonly children?: readonly TreeNode<K>[];
  size(): number;
}

/**
 * The root of a BTree. Its nodes know their size, but it has no method for the position of a key.
 */
export function rootOf<K>(tree: { minKey(): K | undefined }): TreeNode<K> {
  return (tree as unknown as { readonly _root: TreeNode<K> })._root;
}
