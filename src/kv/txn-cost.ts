import {
  Compare_CompareTarget as CompareTarget,
  type DeleteRangeRequest,
  type PutRequest,
  type RangeRequest,
  RangeRequest_SortOrder as SortOrder,
  RangeRequest_SortTarget as SortTarget,
  type RequestOp,
  type TxnRequest,
} from '../rpc/generated/etcdserverpb.js';
import { KvError } from './errors.js';
import { exclusiveEnd, type KeyRange, type KeyString } from './key.js';
import type { KeyIndex } from './key-index.js';
import type { Mvcc } from './mvcc.js';
import { hasFilters } from './range.js';
import type { RecordTotals } from './revision-store.js';
import type { StepBudget, Steps } from './steps.js';

/*
 * A small transaction can be expensive, because it can copy large values and visit all keys
 * thousands of times. Every member does this work while all other writes wait, and repeats the work
 * when replaying its log. The cost is therefore checked before the transaction is proposed. It is
 * checked again when the transaction is applied, because the keys may have changed. All members
 * must use the same limits, so changing a limit requires a new COMMAND_VERSION.
 */

/**
 * A put with `ignore_value` copies the key's existing value. This constant limits the total size of
 * such copies in one transaction. The limit is larger than any single value.
 */
const MAX_COPIED_BYTES = 64 * 1024 * 1024;
/**
 * The maximum number of keys that the conditions and operations of a transaction may visit in
 * total.
 */
const MAX_VISITED_KEYS = 5_000_000;
/**
 * In a large store, the limit on visited keys is higher than MAX_VISITED_KEYS: it is the number of
 * keys in the store multiplied by this factor.
 */
const MAX_VISITS_OF_ALL_KEYS = 2;
/**
 * The limit on all bytes that a transaction reads and writes. The total is known only while the
 * transaction is applied.
 */
const MAX_TXN_BYTES = 512 * 1024 * 1024;

export type Write = PutRequest | DeleteRangeRequest | TxnRequest;

/**
 * To estimate how many bytes a transaction reads, the sizes of at most MEASURED_KEYS keys are
 * looked up. Once that limit is reached, up to MEASURED_KEYS_OF_RANGE keys are looked up for each
 * further range.
 */
const MEASURED_KEYS = 10_000;
const MEASURED_KEYS_OF_RANGE = 16;
/**
 * If the upper bound on a range's size is at most this many bytes, the estimate uses the upper
 * bound instead of looking up the size of each key. A typical example is the read of the first key
 * in a lock's queue.
 */
const UNMEASURED_BYTES = 16 * 1024;

/** What a write costs beyond the size of its request. */
export interface WriteCost {
  readonly copiedBytes: number;
  readonly visitedKeys: number;
  readonly readBytes: number;
  /** The error that rejects the write, or null if the write is within the limits. */
  readonly refusal: KvError | null;
}

/** Estimates what the write would cost if it were applied now. */
export function costOfWrite({ index, records, maxReplyBytes }: Mvcc, write: Write): WriteCost {
  if ('ignoreValue' in write) {
    const copiedBytes = write.ignoreValue ? recordBytes(index, write.key) : 0;
    return { copiedBytes, visitedKeys: 0, readBytes: 0, refusal: null };
  }
  const txn: TxnRequest =
    'compare' in write
      ? write
      : {
          compare: [],
          success: [{ request: { case: 'requestDeleteRange', value: write } }],
          failure: [],
        };
  const cost = new TxnCost(index, txn, true);
  // The estimated cost limits how many writes a member admits at once. A client that waits for a
  // busy lock scans the lock's key range, including all keys that were deleted there since the last
  // compaction. Counting those keys would limit the number of waiting clients. The estimate
  // therefore leaves out the deleted keys of one range: the range that has the most of them.
  // Deleted keys in all other ranges count, even if the ranges overlap.
  const visitedKeys = Math.max(0, cost.visitedKeys - cost.mostDeletedKeys);
  const reads = new ValueReads(index, records);
  const readBytes = Math.min(reads.of(txn), MAX_TXN_BYTES);
  // This limit depends on the member, so it cannot be checked again when the write is applied.
  const refusal =
    reads.sortedBytes > maxReplyBytes
      ? tooCostly(
          `sort ${reads.sortedBytes} bytes of values, more than --max-response-bytes`,
          maxReplyBytes,
        )
      : cost.refusal;
  return { copiedBytes: cost.copiedBytes, visitedKeys, readBytes, refusal };
}

/**
 * Returns the size of the key's record at `revision`, or 0 if the key does not exist at that
 * revision. If `revision` is omitted, the current revision is used.
 */
function recordBytes(index: KeyIndex, key: KeyString, revision = Infinity): number {
  return index.find(key)?.liveBytesAt(revision) ?? 0;
}

