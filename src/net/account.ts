import { LimitedLog, type Logger, silentLogger } from '../lib/logger.js';
import { Turns } from './turns.js';

const MIB = 1024 * 1024;

/** The limit of a member with a large heap. */
export const MAX_ACCOUNT_BYTES = 512 * MIB;
/** Responses up to this size do not wait for the responses of other clients. */
export const SMALL_RESPONSE_BYTES = 64 * 1024;
/** What an open call and an open stream need besides their headers and messages. */
export const CALL_BYTES = 2048;
export const STREAM_BYTES = 4096;

/**
 * While this part of the account is held, the largest shares get no more watches.
 */
const MAX_LASTING_PART = 1 / 2;
const SMALL_SHARE_PART = 1 / 256;
/** A connection that holds more than this part gets errors for its requests, and stays open. */
const MAX_SHARE_PART = 5 / 8;

/** A client may pause for this time while others wait for the memory of its responses. */
const READ_GRACE_MS = 3_000;
/** Then it must read at a rate at which it would have read them in this time. */
const MAX_READ_MS = 30_000;
/**
 * A client may read nothing for this time while the account is beyond its limit. It is long because
 * socket buffers and HTTP/2 windows show the progress of a slow client only in steps of megabytes.
 */
const MAX_READ_PAUSE_MS = 20_000;
/** How often the clients are checked while responses wait, or the account is beyond its limit. */
const CHECK_INTERVAL_MS = 100;

/** A connection, as the account sees it. */
export interface Holder {
  /** The address of the client, for the log. */
  readonly peerAddress: string;
  /** Rejects requests that were not executed yet, until about `bytes` are released. */
  rejectRequests(bytes: number): void;
  /** Closes the connection. May be called within any charge, so its calls must end later. */
  evict(): void;
}

export interface AccountOptions {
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
 * Each connection has a share, and all that the member holds for it is charged to that share: open
 * calls, requests, watches, unread responses. A charge always succeeds. If it takes the account
 * beyond its limit, the largest holder pays before the charge returns: it loses requests that were
 * not executed yet, or else its connection. So no client can keep another one out.
 *
 * A quarter of the limit is reserved for large responses, which wait for room before they are
 * built. A single one may exceed it. While responses wait, the largest holder that reads too
 * slowly pays. While the account is beyond its limit, the largest one that reads nothing pays.
 *
 * Callers that are not authenticated get a quarter of the limit together, and pay for it
 * among themselves.
 *
 * Invariant: its totals are the sums over the open shares. When a charge returns, they hold at most
 * three quarters of the limit besides the reserve, and those that are not authenticated at most one
 * quarter. Only the charges that a holder makes while it pays return earlier.
 */
export class Account {
  readonly limitBytes: number;
  /** The size of each of the two quarters. */
  readonly quarterBytes: number;
  readonly turns = new Turns();
  /** How often a holder has paid. */
  evictions = 0;
  readonly #shares = new Set<Share>();
  /** The sums of the shares' `heldBytes` and `reservedBytes`. */
  #heldBytes = 0;
  #reservedBytes = 0;
  /** The part of `#heldBytes` that belongs to callers that are not authenticated. */
  #anonymousBytes = 0;
  #isEnforcing = false;
  readonly #waiters = new Set<Waiter>();
  #isWaking = false;
  /**
   * The newest and the oldest waiter alternate: a newcomer passes a backlog, and nobody starves.
   */
  #isNewestNext = true;
  #checking: NodeJS.Timeout | null = null;
  /** Monotonic time in ms. */
  #checkedAt = 0;
  readonly #isAuthEnabled: () => boolean;
  readonly #log: LimitedLog;

