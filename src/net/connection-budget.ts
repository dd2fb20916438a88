import type { Socket } from 'node:net';
import { groupBy } from '../lib/group-by.js';
import { wrappedSocketOf } from '../lib/private-fields.js';
import { remoteAddressOf } from './peer-address.js';

/** The first bytes and the handshakes of an honest client may take this long. */
const GRACE_MS = 2_000;

/**
 * Limits the number of connections to several ports. At the limit a new connection replaces an
 * unused one, so that silent clients cannot keep others out. It is refused only if all are in use.
 */
export class ConnectionBudget {
  open = 0;
  refused = 0;
  /** The servers of the ports. `closeIdle` closes one idle connection, or returns false. */
  readonly servers: { closeIdle(): boolean }[] = [];
  /** When each connection that no server has yet was accepted, the oldest first. */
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
   * Connections that have just arrived are the last choice, unless they take half of all places.
   * Otherwise clients that connect together would replace each other.
   */
  #closeUnused(): boolean {
    const [[oldest, acceptedAt = Infinity] = []] = this.#new;
    if (performance.now() - acceptedAt >= GRACE_MS) return this.#closeNew(oldest);
    const isFlood = this.#new.size > Math.ceil(this.limit / 2);
    if (!isFlood && this.servers.some((server) => server.closeIdle())) return true;
    const byHost = groupBy(this.#new.keys(), remoteAddressOf);
    const [ofBusiestHost] = [...byHost.values()].sort((a, b) => b.length - a.length);
    return this.#closeNew(ofBusiestHost?.[0]);
  }

  #closeNew(socket?: Socket): boolean {
    return socket !== undefined && this.#new.delete(socket.destroy());
  }
}
