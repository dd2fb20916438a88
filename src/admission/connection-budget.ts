import type { Socket } from 'node:net';
import { type Clock, SystemClock } from '../lib/clock.js';
import { wrappedSocket } from '../lib/private-fields.js';
import { remoteIp } from '../net/peer-address.js';
import { CallerTree } from './callers.js';
import type { ConnectionMemory } from './memory-budget.js';

/**
 * The time that a well-behaved client may need to send its first bytes, complete the handshakes and
 * log in.
 */
const GRACE_MS = 2_000;
/**
 * This fraction of the connection slots is reserved for new connections, whose user is not known
 * yet.
 */
const ENTRANCE_PART = 1 / 16;
/** The maximum number of connections that are examined in each search for an idle connection. */
const SAMPLE_SIZE = 64;

/** An accepted connection that has been handed to a server (see `handOver`). */
export interface ServedConnection {
  readonly memory: ConnectionMemory;
  /**
   * The monotonic time (ms) at which the connection became idle, or Infinity while a call is open.
   */
  readonly idleSince: number;
  /** Closes the connection at once. Its client reconnects before its next call. */
  closeIdle(): void;
}

interface Place {
  readonly socket: Socket;
  readonly acceptedAt: number;
  readonly host: unknown;
  /** Null until the client has authenticated. */
  user: string | null;
  connection: ServedConnection | null;
}

/** The connections that belong to one host, to one user, or to all users together. */
class Group extends CallerTree {
  /**
   * The connections of this group. They are ordered oldest first, except that `longestIdle` moves
   * the ones that it examines to the end.
   */
  readonly places = new Set<Place>();

  get first(): Place | undefined {
    return this.places.values().next().value;
  }

  /**
   * Examines a sample of the connections, and returns the one that has been idle the longest. The
   * sampled connections move to the end of the set, so that the next sample is different. If one
   * host has most of the connections, only that host is sampled.
   */
  longestIdle(except?: Place): Place | undefined {
    const host = this.largestPart();
    const { places } = host && 2 * host.amount > this.amount ? host : this;
    let [longest, since]: [Place | undefined, number] = [undefined, Infinity];
    let left = Math.min(SAMPLE_SIZE, places.size);
    for (const place of places) {
      if (left-- === 0) break;
      const idleSince = place.connection?.idleSince ?? Infinity;
      if (place !== except && idleSince < since) [longest, since] = [place, idleSince];
      places.delete(place);
      places.add(place);
    }
    return longest;
  }
}

/**
 * Limits the total number of connections on one or more ports, in such a way that no client can
 * keep others out.
 *
 * At the limit, a new connection replaces an unauthenticated connection, or an idle connection of
 * the user with the most connections.
 *
 * If the slots for authenticated connections are full when the new connection authenticates, one
 * connection must be closed:
 *
 * - The budget first picks a user, normally the one who is logging in. But if another user has more
 *   than twice as many connections, it picks the user with the most.
 * - It closes an idle connection of the picked user, if it finds one.
 * - Otherwise it closes a busy connection, provided that the busy connection's user or host has
 *   more than twice as many connections as the new connection's user or host.
 * - As a last resort, it closes the new connection.
 */
export class ConnectionBudget {
  open = 0;
  refused = 0;
  /** The open connections, except those that are being closed to make room. */
  readonly #places = new Map<Socket, Place>();
  readonly #unauthenticated = new Group();
  readonly #users = new Group();

  constructor(
    readonly limit: number,
    private readonly clock: Clock = new SystemClock(),
  ) {}

  /** Returns whether the connection may stay open. If so, call `release` when it has closed. */
  take(socket: Socket): boolean {
    if (this.open >= this.limit && !this.#close(this.#unused())) {
      this.refused++;
      return false;
    }
    this.open++;
    const host = remoteIp(socket);
    this.#change('add', {
      socket,
      acceptedAt: this.clock.now(),
      host,
      user: null,
      connection: null,
    });
    return true;
  }

  /** Called when a server has taken over the connection. */
  handOver(socket: Socket, connection: ServedConnection): void {
    const place = this.#places.get(wrappedSocket(socket) ?? socket);
    if (!place) return;
    place.connection = connection;
    connection.memory.onUser = () => this.#onUser(place, connection);
    if (connection.memory.isAuthenticated) this.#onUser(place, connection);
  }

  release(socket: Socket): void {
    this.open--;
    const place = this.#places.get(socket);
    if (place) this.#change('delete', place);
  }

  /**
   * Chooses a connection to close. New connections are closed last, so that they have time to
   * authenticate. This protection ends when unauthenticated connections occupy more than half of
   * all slots.
   */
  #unused(): Place | undefined {
    const oldest = this.#unauthenticated.first;
    if (oldest && this.clock.now() - oldest.acceptedAt >= GRACE_MS) return oldest;
    const isFlood = this.#unauthenticated.amount > Math.ceil(this.limit / 2);
    const idle = isFlood ? undefined : this.#users.largestPart()?.longestIdle();
    return idle ?? this.#unauthenticated.largest()?.first;
  }

  #onUser(place: Place, { memory }: ServedConnection): void {
    if (!this.#places.has(place.socket)) return;
    this.#change('delete', place);
    place.user = memory.owner.user;
    this.#change('add', place);
    if (this.#users.amount <= Math.ceil((1 - ENTRANCE_PART) * this.limit)) return;
    const victim = this.#victimFor(place);
    if (victim === place) this.refused++;
    this.#close(victim);
  }

  #victimFor(place: Place): Place | undefined {
    const own = this.#users.at([place.user]);
    const largest = this.#users.largestPart() ?? own;
    const user = largest.amount > 2 * own.amount ? largest : own;
    const hasRival = this.#users.hasLargerRival([place.user, place.host]);
    return user.longestIdle(place) ?? (hasRival ? user.largest()?.first : place);
  }

  #close(place: Place | undefined): boolean {
    if (!place) return false;
    this.#change('delete', place);
    const { connection, socket } = place;
    if (!connection) socket.destroy();
    else if (connection.idleSince < Infinity) connection.closeIdle();
    else connection.memory.evict();
    return true;
  }

  #change(change: 'add' | 'delete', place: Place): void {
    const { user, host } = place;
    if (change === 'add') this.#places.set(place.socket, place);
    else this.#places.delete(place.socket);
    const leaf = user === null ? this.#unauthenticated.at([host]) : this.#users.at([user, host]);
    for (let group: Group | null = leaf; group; group = group.whole) group.places[change](place);
    if (change === 'add') leaf.add(1);
    else leaf.release(1);
  }
}