  constructor(options: AccountOptions = {}) {
    this.limitBytes = options.limitBytes ?? MAX_ACCOUNT_BYTES;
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

  /** Opens the share of a new connection. The holder must close it. */
  open(holder: Holder, isAuthenticated = !this.#isAuthEnabled()): Share {
    const share = new Share(this, holder, isAuthenticated);
    this.#shares.add(share);
    return share;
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

  // For the shares

  /** See `Share.mayGrow`. */
  mayGrow({ heldBytes }: Share): boolean {
    if (this.#heldBytes <= MAX_LASTING_PART * this.limitBytes) return true;
    if (heldBytes <= SMALL_SHARE_PART * this.limitBytes) return true;
    for (const other of this.#shares) if (other.heldBytes > 2 * heldBytes) return true;
    return false;
  }

  /** Records a change of a share, and enforces the limits. */
  onChange(share: Share, heldBytes: number, reservedBytes: number): void {
    this.#heldBytes += heldBytes;
    this.#reservedBytes += reservedBytes;
    if (!share.isAuthenticated) this.#anonymousBytes += heldBytes;
    if (heldBytes > 0 && this.#isOverLimit) this.#enforce(share);
    if (this.bytes > this.limitBytes) this.#startChecking();
  }

  onClosed(share: Share): void {
    this.#shares.delete(share);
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

  #enforce(charged: Share): void {
    // A rejection is charged too, as a response.
    if (this.#isEnforcing) return;
    this.#isEnforcing = true;
    while (this.#isOverLimit) {
      const payer = this.#payerFor(charged);
      const before = payer.heldBytes;
      const reason = payer.isAuthenticated ? 'it holds the most' : 'it is not authenticated';
      this.#record(payer, reason);
      payer.holder.rejectRequests(before / 2);
      if (payer.heldBytes >= before) payer.evict();
    }
    this.#isEnforcing = false;
  }

  /**
   * The largest holder. The share that was just charged is spared unless it is large: otherwise
   * many small holders could keep out each request that is larger than they are.
   */
  #payerFor(charged: Share): Share {
    const isAnonymous = this.#anonymousBytes > this.quarterBytes;
    const isSpared = charged.heldBytes <= this.quarterBytes / 2;
    let largest: Share | null = null;
    for (const share of this.#shares) {
      if ((isAnonymous && share.isAuthenticated) || (isSpared && share === charged)) continue;
      if (share.heldBytes > (largest?.heldBytes ?? 0)) largest = share;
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
    const holders = [...this.#shares].filter((share) => share.reservedBytes > 0);
    for (const share of holders) share.allowTime(stalledMs);
    const slow = holders.filter((share) => share.readBy < now);
    const slowBytes = slow.reduce((sum, share) => sum + share.reservedBytes, 0);
    const wouldMakeRoom = this.#reservedBytes - slowBytes <= this.quarterBytes;
    if (hasWaiters && wouldMakeRoom) this.#evictReaders(slow, () => this.hasReserve);
    const stopped = holders.filter((share) => share.resumeBy < now && !share.isClosed);
    this.#evictReaders(stopped, () => this.bytes <= this.limitBytes);
  }

  /** Begins with the largest. */
  #evictReaders(readers: Share[], isEnough: () => boolean): void {
    for (const share of readers.sort((a, b) => b.reservedBytes - a.reservedBytes)) {
      if (isEnough()) return;
      this.#record(share, 'it does not read its responses');
      share.evict();
    }
  }

  #record({ holder, heldBytes, reservedBytes }: Share, reason: string): void {
    this.evictions++;
    const { limitBytes } = this;
    const fields = {
      peer: holder.peerAddress,
      bytes: heldBytes + reservedBytes,
      limitBytes,
      reason,
    };
    this.#log.warn(reason, fields, 'memory for clients is short, evicting a client');
  }
}

/** What one connection holds. After `close` it ignores all changes. Hot: each call is charged. */
export class Share {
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
    readonly account: Account,
    readonly holder: Holder,
    public isAuthenticated: boolean,
  ) {}

  /** Charges `bytes`, or releases them if negative. A charge may make this holder pay. */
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
   * Whether it may add something that lasts, such as a watch. A refusal is better than an eviction.
   * But a small share is never refused, nor one that has less than half of what another one has.
   */
  get mayGrow(): boolean {
    return this.account.mayGrow(this);
  }

  /** Whether a request that is charged may be executed. That leaves room for other clients. */
  get mayExecute(): boolean {
    return this.heldBytes <= MAX_SHARE_PART * this.account.limitBytes;
  }

  /** Whether a response of this size may be built now. If not, see `Account.whenRoom`. */
  hasRoom(bytes: number): boolean {
    if (bytes > SMALL_RESPONSE_BYTES) return this.account.hasReserve && !this.isClosed;
    return this.#unreadBytes - this.reservedBytes <= this.account.quarterBytes && !this.isClosed;
  }

  /**
   * Charges a response that the client has not read yet. That of a write cannot wait for room. If
   * there is none, it counts like a request.
   *
   * @param hadRoom `hasRoom` was true when the work on it began
   */
  addUnread(bytes: number, hadRoom = false): void {
    const isReserved = bytes > SMALL_RESPONSE_BYTES && (hadRoom || this.account.hasReserve);
    if (isReserved && this.reservedBytes === 0) this.allowTime(Infinity);
    this.#unreadBytes += bytes;
    this.#change(isReserved ? 0 : bytes, isReserved ? bytes : 0);
  }

  /** Releases responses that were sent or discarded. */
  removeUnread(bytes: number): void {
    const heldBytes = Math.min(bytes, this.#unreadBytes - this.reservedBytes);
    this.#unreadBytes -= bytes;
    this.#change(-heldBytes, heldBytes - bytes);
    this.account.wake();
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
    this.holder.evict();
  }

  releaseAll(): void {
    this.#unreadBytes = 0;
    this.#change(-this.heldBytes, -this.reservedBytes);
    this.account.wake();
  }

  /** Releases everything. May be called again. */
  close(): void {
    this.releaseAll();
    this.isClosed = true;
    this.account.onClosed(this);
  }

  #change(heldBytes: number, reservedBytes: number): void {
    if (this.isClosed) return;
    this.heldBytes += heldBytes;
    this.reservedBytes += reservedBytes;
    this.account.onChange(this, heldBytes, reservedBytes);
  }
}
