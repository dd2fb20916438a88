import { mayEndLease } from '../../kv/command-table.js';
import { CommandKind } from '../../kv/commands.js';
import { recordedSeconds, type StoredLease } from '../../kv/lease-table.js';
import { LeaseExpire } from '../../rpc/generated/raftkv.commands.js';
import type { LeaseTimeRequest } from '../../rpc/generated/raftkv.raft.js';
import type { MemberAuth } from '../auth.js';
import type { Propose, RequestContext } from '../calls.js';
import type { MemberContext } from '../context.js';
import type { ReadBarrier } from '../requests/read-barrier.js';
import type { Checkpoints } from './checkpoints.js';

/**
 * The response to a renewal that must be repeated: the lease has expired and is not removed yet, or
 * its checkpoint is being cleared.
 */
export const ASK_AGAIN = -2;
/** The response to a renewal that must be authorized again; see `MemberAuth.isOutdated`. */
export const AUTHORIZE_AGAIN = -3;
/**
 * The maximum number of leases whose expiry is proposed but not yet applied. Since `step` runs
 * every 100 ms, at most 1000 leases expire per second, as in etcd.
 */
const MAX_EXPIRING = 100;

/**
 * Runs the timers of the leases while this member leads, using the member's monotonic clock.
 *
 * Invariant: no lease ends before its TTL has passed since its last confirmed renewal. Four rules
 * guarantee this:
 *
 * - Before the lessor renews a lease or returns its remaining time, a majority must confirm that
 *   this member still leads.
 * - A new leader restarts the timer of each lease from the lease's TTL or checkpoint.
 * - A renewal is confirmed only when the lease has no checkpoint.
 * - A former leader cannot end a lease, because its expiry command has no effect in a later term.
 */
export class Lessor {
  /** How many leases this member has renewed and expired as leader. Used for the metrics. */
  readonly counts = { renewed: 0, expired: 0 };
  /** The term in which this member restarted the timers of all leases. */
  #term = 0;
  /** No lease expires before this clock reading (ms). */
  #nextExpiryAt = 0;
  /**
   * The calls that propose expiries in this term. An expiry that is in the log stays here until it
   * is applied, even if its call times out. Proposing it again would only lengthen the backlog that
   * has delayed it.
   */
  readonly #expiring = new Map<StoredLease, RequestContext>();

  constructor(
    private readonly context: MemberContext,
    private readonly barrier: ReadBarrier,
    private readonly auth: MemberAuth,
    private readonly checkpoints: Checkpoints,
    private readonly propose: Propose,
  ) {}

  /** Called when a lease was granted. */
  onGranted(lease: StoredLease): void {
    // In a new term, first extend the older leases, so that this lease is not extended with them.
    this.#leads();
    this.#start(lease);
  }