/**
 * Returns the error that rejects the transaction, or null if the transaction is within the limits.
 * Unlike `TxnCost.refusal`, this function does not count keys in the common case where the
 * transaction has too few ranges to exceed the limit.
 */
export function refusalOfTxn(
  index: KeyIndex,
  txn: TxnRequest,
  countsDeleted: boolean,
  isCounted = true,
): KvError | null {
  const mayExceed = costlyParts(txn) > MAX_VISITS_OF_ALL_KEYS;
  return mayExceed ? new TxnCost(index, txn, countsDeleted, isCounted).refusal : null;
}

/** Returns the number of multi-key ranges, or Infinity if the transaction copies a value. */
function costlyParts(txn: TxnRequest): number {
  let ranges = 0;
  for (const { rangeEnd } of txn.compare) if (rangeEnd !== '') ranges++;
  return ranges + costlierBranch(txn, costlyPartsOfOperation);
}

function costlyPartsOfOperation(request: RequestOp['request']): number {
  if (request === undefined) return 0;
  if (request.case === 'requestTxn') return costlyParts(request.value);
  if (request.case === 'requestPut') return request.value.ignoreValue ? Infinity : 0;
  return request.value.rangeEnd === '' ? 0 : 1;
}

/**
 * An upper bound on the cost of a transaction, computed from the index alone. Of the transaction's
 * two branches, only the more expensive one is counted.
 */
class TxnCost {
  readonly copiedBytes: number;
  readonly visitedKeys: number;
  /** The highest number of deleted keys that were counted in a single range. */
  mostDeletedKeys = 0;
  readonly #maxVisitedKeys: number;

  /**
   * @param countsDeleted whether to count deleted keys that are not compacted yet. The number of
   *   such keys differs between members, so this must be false when a command is applied
   * @param isCounted whether the index can provide key counts for the revision that is read. If
   *   not, a range request has to visit all its keys to count them, even if the request has a
   *   `limit`
   */
  constructor(
    private readonly index: KeyIndex,
    txn: TxnRequest,
    private readonly countsDeleted: boolean,
    private readonly isCounted = true,
  ) {
    this.#maxVisitedKeys = Math.max(
      MAX_VISITED_KEYS,
      MAX_VISITS_OF_ALL_KEYS * (countsDeleted ? index.size : index.liveKeys),
    );
    this.copiedBytes = this.#copiedBy(txn);
    this.visitedKeys = this.#visitedBy(txn);
  }

  /** The error that rejects the transaction, or null if it is within the limits. */
  get refusal(): KvError | null {
    if (this.copiedBytes > MAX_COPIED_BYTES) {
      return tooCostly(`copy ${this.copiedBytes} bytes with ignore_value`, MAX_COPIED_BYTES);
    }
    const isTooMany = this.visitedKeys > this.#maxVisitedKeys;
    return isTooMany ? tooCostly(`visit ${this.visitedKeys} keys`, this.#maxVisitedKeys) : null;
  }

  #copiedBy(txn: TxnRequest): number {
    return costlierBranch(txn, (request) => {
      if (request?.case === 'requestTxn') return this.#copiedBy(request.value);
      const isCopy = request?.case === 'requestPut' && request.value.ignoreValue;
      return isCopy ? recordBytes(this.index, request.value.key) : 0;
    });
  }

  #visitedBy(txn: TxnRequest): number {
    let keys = 0;
    for (const compare of txn.compare) keys += this.#keysIn(compare);
    const operations = costlierBranch(txn, (request) => {
      if (request?.case === 'requestTxn') return this.#visitedBy(request.value);
      if (request?.case === 'requestDeleteRange') return this.#keysIn(request.value);
      return request?.case === 'requestRange'
        ? this.#keysIn(request.value, this.isCounted ? maxVisitedKeys(request.value) : Infinity)
        : 0;
    });
    return keys + operations;
  }

  /**
   * Returns the number of keys that a scan of the range visits. Returns 0 if the request names only
   * a single key.
   *
   * @param maxLiveKeys the scan stops after it has found this many existing keys
   */
  #keysIn({ key, rangeEnd }: KeyRange, maxLiveKeys = Infinity): number {
    if (rangeEnd === '' || maxLiveKeys === 0) return 0;
    const end = exclusiveEnd(key, rangeEnd);
    const live = this.index.count(key, end);
    const deleted = this.countsDeleted ? this.index.countIndexed(key, end) - live : 0;
    this.mostDeletedKeys = Math.max(this.mostDeletedKeys, deleted);
    return Math.min(live, maxLiveKeys) + deleted;
  }
}

/** Uses only the index to estimate the total size of the values that one transaction reads. */
class ValueReads {
  /** The size of the largest range that is sorted by value, which keeps its values in memory. */
  sortedBytes = 0;
  #keysLeft = MEASURED_KEYS;

  constructor(
    private readonly index: KeyIndex,
    private readonly records: RecordTotals,
  ) {}

