import { hasReason } from '../client/errors.js';
import type { CallOptions, Txn, TxnResponse } from '../client/types.js';
import { leaseLostChannel } from '../lib/diagnostics.js';
import { formatPaddedId } from '../lib/ids.js';
import { rule } from '../lib/options.js';
import {
  type Context,
  MAX_ACQUISITIONS,
  type Operation,
  setCoarseTimer,
  setTimer,
  type SpareLease,
} from './context.js';
import { closed, type CoordinationError, leaseLost } from './errors.js';

/**
 * The client considers a lease lost when this fraction of the TTL has passed without a renewal. The
 * client starts counting when it sends a renewal, but the server starts only when that renewal
 * arrives, so the client's deadline comes first. The remaining tenth of the TTL allows for clock
 * differences, and gives the application time to stop.
 */
const VALID_FRACTION = 0.9;
/** A lease is renewed after this fraction of its TTL, as in clientv3. */
const RENEWAL_FRACTION = 1 / 3;
/**
 * A spare lease is renewed at its next use if more than this fraction of its TTL has passed. So
 * how long a lock's work may pause does not depend on earlier locks.
 */
const FRESH_FRACTION = 0.05;
/** A lock waits at most this long for that renewal, which etcd's gRPC proxy delays. */
const REFRESH_WAIT_MS = 20;
/**
 * The timeout of a renewal does not count pauses, but the TTL does. So if a renewal has no answer
 * after pauses of this fraction of the TTL, another one is sent, usually to another member.
 */
const RESEND_FRACTION = 0.1;
/**
 * The delay before another attempt to renew the lease. It applies to the failures that the
 * underlying client does not retry by itself.
 */
const RETRY_DELAY_MS = 100;
/** The timeout for revoking a lease. */
const REVOKE_TIMEOUT_MS = 2_000;
const MAX_SPARE_LEASES = 4 * MAX_ACQUISITIONS;
/** All leases share this reason, because creating an error takes a tenth of a lock's CPU time. */
const CLOSED = closed('the lease or lock');

/** The default lease TTL for locks, elections, registrations and other recipes. */
export const DEFAULT_TTL_MS = 10_000;

type Grant = Omit<SpareLease, 'close'>;

/** Deletes all keys of a lease. Resolves to whether they are certainly gone. */
type DeleteKeys = (call: CallOptions) => Promise<boolean>;

/** A lease that renews itself until it is closed or lost. Its keys are deleted when it ends. */
export class Lease implements AsyncDisposable {
  /** The ID of the lease, as 16 hexadecimal digits. */
  readonly id: string;
  /**
   * The same ID in the form that the etcd API takes.
   * @internal
   */
  readonly leaseId: bigint;
  /**
   * True if the lease may have keys that its recipe does not know, so that it must not be reused.
   * @internal
   */
  mayHaveOtherKeys = false;
  readonly #context: Context;
  readonly #grant: Grant;
  readonly #name: string | undefined;
  readonly #over = new AbortController();
  readonly #deadlineId: number;
  readonly #cancelRenewals: () => void;
  #ttlMs: number;
  /** The clock reading (ms) at which the last successful renewal was sent. */
  #renewedAt: number;
  #retryAt = -Infinity;
  /** The renewal that `reuse` has sent. */
  #refreshing: Promise<void> | undefined;
  #isGone = false;
  #lastFailure: unknown;
  #end: Promise<void> | null = null;

