import type { Socket } from 'node:net';
import { wrappedSocketOf } from '../lib/private-fields.js';

/** The first bytes and the handshakes of an honest client may take this long. */
const GRACE_MS = 2_000;

/**
 * Limits the number of connections to several ports. At the limit a new connection replaces an
 * unused one, so that silent clients cannot keep others out. It is refused only if all are in use.
 */
export class ConnectionBudget {
  open = 0;
  /** Number of rejected connections. */
  refused = 0;
  /**
   * The servers behind the ports. `closeIdle` closes one connection without a request, or returns
   * false.
   */
  readonly servers: { closeIdle(): boolean }[] = [];
  /**
   * Connections that no server has yet, with the time at which they were accepted. The oldest
   * first.
   */
  readonly #new = new Map<Socket, number>();

  constructor(readonly limit: number) {}

  /** Returns whether the connection may stay open. If so, call `release` when it has closed. */
  take(socket: Socket): boolean {
    if (this.open >= this.limit && !this.#closeUnused()) {
      this.refused++;
      return false;
    }
    this.open++;
    this.#new.set(socket, performance.now());
    return true;
  }

  /**
   * Called when one of `servers` gets the connection. From now on only that server knows whether it
   * is in use.
   */
  handOver(socket: Socket): void {
    this.#new.delete(wrappedSocketOf(socket) ?? socket);
  }

  release(socket: Socket): void {
    this.open--;
    this.#new.delete(socket);
  }

  /**
   * Connections that have just arrived are the last choice. Otherwise clients that connect together
   * would replace each other.
   */
  #closeUnused(): boolean {
    return (
      this.#closeNew(GRACE_MS) ||
      this.servers.some((server) => server.closeIdle()) ||
      this.#closeNew(0)
    );
  }

  #closeNew(minAgeMs: number): boolean {
    const [oldest] = this.#new;
    if (oldest === undefined) return false;
    const [socket, acceptedAt] = oldest;
    if (performance.now() - acceptedAt < minAgeMs) return false;
    socket.destroy();
    return this.#new.delete(socket);
  }
}