  #start(lease: StoredLease, durationMs = 1000 * lease.ttlSeconds): void {
    lease.expiresAt = this.context.clock.now() + durationMs;
    this.#nextExpiryAt = Math.min(this.#nextExpiryAt, lease.expiresAt);
  }

  /** Called after the key space was replaced. A leader then restarts the timers of all leases. */
  onReplaced(): void {
    this.#term = 0;
  }

  /** Ends expired leases, and records checkpoints for the others. Called periodically. */
  step(): void {
    const now = this.context.clock.now();
    if (!this.#leads()) return;
    this.checkpoints.step();
    for (const [lease, { logIndex = Infinity }] of this.#expiring) {
      if (logIndex <= this.context.lastApplied()) this.#expiring.delete(lease);
    }
    if (now < this.#nextExpiryAt) return;
    this.#nextExpiryAt = Infinity;
    for (const lease of this.context.kv().leases.all()) {
      this.#nextExpiryAt = Math.min(this.#nextExpiryAt, lease.expiresAt);
      if (lease.expiresAt > now || this.#expiring.has(lease)) continue;
      if (this.#expiring.size >= MAX_EXPIRING) return;
      this.#expire(lease);
    }
  }

  /**
   * Renews leases, or returns their remaining time: see LeaseTimesResponse. Resolves to undefined
   * if this member is not the leader, or if no majority confirms its leadership.
   */
  answer(requests: readonly LeaseTimeRequest[]): Promise<number[] | undefined> {
    const { term } = this.context.consensus;
    const canSkipApply = (readIndex: number) =>
      this.#leads() && this.#canRenew(requests, readIndex);
    return new Promise((resolve) => {
      this.barrier.pass((error) => {
        const isConfirmed = error === null && this.#leads() && this.#term === term;
        resolve(isConfirmed ? this.#answer(requests) : undefined);
      }, canSkipApply);
    });
  }

  /**
   * Whether all requests are renewals that can be answered before the entries up to `readIndex` are
   * applied. As in etcd, answering early lets clients renew their leases while a large command is
   * applied. Answering early is not allowed if an unapplied entry may grant or end one of the
   * leases, because a follower may already have applied that entry and returned its result to a
   * client.
   */
  #canRenew(requests: readonly LeaseTimeRequest[], readIndex: number): boolean {
    const { kv, consensus, lastApplied } = this.context;
    const { leases } = kv();
    if (!requests.every(({ id, isRenewal }) => isRenewal && leases.find(id))) return false;
    const ids = new Set(requests.map(({ id }) => id));
    for (let index = lastApplied() + 1; index <= readIndex; index++) {
      if (mayEndLease(consensus.log.at(index).payload, ids)) return false;
    }
    return true;
  }

  #answer(requests: readonly LeaseTimeRequest[]): number[] {
    const { clock, kv } = this.context;
    const now = clock.now();
    return requests.map(({ id, isRenewal, authVersion }) => {
      if (this.auth.isOutdated(authVersion)) return AUTHORIZE_AGAIN;
      const lease = kv().leases.find(id);
      if (lease === undefined) return isRenewal ? 0 : -1;
      if (!isRenewal) return Math.max(0, Math.floor((lease.expiresAt - now) / 1000));
      // Do not report the lease as expired yet, because the lease survives if the leader changes
      // before the expiry is committed.
      if (lease.expiresAt <= now) return ASK_AGAIN;
      this.#start(lease);
      if (!this.checkpoints.clear(lease)) return ASK_AGAIN;
      this.counts.renewed++;
      return lease.ttlSeconds;
    });
  }

  /**
   * Whether this member is the leader and has applied all entries of earlier terms.
   *
   * The first time this is true in a term, the method also restarts the timers of all leases. It
   * extends each timer by an election timeout, because the cluster may have had no leader for that
   * long, and clients cannot renew leases without a leader.
   */
  #leads(): boolean {
    const { consensus, kv, electionTimeoutMs } = this.context;
    const { isLeader, term, isStopped } = consensus;
    if (!isLeader || isStopped || kv().appliedTerm !== term) return false;
    if (this.#term === term) return true;
    this.#term = term;
    this.#expiring.clear();
    this.checkpoints.beginTerm(term);
    for (const lease of kv().leases.all()) {
      this.#start(lease, 1000 * recordedSeconds(lease) + electionTimeoutMs);
    }
    return true;
  }

  #expire(lease: StoredLease): void {
    const call: RequestContext = {};
    this.#expiring.set(lease, call);
    const request = LeaseExpire.encode({
      term: this.#term,
      id: lease.id,
      grantIndex: lease.grantIndex,
    });
    this.propose(CommandKind.leaseExpire, request, call, (error) => {
      if (!error) {
        this.counts.expired++;
      } else if (!Number.isFinite(call.logIndex)) {
        this.#expiring.delete(lease);
        this.context.logger.debug(
          { err: error },
          'failed to revoke an expired lease, trying again',
        );
      }
    });
  }
}
