import { LimitedLog, type Logger, silentLogger } from '../lib/logger.js';
import { Turns } from './turns.js';

const MIB = 1024 * 1024;

/** The limit of a member with a large heap. */
export const MAX_BUDGET_BYTES = 512 * MIB;
/** Responses up to this size do not wait for the responses of other clients. */
export const SMALL_RESPONSE_BYTES = 64 * 1024;
/** What an open call and an open stream need besides their headers and messages. */
export const CALL_BYTES = 2048;
export const STREAM_BYTES = 4096;

/** While this part of the budget is held, the largest connections get no more watches. */
const MAX_GROWTH_PART = 1 / 2;
const SMALL_CONNECTION_PART = 1 / 256;
/** A connection that holds more than this part gets errors for its requests, and stays open. */
const MAX_CONNECTION_PART = 5 / 8;

/** A client may pause for this time while others wait for the memory of its responses. */
const READ_GRACE_MS = 3_000;
/** Then it must read at a rate at which it would have read them in this time. */
const MAX_READ_MS = 30_000;
/**
 * A client may read nothing for this time while the budget is beyond its limit. It is long because
 * socket buffers and HTTP/2 windows show the progress of a slow client only in steps of megabytes.
 */
const MAX_READ_PAUSE_MS = 20_000;
/** How often the clients are checked while responses wait, or the budget is beyond its limit. */
const CHECK_INTERVAL_MS = 100;

/** A connection, as the budget sees it. */
export interface Evictable {
  /** The address of the client, for the log. */
  readonly peerAddress: string;
  /** Rejects requests that were not executed yet, until about `bytes` are released. */
  rejectRequests(bytes: number): void;
  /** Closes the connection. May be called within any charge, so its calls must end later. */
  evict(): void;
}

export interface MemoryBudgetOptions {
  readonly limitBytes?: number;
  /** Whether clients must authenticate. By default they need not. */
  readonly isAuthEnabled?: () => boolean;
  readonly logger?: Logger;
}

interface Waiter {
  hasRoom(): boolean;
  run(): void;
}

/**
 * The memory and the time that clients take from a member, on all its ports.
 *
 * All that the member holds for a connection is charged to its `ConnectionMemory`: open calls,
 * requests, watches, unread responses. A charge always succeeds. If it takes the budget beyond its
 * limit, the largest connection is evicted before the charge returns: it loses requests that were
 * not executed yet, or else it is closed. So no client can keep another one out.
 *
 * A quarter of the limit is reserved for large responses, which wait for room before they are
 * built. A single one may exceed it. While responses wait, the largest connection that reads too
 * slowly is evicted. While the budget is beyond its limit, so is the largest that reads nothing.
 *
 * Callers that are not authenticated get a quarter of the limit together. Beyond it, one of them is
 * evicted.
 *
 * Invariant: its totals are the sums over the open connections. When a charge returns, they hold at
 * most three quarters of the limit besides the reserve, and those that are not authenticated at
 * most one quarter. Only the charges that a connection makes during its eviction return earlier.
 */
export class MemoryBudget {
  readonly limitBytes: number;
  /** The size of each of the two quarters. */
  readonly quarterBytes: number;
  readonly turns = new Turns();
  /** How often a client was evicted. */
  evictions = 0;
  readonly #connections = new Set<ConnectionMemory>();
  /** The sums of the connections' `heldBytes` and `reservedBytes`. */
  #heldBytes = 0;
  #reservedBytes = 0;
  /** The part of `#heldBytes` that belongs to callers that are not authenticated. */
  #anonymousBytes = 0;
  #isEnforcing = false;
  readonly #waiters = new Set<Waiter>();
  #isWaking = false;
  /** The newest and the oldest waiter alternate: a new one passes a backlog, and none starves. */
  #isNewestNext = true;
  #checking: NodeJS.Timeout | null = null;
  /** Monotonic time in ms. */
  #checkedAt = 0;
  readonly #isAuthEnabled: () => boolean;
  readonly #log: LimitedLog;

  constructor(options: MemoryBudgetOptions = {}) {
    this.limitBytes = options.limitBytes ?? MAX_BUDGET_BYTES;
    this.quarterBytes = this.limitBytes / 4;
    this.#isAuthEnabled = options.isAuthEnabled ?? (() => false);
    this.#log = new LimitedLog(options.logger ?? silentLogger);
  }

  /** All that is charged. */
  get bytes(): number {
    return this.#heldBytes + this.#reservedBytes;
  }

  /** Whether another large response may be built. */
  get hasReserve(): boolean {
    return this.#reservedBytes <= this.quarterBytes;
  }

  /** Begins to count for a new connection, which must close the result. */
  open(connection: Evictable, isAuthenticated = !this.#isAuthEnabled()): ConnectionMemory {
    const memory = new ConnectionMemory(this, connection, isAuthenticated);
    this.#connections.add(memory);
    return memory;
  }

