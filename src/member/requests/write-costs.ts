import type { Credentials } from '../../kv/auth/permissions.js';
import { KvError } from '../../kv/errors.js';
import type { Write, WriteCost } from '../../kv/txn-cost.js';
import type { Done } from '../api.js';
import type { KvReader } from '../context.js';
import { MemberError } from '../errors.js';

/**
 * What the pending writes of a member may cost together. A write that costs at most `small` is
 * neither counted nor refused because of others: the number of writes is limited.
 */
const LIMITS = [
  { of: 'copiedBytes', small: 16 * 1024, most: 128 * 1024 * 1024, text: 'bytes to copy' },
  { of: 'readBytes', small: 64 * 1024, most: 1024 * 1024 * 1024, text: 'bytes to read' },
  { of: 'visitedKeys', small: 1000, most: 10_000_000, text: 'keys to visit' },
] as const;

export const NO_COST: WriteCost = { copiedBytes: 0, visitedKeys: 0, readBytes: 0, refusal: null };

/** How far the log of this member reaches, and how far it is applied. */
interface Progress {
  readonly log: { readonly lastIndex: number };
  readonly lastApplied: number;
}

/**
 * Limits what writes cost beyond the size of their requests, before they enter the log.
 *
 * Invariant: `#pending` is the sum of the large costs of the writes that wait for their outcome and
 * of those in `#unsettled`. Each cost is added once and subtracted once.
 */
export class WriteCosts {
  readonly #pending = { copiedBytes: 0, readBytes: 0, visitedKeys: 0 };
  /** Writes that have ended without an outcome, with the last index of the log at that time. */
  readonly #unsettled: { readonly cost: WriteCost; readonly index: number }[] = [];

  constructor(private readonly progress: Progress) {}

  /** @returns what the write costs, or why it is refused */
  check(kv: KvReader, write: Write, caller: Credentials | null): WriteCost | KvError | MemberError {
    // The hot path: a plain put.
    if ('ignoreValue' in write && !write.ignoreValue) return NO_COST;
    const cost = kv.costOf(write);
    if (cost.refusal === null && isSmall(cost)) return cost;
    // The cost would reveal the size of keys. Only applying the write can deny it: this member may
    // lag.
    if (!isPermitted(kv, write, caller)) return NO_COST;
    if (cost.refusal !== null) return cost.refusal;
    this.#settle();
    for (const { of, small, most, text } of LIMITS) {
      const pending = this.#pending[of];
      // A single write may exceed the limit, for example the deletion of all keys.
      if (cost[of] <= small || pending === 0 || pending + cost[of] <= most) continue;
      return new MemberError(
        'MEMBER_TOO_MANY_REQUESTS',
        `pending writes have ${pending} ${text} already`,
      );
    }
    return cost;
  }

  /**
   * Counts `cost` until the write is applied. The returned callback must be called instead of
   * `done`. A write that has timed out is still in the log, so it counts until the log is applied.
   */
  charge<T>(cost: WriteCost, done: Done<T>): Done<T> {
    if (cost === NO_COST || isSmall(cost)) return done;
    this.#count(cost, 1);
    return (error, result) => {
      if (error instanceof MemberError) {
        this.#unsettled.push({ cost, index: this.progress.log.lastIndex });
      } else {
        this.#count(cost, -1);
      }
      done(error, result);
    };
  }

  #settle(): void {
    const { log, lastApplied } = this.progress;
    // A new leader may have shortened the log.
    const isApplied = (index: number) => Math.min(index, log.lastIndex) <= lastApplied;
    const first = this.#unsettled.findIndex(({ index }) => !isApplied(index));
    for (const { cost } of this.#unsettled.splice(0, first < 0 ? Infinity : first)) {
      this.#count(cost, -1);
    }
  }

  #count(cost: WriteCost, sign: 1 | -1): void {
    for (const { of, small } of LIMITS) if (cost[of] > small) this.#pending[of] += sign * cost[of];
  }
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