  private constructor(context: Context, grant: Grant, name: string | undefined) {
    this.#name = name && context.prefix + name;
    this.#context = context;
    this.#grant = grant;
    this.leaseId = grant.id;
    this.id = formatPaddedId(grant.id);
    this.#ttlMs = grant.ttlMs;
    this.#renewedAt = grant.renewedAt;
    context.closing.open.add(this);
    this.#deadlineId = context.deadlines.add(this);
    // Most locks end before their first renewal, and this timer is cheaper than a sleep.
    this.#cancelRenewals = setCoarseTimer(
      context,
      this.#dueAt - context.clock.now(),
      () => void this.#renew(),
    );
  }

  /**
   * Obtains a lease from the server and starts to renew it.
   * @param ttlMs the requested TTL. It is rounded up to whole seconds, and the server raises it if
   *   it is below the server's minimum
   * @param name the name of the key or recipe that uses the lease. It appears in log messages
   * @internal
   */
  static async grant(operation: Operation, ttlMs = DEFAULT_TTL_MS, name?: string): Promise<Lease> {
    const { context } = operation;
    for (;;) {
      const grantedAt = context.clock.now();
      // If a response is lost, the server may grant several leases. The unused ones expire.
      const { ID, TTL } = await context.client.leaseGrant(
        toTtlSeconds(ttlMs),
        0n,
        operation.harmless,
      );
      const grant = {
        id: ID,
        requestedTtlMs: ttlMs,
        ttlMs: TTL * 1_000,
        grantedAt,
        renewedAt: grantedAt,
        attemptedAt: grantedAt,
      };
      if (ageInTtls(context, grant) < VALID_FRACTION) return new Lease(context, grant, name);
      void revoke(context, ID);
    }
  }

  /**
   * Like `grant`, but takes the lease of a released lock if there is one. The server may have
   * revoked that lease, so the caller must try again after `LEASE_NOT_FOUND`.
   * @internal
   */
  static async reuse(operation: Operation, ttlMs = DEFAULT_TTL_MS, name?: string): Promise<Lease> {
    const { context } = operation;
    const spare = context.spareLeases.findLast(
      (candidate) => candidate.requestedTtlMs === ttlMs && isReusable(context, candidate),
    );
    if (spare === undefined) return Lease.grant(operation, ttlMs, name);
    removeSpare(context, spare);
    const now = context.clock.now();
    const isFresh = now - spare.attemptedAt < spare.ttlMs * FRESH_FRACTION;
    if (isFresh) return new Lease(context, spare, name);
    const lease = new Lease(context, { ...spare, attemptedAt: now }, name);
    lease.#refreshing = lease.#sendRenewal({ signal: context.closing.ended });
    return lease;
  }

  /** The TTL that the server has granted, in milliseconds. */
  get ttlMs(): number {
    return this.#ttlMs;
  }

  /**
   * Fires with COORDINATION_LEASE_LOST when the lease is lost. If renewals fail, it fires before
   * the lease can expire on the server. Fires with COORDINATION_CLOSED when the lease is closed.
   */
  get signal(): AbortSignal {
    if (this.#context.clock.now() >= this.deadline) this.onDeadline();
    return this.#over.signal;
  }

  /**
   * Throws COORDINATION_LEASE_LOST if the lease is lost or closed. This method checks the clock
   * instead of relying on a timer, so it is correct even if the process has just resumed from a
   * pause and its timers have not fired yet.
   */
  throwIfLost(): void {
    const { signal } = this;
    if (signal.reason === CLOSED) throw leaseLost(`lease ${this.id} is closed`);
    signal.throwIfAborted();
  }

  /**
   * Revokes the lease, which deletes its keys. Takes at most two seconds and never rejects. If the
   * revocation fails, the lease expires after its TTL.
   */
  close(): Promise<void> {
    return (this.#end ??= this.#close());
  }

  /**
   * Sends a repeatable transaction that attaches keys to this lease. An attempt that got no answer
   * can still create the keys after they were released, so the lease is then not reused.
   * @internal
   */
  async attach({ context, repeatable }: Operation, txn: Txn): Promise<TxnResponse> {
    const onUnknownOutcome = () => (this.mayHaveOtherKeys = true);
    const response = await context.client.txn(txn, { ...repeatable, onUnknownOutcome });
    if (this.#refreshing) await endsWithin(context, REFRESH_WAIT_MS, this.#refreshing);
    return response;
  }

  /**
   * Like `close`, but keeps the lease for `reuse` if its keys were certainly deleted.
   * @internal
   */
  release(deleteKeys: DeleteKeys): Promise<void> {
    return (this.#end ??= this.#close(deleteKeys));
  }

  /** Calls {@link Lease.close}. */
  [Symbol.asyncDispose](): Promise<void> {
    return this.close();
  }

  /**
   * The clock reading (ms) at which the client will consider the lease lost. Each renewal extends
   * this deadline.
   * @internal
   */
  get deadline(): number {
    return this.#renewedAt + this.#ttlMs * VALID_FRACTION;
  }

  /** @internal */
  onDeadline(): void {
    this.lose(`lease ${this.id} could not be renewed in time`, this.#lastFailure);
  }

  /**
   * Marks the lease as lost.
   * @internal
   */
  lose(why: string, cause?: unknown): void {
    if (this.#over.signal.aborted) return;
    const error = leaseLost(why, cause);
    this.#abort(error);
    this.reportLoss(error);
  }

  /** @internal */
  reportLoss(error: CoordinationError): void {
    this.#context.logger.warn({ lease: this.id, holds: this.#name, err: error }, 'lost a lease');
    leaseLostChannel.publish({ lease: this.id, error });
  }

  /**
   * Marks the lease as lost if `thrown` is the server's "lease not found" error.
   * @internal
   */
  loseIfNotFound(thrown: unknown): void {
    if (hasReason(thrown, 'LEASE_NOT_FOUND')) this.#onGone();
  }

  #abort(reason: CoordinationError): void {
    this.#over.abort(reason);
    this.#cancelRenewals();
    this.#context.deadlines.delete(this.#deadlineId);
    this.#context.closing.open.delete(this);
  }

  async #close(deleteKeys?: DeleteKeys): Promise<void> {
    const context = this.#context;
    const wasLost = this.signal.aborted;
    if (this.#isGone && !deleteKeys) return;
    const isKept = !wasLost && !this.mayHaveOtherKeys && isReusable(context, this.#grant);
    // Send the request first, so that the listeners of `signal` cannot delay it. Another client
    // may be waiting for the keys of this lease to be deleted. After a restore, the keys of a lost
    // lease still exist, with a new lease.
    const deleted = deleteKeys
      ? delayClosing(context, this.#empty(deleteKeys, isKept))
      : revoke(context, this.leaseId);
    // If the lease was lost, do not wait for the revocation, because the cluster may be
    // unavailable.
    if (wasLost) return;
    this.#abort(CLOSED);
    await deleted;
  }

  /** Deletes the keys of the lease, and then keeps or revokes it. Never rejects. */
  async #empty(deleteKeys: DeleteKeys, isKept: boolean): Promise<void> {
    const context = this.#context;
    const { timeoutClock } = context;
    const deadline = timeoutClock.now() + REVOKE_TIMEOUT_MS;
    const call = { timeoutMs: REVOKE_TIMEOUT_MS / 3, isUrgent: true };
    const isDeleted = await deleteKeys(call).catch(() => false);
    if (isDeleted && isKept) keepAsSpare(context, { ...this.#grant, renewedAt: this.#renewedAt });
    else if (!this.#isGone) await revoke(context, this.leaseId, deadline - timeoutClock.now());
  }

  /** The clock reading (ms) at which the next renewal is due. */
  get #dueAt(): number {
    return Math.max(this.#retryAt, this.#renewedAt + this.#ttlMs * RENEWAL_FRACTION);
  }

  async #renew(): Promise<void> {
    const { clock, timeoutClock } = this.#context;
    const { signal } = this.#over;
    while (!signal.aborted) {
      // After a pause, even the shortest sleep could last until the end of the next pause.
      if (this.#dueAt > clock.now()) await clock.sleep(this.#dueAt - clock.now(), signal);
      // Do not renew once the deadline has passed. The renewal might still succeed, but `signal`
      // may already have told the application that the lease is lost.
      if (this.signal.aborted) return;
      const timeoutMs = this.deadline - clock.now();
      const renewal = this.#sendRenewal({ signal, timeoutMs, waitForReady: true });
      const resendMs = this.#ttlMs * RESEND_FRACTION;
      const pausedBeforeMs = timeoutClock.pausedMs();
      while (!(await endsWithin(this.#context, resendMs, renewal))) {
        if (timeoutClock.pausedMs() - pausedBeforeMs >= resendMs) break;
      }
    }
  }

  /** Never rejects. */
  async #sendRenewal(call: CallOptions): Promise<void> {
    const { clock, client } = this.#context;
    const sentAt = clock.now();
    try {
      const { TTL } = await client.leaseKeepAlive(this.leaseId, call);
      if (TTL <= 0) this.#onGone();
      if (this.signal.aborted) return;
      this.#ttlMs = TTL * 1_000;
      this.#renewedAt = Math.max(this.#renewedAt, sentAt);
    } catch (thrown) {
      this.#retryAt = clock.now() + RETRY_DELAY_MS;
      this.#lastFailure = thrown;
      this.loseIfNotFound(thrown);
    }
  }

  #onGone(): void {
    this.#isGone = true;
    this.lose(`lease ${this.id} has expired or was revoked`);
  }
}

function endsWithin(context: Context, ms: number, renewal: Promise<void>): Promise<boolean> {
  return new Promise((resolve) => {
    const cancelTimer = setTimer(context, ms, () => resolve(false));
    void renewal.then(cancelTimer).then(() => resolve(true));
  });
}

function ageInTtls({ clock }: Context, { renewedAt, ttlMs }: Grant): number {
  return (clock.now() - renewedAt) / ttlMs;
}

/**
 * A lease is reused only shortly after its grant. So a spare lease needs no timer, and an operator
 * who revokes the lease of one lock does not hit a much later one.
 */
function isReusable({ clock, closing }: Context, { grantedAt, ttlMs }: Grant): boolean {
  return clock.now() - grantedAt < ttlMs * RENEWAL_FRACTION && !closing.begun.aborted;
}

function keepAsSpare(context: Context, grant: Grant): void {
  const { closing, spareLeases } = context;
  // Let unused leases expire. In etcd, each revocation delays the next lock by milliseconds.
  while (spareLeases[0] && ageInTtls(context, spareLeases[0]) >= 1) {
    removeSpare(context, spareLeases[0]);
  }
  if (spareLeases.length >= MAX_SPARE_LEASES) void spareLeases[0]?.close();
  const spare: SpareLease = {
    ...grant,
    async close() {
      removeSpare(context, spare);
      if (ageInTtls(context, spare) < 1) await revoke(context, spare.id);
    },
  };
  spareLeases.push(spare);
  closing.root.open.add(spare);
}

function removeSpare({ spareLeases, closing }: Context, spare: SpareLease): void {
  spareLeases.splice(spareLeases.lastIndexOf(spare), 1);
  closing.root.open.delete(spare);
}

export const LEASE = rule('the result of lease()', (value) => value instanceof Lease);

/**
 * Returns the ID of the lease, or 0 if no lease is given.
 * @throws CoordinationError COORDINATION_LEASE_LOST if the lease is lost
 */
export function requireLeaseId(lease: Lease | undefined): bigint {
  lease?.throwIfLost();
  return lease?.leaseId ?? 0n;
}

/**
 * Converts the server's "lease not found" to COORDINATION_LEASE_LOST, so that a write fails with
 * the same code whether the client or the server notices the loss.
 */
export function rethrowAsLost(thrown: unknown): never {
  throw hasReason(thrown, 'LEASE_NOT_FOUND')
    ? leaseLost('the lease has expired or was revoked', thrown)
    : thrown;
}

export function toTtlSeconds(ttlMs: number): number {
  return Math.max(1, Math.ceil(ttlMs / 1_000));
}

/**
 * Revokes a lease. Never rejects, because a lease that cannot be revoked expires anyway. Closing
 * the coordinator waits for the revocation.
 */
export function revoke(context: Context, id: bigint, timeoutMs = REVOKE_TIMEOUT_MS): Promise<void> {
  const call = { timeoutMs, isIdempotent: true, waitForReady: true };
  return delayClosing(context, context.client.leaseRevoke(id, call));
}

/** Lets the coordinator close only after `request` has ended. Never rejects. */
function delayClosing({ closing: { open } }: Context, request: Promise<unknown>): Promise<void> {
  const end = (): void => void open.delete(pending);
  const ended = request.then(end, end);
  const pending = { close: () => ended };
  open.add(pending);
  return ended;
}