  of(txn: TxnRequest): number {
    let bytes = 0;
    for (const compare of txn.compare) {
      const { target } = compare;
      if (target === CompareTarget.VALUE || target === CompareTarget.LEASE) {
        bytes += this.#bytesIn(compare);
      }
    }
    return bytes + costlierBranch(txn, (request) => this.#ofOperation(request));
  }

  #ofOperation(request: RequestOp['request']): number {
    switch (request?.case) {
      case 'requestTxn':
        return this.of(request.value);
      case 'requestPut': {
        const { key, prevKv, ignoreLease } = request.value;
        return prevKv || ignoreLease ? recordBytes(this.index, key) : 0;
      }
      case 'requestDeleteRange':
        return request.value.prevKv ? this.#bytesIn(request.value) : 0;
      case 'requestRange':
        return this.#ofRange(request.value);
      case undefined:
        return 0;
    }
  }

  #ofRange(range: RangeRequest): number {
    const { countOnly, keysOnly, sortTarget, limit, revision } = range;
    const readsAll = sortTarget === SortTarget.VALUE;
    if (countOnly || (keysOnly && !readsAll)) return 0;
    const maxValues = limit > 0 && !readsAll ? limit : Infinity;
    const bytes = this.#bytesIn(range, revision > 0 ? revision : Infinity, maxValues);
    if (readsAll) {
      // A scan with a limit keeps about twice that many values.
      const keptBytes = limit > 0 ? 2 * (limit + 1) * this.records.largestBytes : Infinity;
      this.sortedBytes = Math.max(this.sortedBytes, Math.min(bytes, keptBytes));
    }
    return bytes;
  }

  /**
   * Estimates how many bytes are read from one range. If the range has too many keys to look up all
   * their sizes, it is assumed to hold all values of the store. If the request has a limit, the
   * estimate is at most `maxValues` times the largest size that was looked up in the range.
   */
  #bytesIn({ key, rangeEnd }: KeyRange, revision = Infinity, maxValues = Infinity): number {
    if (rangeEnd === '') return recordBytes(this.index, key, revision);
    const mostBytes = maxValues * this.records.largestBytes;
    if (mostBytes <= UNMEASURED_BYTES) return mostBytes;
    this.#keysLeft = Math.max(this.#keysLeft, MEASURED_KEYS_OF_RANGE);
    let sum = 0;
    let largest = 0;
    this.index.visit(key, exclusiveEnd(key, rangeEnd), (_key, history) => {
      const bytes = history.liveBytesAt(revision);
      sum += bytes;
      largest = Math.max(largest, bytes);
      return --this.#keysLeft < 0;
    });
    const all = this.#keysLeft < 0 ? this.records.bytes : sum;
    return maxValues === Infinity ? all : Math.min(all, maxValues * largest);
  }
}

function costlierBranch(
  txn: TxnRequest,
  costOf: (request: RequestOp['request']) => number,
): number {
  let success = 0;
  let failure = 0;
  for (const { request } of txn.success) success += costOf(request);
  for (const { request } of txn.failure) failure += costOf(request);
  return Math.max(success, failure);
}

/**
 * Returns how many existing keys a range request visits at most. A request for an older revision
 * never stops early. It must visit all its keys to report their count, because the index can count
 * keys only at the current revision.
 */
function maxVisitedKeys(range: RangeRequest): number {
  if (range.revision > 0) return Infinity;
  if (range.countOnly) return 0;
  const isInKeyOrder = range.sortTarget === SortTarget.KEY && range.sortOrder !== SortOrder.DESCEND;
  return range.limit > 0 && isInKeyOrder && !hasFilters(range) ? range.limit + 1 : Infinity;
}

/**
 * Runs the steps of a transaction, and rejects the transaction if it reads and writes more than
 * MAX_TXN_BYTES in total. The total never decreases, and it is checked after every step including
 * the last, so the outcome does not depend on how the work is divided into steps.
 *
 * If a step both exceeds the limit and throws another KvError, the error for the limit takes
 * precedence.
 */
export function* withinByteLimit<T>(steps: Steps<T>, budget: StepBudget): Steps<T> {
  budget.spentBytes = 0;
  const check = (): void => {
    if (budget.spentBytes > MAX_TXN_BYTES) {
      throw tooCostly('read and write too many bytes', MAX_TXN_BYTES);
    }
  };
  for (;;) {
    let step: IteratorResult<undefined, T>;
    try {
      step = steps.next();
    } catch (thrown) {
      if (thrown instanceof KvError) check();
      throw thrown;
    }
    check();
    if (step.done === true) return step.value;
    yield;
  }
}

function tooCostly(cost: string, limit: number): KvError {
  const text = `the transaction would ${cost} (the limit is ${limit}); split it into smaller ones`;
  return new KvError('KV_TXN_TOO_COSTLY', text);
}
