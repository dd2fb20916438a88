import type { Credentials } from '../../kv/auth/permissions.js';
import { KvError } from '../../kv/errors.js';
import type { Write, WriteCost } from '../../kv/txn-cost.js';
import type { Owner } from '../../lib/fair-queue.js';
import { MAX_WAITING_BYTES, MAX_WAITING_REQUESTS } from '../../lib/limits.js';
import { FairLimit } from '../../lib/usage.js';
import type { Done } from '../api.js';
import type { KvReader } from '../context.js';
import { MemberError, tooManyRequests } from '../errors.js';

/**
 * What the pending writes of a member may cost together. A write that costs at most `small` is
 * neither counted nor refused because of others: the number of writes is limited.
 */
const LIMITS = [
  { of: 'copiedBytes', small: 16 * 1024, most: 128 * 1024 * 1024, text: 'bytes to copy' },
  { of: 'readBytes', small: 64 * 1024, most: 1024 * 1024 * 1024, text: 'bytes to read' },
  { of: 'visitedKeys', small: 1000, most: 10_000_000, text: 'keys to visit' },
] as const;

/** If more committed entries wait to be applied, new writes are rejected, as in etcd. */
const MAX_APPLY_GAP = 5000;
/** A request counts with its size between these, so that one limit covers number and bytes. */
const MIN_WRITE_BYTES = Math.ceil(MAX_WAITING_BYTES / MAX_WAITING_REQUESTS);
const MAX_WRITE_BYTES = MAX_WAITING_BYTES / 16;

export const NO_COST: WriteCost = { copiedBytes: 0, visitedKeys: 0, readBytes: 0, refusal: null };

/** How far the log of this member reaches, and how far it is applied. */
interface Progress {
  readonly log: { readonly lastIndex: number };
  readonly commitIndex: number;
  readonly lastApplied: number;
}

/**
 * Limits the pending writes and what they cost, before they enter the log. The limits refuse those
 * who have most pending, before the limits of consensus would refuse anybody.
 *
 * Invariant: `#costs` has the large costs of the writes that wait for their outcome and of those in
 * `#unsettled`. Each cost is taken once and released once.
 */
export class WriteCosts {
  readonly #requests = new FairLimit(MAX_WAITING_BYTES);
  readonly #costs = LIMITS.map((one) => ({ ...one, limit: new FairLimit(one.most) }));
  /** Writes that have ended without an outcome, with the last index of the log at that time. */
  readonly #unsettled: { readonly releases: (() => void)[]; readonly index: number }[] = [];

  constructor(private readonly progress: Progress) {}

  /** @returns what the write costs, or why it is refused */
  check(kv: KvReader, write: Write, caller: Credentials | null): WriteCost | KvError {
    // The hot path: a plain put.
    if ('ignoreValue' in write && !write.ignoreValue) return NO_COST;
    const cost = kv.costOf(write);
    if (cost.refusal === null && isSmall(cost)) return cost;
    // The cost would reveal the size of keys. Only applying the write can deny it: this member may
    // lag.
    if (!isPermitted(kv, write, caller)) return NO_COST;
    return cost.refusal ?? cost;
  }

  /** Why the write must not be added to the pending ones; null: it may. */
  refusalOf(owner: Owner, requestBytes: number, cost: WriteCost): MemberError | null {
    const { commitIndex, lastApplied } = this.progress;
    if (commitIndex - lastApplied > MAX_APPLY_GAP && !this.#requests.usage.hasLargerRival(owner)) {
      return tooManyRequests('committed entries');
    }
    if (!this.#requests.admits(owner, countedBytes(requestBytes))) return tooManyRequests('writes');
    if (cost === NO_COST) return null;
    this.#settle();
    const exceeded = this.#costs.find(
      ({ of, small, limit }) => cost[of] > small && !limit.admits(owner, cost[of]),
    );
    return exceeded ? tooManyRequests(exceeded.text) : null;
  }

  /** Whether the user has no more than one large write. Without users, whether the host has. */
  hasLittlePending([user, host]: Owner): boolean {
    const ofUser = this.#requests.usage.parts.get(user);
    const own = user === '' ? ofUser?.parts.get(host) : ofUser;
    return (own?.amount ?? 0) <= MAX_WRITE_BYTES;
  }

  /**
   * Counts a write. The returned callback must be called instead of `done`. A write that has timed
   * out is still in the log, so its cost counts until the log is applied.
   */
  charge<T>(owner: Owner, requestBytes: number, cost: WriteCost, done: Done<T>): Done<T> {
    const bytes = countedBytes(requestBytes);
    const usage = this.#requests.take(owner, bytes);
    const counted = cost === NO_COST || isSmall(cost) ? done : this.#chargeCost(owner, cost, done);
    return (error, result) => {
      usage.release(bytes);
      counted(error, result);
    };
  }

  #chargeCost<T>(owner: Owner, cost: WriteCost, done: Done<T>): Done<T> {
    const releases = this.#costs
      .filter(({ of, small }) => cost[of] > small)
      .map(({ of, limit }) => {
        const usage = limit.take(owner, cost[of]);
        return () => usage.release(cost[of]);
      });
    return (error, result) => {
      if (error instanceof MemberError) {
        this.#unsettled.push({ releases, index: this.progress.log.lastIndex });
      } else {
        for (const release of releases) release();
      }
      done(error, result);
    };
  }

  #settle(): void {
    const { log, lastApplied } = this.progress;
    // A new leader may have shortened the log.
    const isApplied = (index: number) => Math.min(index, log.lastIndex) <= lastApplied;
    const first = this.#unsettled.findIndex(({ index }) => !isApplied(index));
    for (const { releases } of this.#unsettled.splice(0, first < 0 ? Infinity : first)) {
      for (const release of releases) release();
    }
  }
}

function countedBytes(requestBytes: number): number {
  return Math.min(Math.max(requestBytes, MIN_WRITE_BYTES), MAX_WRITE_BYTES);
}

function isSmall(cost: WriteCost): boolean {
  return LIMITS.every(({ of, small }) => cost[of] <= small);
}

function isPermitted(kv: KvReader, write: Write, caller: Credentials | null): boolean {
  try {
    const permissions = kv.permissionsOf(caller);
    if ('compare' in write) permissions?.checkTxn(write);
    else if ('ignoreValue' in write) permissions?.checkPut(write);
    else permissions?.checkDeleteRange(write);
    return true;
  } catch (thrown) {
    if (thrown instanceof KvError) return false;
    throw thrown;
  }
}