  /**
   * Calls `run` once `hasRoom` returns true, never synchronously. Tries that whenever a client has
   * read something.
   *
   * @returns ends the wait
   */
  whenRoom(hasRoom: () => boolean, run: () => void): () => void {
    const waiter = { hasRoom, run };
    this.#waiters.add(waiter);
    this.#startChecking();
    return () => this.#waiters.delete(waiter);
  }

  // For the connections

  /** See `ConnectionMemory.mayGrow`. */
  mayGrow({ heldBytes }: ConnectionMemory): boolean {
    if (this.#heldBytes <= MAX_GROWTH_PART * this.limitBytes) return true;
    if (heldBytes <= SMALL_CONNECTION_PART * this.limitBytes) return true;
    for (const other of this.#connections) if (other.heldBytes > 2 * heldBytes) return true;
    return false;
  }

  /** Records a change of a connection, and enforces the limits. */
  onChange(memory: ConnectionMemory, heldBytes: number, reservedBytes: number): void {
    this.#heldBytes += heldBytes;
    this.#reservedBytes += reservedBytes;
    if (!memory.isAuthenticated) this.#anonymousBytes += heldBytes;
    if (heldBytes > 0 && this.#isOverLimit) this.#enforce(memory);
    if (this.bytes > this.limitBytes) this.#startChecking();
  }

  onClosed(memory: ConnectionMemory): void {
    this.#connections.delete(memory);
  }

  /** Runs the waiters that have room now. */
  wake(): void {
    if (this.#isWaking || this.#waiters.size === 0) return;
    this.#isWaking = true;
    setImmediate(() => {
      this.#isWaking = false;
      const waiters = [...this.#waiters];
      let [oldest, newest] = [0, waiters.length - 1];
      this.turns.run((deadline) => {
        while (oldest <= newest) {
          const waiter = waiters[this.#isNewestNext ? newest-- : oldest++] as Waiter;
          if (!waiter.hasRoom() || !this.#waiters.delete(waiter)) continue;
          this.#isNewestNext = !this.#isNewestNext;
          waiter.run();
          if (performance.now() >= deadline) return true;
        }
        return false;
      });
    });
  }

  get #isOverLimit(): boolean {
    return this.#anonymousBytes > this.quarterBytes || this.#heldBytes > 3 * this.quarterBytes;
  }

  #enforce(charged: ConnectionMemory): void {
    // A rejection is charged too, as a response.
    if (this.#isEnforcing) return;
    this.#isEnforcing = true;
    while (this.#isOverLimit) {
      const victim = this.#victimFor(charged);
      const before = victim.heldBytes;
      const reason = victim.isAuthenticated ? 'it holds the most' : 'it is not authenticated';
      this.#record(victim, reason);
      victim.connection.rejectRequests(before / 2);
      if (victim.heldBytes >= before) victim.evict();
    }
    this.#isEnforcing = false;
  }

  /**
   * The largest connection. The one that was just charged is spared unless it is large: otherwise
   * many small ones could keep out each request that is larger than they are.
   */
  #victimFor(charged: ConnectionMemory): ConnectionMemory {
    const isAnonymous = this.#anonymousBytes > this.quarterBytes;
    const isSpared = charged.heldBytes <= this.quarterBytes / 2;
    let largest: ConnectionMemory | null = null;
    for (const memory of this.#connections) {
      if ((isAnonymous && memory.isAuthenticated) || (isSpared && memory === charged)) continue;
      if (memory.heldBytes > (largest?.heldBytes ?? 0)) largest = memory;
    }
    return largest ?? charged;
  }

  #startChecking(): void {
    if (this.#checking) return;
    this.#checkedAt = performance.now();
    this.#checking = setInterval(() => this.#checkReaders(), CHECK_INTERVAL_MS).unref();
  }

  #checkReaders(): void {
    const hasWaiters = this.#waiters.size > 0;
    if (!hasWaiters && this.bytes <= this.limitBytes && this.#checking) {
      clearInterval(this.#checking);
      this.#checking = null;
      return;
    }
    this.wake();
    const now = performance.now();
    // While this process is stalled, no client can read.
    const stalledMs = Math.max(0, now - this.#checkedAt - 2 * CHECK_INTERVAL_MS);
    this.#checkedAt = now;
    if (this.hasReserve) return;
    const readers = [...this.#connections].filter((memory) => memory.reservedBytes > 0);
    for (const memory of readers) memory.allowTime(stalledMs);
    const slow = readers.filter((memory) => memory.readBy < now);
    const slowBytes = slow.reduce((sum, memory) => sum + memory.reservedBytes, 0);
    const wouldMakeRoom = this.#reservedBytes - slowBytes <= this.quarterBytes;
    if (hasWaiters && wouldMakeRoom) this.#evictReaders(slow, () => this.hasReserve);
    const stopped = readers.filter((memory) => memory.resumeBy < now && !memory.isClosed);
    this.#evictReaders(stopped, () => this.bytes <= this.limitBytes);
  }

  /** Begins with the largest. */
  #evictReaders(readers: ConnectionMemory[], isEnough: () => boolean): void {
    for (const memory of readers.sort((a, b) => b.reservedBytes - a.reservedBytes)) {
      if (isEnough()) return;
      this.#record(memory, 'it does not read its responses');
      memory.evict();
    }
  }

  #record({ connection, heldBytes, reservedBytes }: ConnectionMemory, reason: string): void {
    this.evictions++;
    const { limitBytes } = this;
    const fields = {
      peer: connection.peerAddress,
      bytes: heldBytes + reservedBytes,
      limitBytes,
      reason,
    };
    this.#log.warn(reason, fields, 'memory for clients is short, evicting a client');
  }
}

/** What one connection holds. After `close` it ignores all changes. Hot: each call is charged. */
export class ConnectionMemory {
  /** All that is charged, except `reservedBytes`. */
  heldBytes = 0;
  /** Unread responses that count against the reserve for large ones. */
  reservedBytes = 0;
  /** Monotonic time in ms from which the client counts as a slow reader. */
  readBy = 0;
  /** Monotonic time in ms from which the client counts as one that reads nothing. */
  resumeBy = 0;
  isClosed = false;
  /** All unread responses, reserved or not. */
  #unreadBytes = 0;

  constructor(
    readonly budget: MemoryBudget,
    readonly connection: Evictable,
    public isAuthenticated: boolean,
  ) {}

  /** Charges `bytes`, or releases them if negative. A charge may evict this connection. */
  add(bytes: number): void {
    this.#change(bytes, 0);
  }

  /** Called when a call of the connection has valid credentials. */
  authenticate(): void {
    if (this.isAuthenticated) return;
    const { heldBytes } = this;
    this.#change(-heldBytes, 0);
    this.isAuthenticated = true;
    this.#change(heldBytes, 0);
  }

  /**
   * Whether it may add something long-lived, such as a watch. A refusal is better than an eviction.
   * But a small connection is never refused, nor one that has less than half of what another has.
   */
  get mayGrow(): boolean {
    return this.budget.mayGrow(this);
  }

  /** Whether a request that is charged may be executed. That leaves room for other clients. */
  get mayExecute(): boolean {
    return this.heldBytes <= MAX_CONNECTION_PART * this.budget.limitBytes;
  }

  /** Whether a response of this size may be built now. If not, see `MemoryBudget.whenRoom`. */
  hasRoom(bytes: number): boolean {
    if (bytes > SMALL_RESPONSE_BYTES) return this.budget.hasReserve && !this.isClosed;
    return this.#unreadBytes - this.reservedBytes <= this.budget.quarterBytes && !this.isClosed;
  }

  /**
   * Charges a response that the client has not read yet. That of a write cannot wait for room. If
   * there is none, it counts like a request.
   *
   * @param hadRoom `hasRoom` was true when the work on it began
   */
  addUnread(bytes: number, hadRoom = false): void {
    const isReserved = bytes > SMALL_RESPONSE_BYTES && (hadRoom || this.budget.hasReserve);
    if (isReserved && this.reservedBytes === 0) this.allowTime(Infinity);
    this.#unreadBytes += bytes;
    this.#change(isReserved ? 0 : bytes, isReserved ? bytes : 0);
  }

  /** Releases responses that were sent or discarded. */
  removeUnread(bytes: number): void {
    const heldBytes = Math.min(bytes, this.#unreadBytes - this.reservedBytes);
    this.#unreadBytes -= bytes;
    this.#change(-heldBytes, heldBytes - bytes);
    this.budget.wake();
  }

  /** Records that the client has read `bytes`. */
  onRead(bytes: number): void {
    if (this.reservedBytes === 0) return;
    this.allowTime((MAX_READ_MS * bytes) / this.reservedBytes);
    this.resumeBy = performance.now() + MAX_READ_PAUSE_MS;
  }

  /** Gives the client more time to read, for example because the member has kept it waiting. */
  allowTime(ms: number): void {
    const now = performance.now();
    this.readBy = Math.min(this.readBy + ms, now + READ_GRACE_MS);
    this.resumeBy = Math.min(this.resumeBy + ms, now + MAX_READ_PAUSE_MS);
  }

  /** Releases everything, and closes the connection. */
  evict(): void {
    this.close();
    this.connection.evict();
  }

  releaseAll(): void {
    this.#unreadBytes = 0;
    this.#change(-this.heldBytes, -this.reservedBytes);
    this.budget.wake();
  }

  /** Releases everything. May be called again. */
  close(): void {
    this.releaseAll();
    this.isClosed = true;
    this.budget.onClosed(this);
  }

  #change(heldBytes: number, reservedBytes: number): void {
    if (this.isClosed) return;
    this.heldBytes += heldBytes;
    this.reservedBytes += reservedBytes;
    this.budget.onChange(this, heldBytes, reservedBytes);
  }
}
