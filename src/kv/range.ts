import type { Slice } from '../admission/turn-scheduler.js';
import { type Gathered, JOINED_PART_BYTES, Parts } from '../lib/parts.js';
import {
  type RangeRequest,
  RangeRequest_SortOrder as SortOrder,
  RangeRequest_SortTarget as SortTarget,
} from '../rpc/generated/etcdserverpb.js';
import { KeyValue } from '../rpc/generated/mvccpb.js';
import { EMPTY } from '../rpc/message.js';
import { compacted, futureRevision } from './errors.js';
import { exclusiveEnd, keyAfter, type KeyString } from './key.js';
import type { KeyHistory } from './key-history.js';
import { visitInSteps } from './key-index.js';
import type { Mvcc } from './mvcc.js';
import type { PageCounts } from './page-counts.js';
import {
  assertReplyFits,
  FIELD_BYTES,
  type KvResult,
  MAX_REPLY_BYTES,
  ReplyLimit,
} from './results.js';
import { REVISION_BYTES } from './revision-chunks.js';
import { sortInSteps, StepBudget, type Steps } from './steps.js';
import { encodeKeyValue } from './wire/key-value.js';
import { encodeRangeBody } from './wire/responses.js';

const EMPTY_RANGE: Buffer = encodeRangeBody([], false, 0);
const ONE_KEY: Buffer = encodeRangeBody([], false, 1);

/** Each key costs two reads: a lookup in the index, and a read of its record. */
const READS_PER_KEY = 2;

/**
 * The maximum number of bytes that one step reads. The value is a trade-off: other requests must
 * wait during a step, but with smaller steps it takes longer to list a range.
 */
const READ_STEP_BYTES = 128 * 1024;

/**
 * A range or read-only transaction that is read in steps. The caller must either call step() until
 * it returns a result, or call close().
 */
export interface SteppedRange {
  /**
   * Reads at most `maxKeys` more keys. Stops early when the time slice `slice` ends. Returns null
   * if the range needs another step. The call that returns the result also closes the range.
   *
   * @throws KvError
   */
  step(maxKeys: number, slice?: Slice): KvResult | null;
  /** The bytes read so far, which is an upper bound on the size of the partial result. */
  readonly readBytes?: number;
  /** Whether it is known in advance that the read needs several steps of `maxKeys` keys. */
  isLong?(maxKeys: number): boolean;
  /** Cancels the read. Does nothing if the read has already ended. */
  close(): void;
}

/**
 * Runs the steps of a read. Compactions that are requested meanwhile remove nothing until the read
 * is closed.
 */
export class PinnedRead implements SteppedRange {
  readonly #revision: number;
  #pinned: number | null;

  constructor(
    private readonly mvcc: Mvcc,
    private readonly budget: StepBudget,
    private readonly steps: Steps<Gathered>,
    /** A lower bound on the number of keys that the read visits. */
    private readonly minKeys = 0,
  ) {
    this.#revision = mvcc.revision;
    this.#pinned = mvcc.compactRevision;
    mvcc.pin(this.#pinned);
  }

  get readBytes(): number {
    return this.budget.spentBytes;
  }

  isLong(maxKeys: number): boolean {
    return this.minKeys > READS_PER_KEY * maxKeys;
  }

  step(maxKeys: number, slice?: Slice): KvResult | null {
    if (this.#pinned === null) throw new Error('the range read is already complete or closed');
    this.budget.renew(READS_PER_KEY * maxKeys, slice, READ_STEP_BYTES);
    const { done, value } = this.steps.next();
    if (done !== true) return null;
    this.close();
    return { revision: this.#revision, body: value };
  }

  close(): void {
    if (this.#pinned !== null) this.mvcc.unpin(this.#pinned);
    this.#pinned = null;
  }
}

/**
 * A read whose result is already known. This is a class because an implementation with closures
 * would allocate three more objects for each single-key read.
 */
class CompleteRead implements SteppedRange {
  constructor(private readonly result: KvResult) {}

  step(): KvResult {
    return this.result;
  }

  close(): void {}
}

/**
 * Starts to read a range. A request for a single key is the hot path, so that key is read
 * immediately.
 *
 * @throws KvError KV_COMPACTED, KV_FUTURE_REVISION
 */
export function openRange(mvcc: Mvcc, request: RangeRequest): SteppedRange {
  const at = resolveRevision(mvcc, request.revision);
  if (request.rangeEnd === '') {
    mvcc.counts.ranges++;
    return new CompleteRead({ revision: mvcc.revision, body: readOne(mvcc, request, at) });
  }
  const budget = new StepBudget(0);
  const limit = new ReplyLimit(Infinity, Math.min(MAX_REPLY_BYTES, mvcc.maxReplyBytes));
  const read = new RangeRead(mvcc, request, at, limit, budget, mvcc.pageCounts);
  return new PinnedRead(mvcc, budget, read.run(), read.minKeys);
}

/** The revision at which a range is read. @throws KvError KV_COMPACTED, KV_FUTURE_REVISION */
export function resolveRevision(mvcc: Mvcc, requested: number): number {
  if (requested > mvcc.revision) throw futureRevision(requested, mvcc.revision);
  if (requested <= 0) return mvcc.revision;
  if (requested < mvcc.compactRevision) throw compacted(requested, mvcc.compactRevision);
  return requested;
}

/**
 * Reads a range. The caller must already have checked that the requested revision can be read.
 *
 * @param current the revision to read at if the request does not specify one
 * @param limit the remaining space in the response. The size of the result is subtracted from it
 * @returns steps that produce a RangeResponse without its header
 * @throws KvError KV_REPLY_TOO_LARGE, which is thrown by one of the steps, not by this call
 */
export function readRange(
  mvcc: Mvcc,
  request: RangeRequest,
  current: number,
  limit: ReplyLimit,
  budget: StepBudget,
): Steps<Gathered> {
  const at = request.revision > 0 ? request.revision : current;
  return new RangeRead(mvcc, request, at, limit, budget).run();
}

function readOne(mvcc: Mvcc, request: RangeRequest, at: number): Buffer {
  const history = mvcc.index.find(request.key);
  const position = history?.livePositionAt(at) ?? -1;
  if (history === undefined || position < 0) return EMPTY_RANGE;
  if (request.countOnly || !passesFilters(request, history, position)) return ONE_KEY;
  return encodeRangeBody([readKeyValue(mvcc, request, request.key, history, position)], false, 1);
}

/**
 * If the request's `limit` is at most this value, inserting each key at its sorted position is
 * faster than sorting all keys at the end.
 */
const MAX_INSERTED_KEYS = 4;

type SortField = number | Buffer;

/**
 * A key that waits to be sorted. The position of the selected version within `history` is not
 * stored, because a compaction can shift the positions.
 */
interface SelectedKey {
  readonly key: KeyString;
  readonly history: KeyHistory;
  readonly sortBy: SortField;
}

/**
 * Scans the index and reads the values. If the result is in key order, the values are read during
 * the scan. Otherwise they are read after sorting.
 */
class RangeRead {
  /**
   * The number of keys in the range, according to the index or an earlier page. The index can count
   * keys only at the newest revision. If this is null, the scan must visit all keys to count them.
   */
  readonly #knownCount: number | null = null;
  #scanCount = 0;
  #selected: SelectedKey[] = [];
  /** The size of the values that were added to `#selected` since it was last sorted. */
  #unsortedBytes = 0;
  /**
   * The response so far consists of the encoded parts in #parts, followed by the keys in #kvs. Keys
   * are merged into parts because one object per key would keep the garbage collector busy.
   */
  #parts: Parts | null = null;
  readonly #kvs: Buffer[] = [];
  #kvsBytes = 0;
  #addedKeys = 0;
  #more = false;
  /** The last key of a full page in key order, and the number of keys up to and including it. */
  #pageEnd: { readonly key: KeyString; readonly count: number } | null = null;

  /** @param pageCounts absent in a transaction, whose cost must be the same on all members */
  constructor(
    private readonly mvcc: Mvcc,
    private readonly request: RangeRequest,
    private readonly at: number,
    private readonly limit: ReplyLimit,
    private readonly budget: StepBudget,
    private readonly pageCounts?: PageCounts,
  ) {
    const { key, rangeEnd } = request;
    if (rangeEnd !== '' && at === mvcc.visibleRevision) {
      this.#knownCount = mvcc.index.count(key, exclusiveEnd(key, rangeEnd));
    } else {
      this.#knownCount = pageCounts?.find(at, key, rangeEnd) ?? null;
    }
  }

  get minKeys(): number {
    return Math.min(this.#knownCount ?? 0, keysToCollect(this.request));
  }

  *run(): Steps<Gathered> {
    const { mvcc, request, at, budget } = this;
    mvcc.counts.ranges++;
    if (request.rangeEnd === '') {
      const body = readOne(mvcc, request, at);
      this.limit.spend(body.length);
      budget.spend(body.length);
      return body;
    }
    if (!request.countOnly || this.#knownCount === null) yield* this.#scan();
    if (this.#selected.length > 1) yield* this.#sort();
    for (const { key, history, sortBy } of this.#selected) {
      if (budget.isOver) yield;
      // When the keys are sorted by value, #add reads each record a second time, even if
      // `keys_only` is set. Charge that second read to the budget.
      if (typeof sortBy !== 'number') budget.spend(sortBy.length, 0);
      this.#add(key, history, history.positionAt(at));
    }
    // Release the selected keys and their values. A transaction keeps each finished RangeRead
    // object until the transaction ends, so these values would otherwise pile up in memory.
    this.#selected = [];
    this.limit.assertKept();
    const count = this.#knownCount ?? this.#scanCount;
    if (this.#more && this.#pageEnd) {
      const { key } = this.#pageEnd;
      const rest = count - this.#pageEnd.count;
      if (isBackwards(request)) this.pageCounts?.add(at, request.key, key, rest);
      else this.pageCounts?.add(at, keyAfter(key), request.rangeEnd, rest);
    }
    const last = encodeRangeBody(this.#kvs.splice(0), this.#more, count);
    return this.#parts?.add(last).finish() ?? last;
  }

  *#scan(): Steps<void> {
    const { mvcc, request, at, budget } = this;
    const isSorted = needsSort(request);
    let missing = keysToCollect(request);
    const visit = (key: KeyString, history: KeyHistory): boolean => {
      budget.spend(0);
      const position = history.livePositionAt(at);
      if (position < 0) return false;
      this.#scanCount++;
      if (missing > 0 && passesFilters(request, history, position)) {
        missing--;
        if (isSorted) {
          this.#select(key, history, this.#sortField(history, position));
        } else {
          this.#add(key, history, position);
          if (missing === 1) this.#pageEnd = { key, count: this.#scanCount };
        }
      }
      return this.#knownCount !== null && missing === 0;
    };
    const scan = visitInSteps(
      mvcc.index,
      request.key,
      exclusiveEnd(request.key, request.rangeEnd),
      visit,
      budget,
      isBackwards(request),
    );
    while (scan.next().done !== true) {
      // Keys beyond the limit are removed early, so that their values do not fill the memory.
      if (request.limit > 0 && this.#selected.length > 2 * request.limit + 1) yield* this.#sort();
      if (budget.isOver) yield;
    }
  }

  /**
   * Collects a key for sorting. If the request has a small limit, as it does when a lock reads its
   * queue of waiters, the key is inserted at its sorted position, and only the first `limit` + 1
   * keys are kept.
   */
  #select(key: KeyString, history: KeyHistory, sortBy: SortField): void {
    const selected = this.#selected;
    const { limit } = this.request;
    if (limit <= 0 || limit > MAX_INSERTED_KEYS) {
      if (typeof sortBy !== 'number') this.#unsortedBytes += sortBy.length;
      if (!this.limit.isWrite) assertReplyFits(this.#unsortedBytes, this.mvcc.maxReplyBytes);
      selected.push({ key, history, sortBy });
      return;
    }
    let index = selected.length;
    while (index > 0 && this.#compare(selected[index - 1]!.sortBy, sortBy) > 0) index--;
    if (index > limit) return;
    for (let to = Math.min(selected.length, limit); to > index; to--) {
      selected[to] = selected[to - 1]!;
    }
    selected[index] = { key, history, sortBy };
  }

  #compare(a: SortField, b: SortField): number {
    const order = typeof a === 'number' ? a - (b as number) : a.compare(b as Buffer);
    return this.request.sortOrder === SortOrder.DESCEND ? -order : order;
  }

  #sortField(history: KeyHistory, position: number): SortField {
    switch (this.request.sortTarget) {
      case SortTarget.VERSION:
        return history.version(position);
      case SortTarget.CREATE:
        return history.create(position);
      case SortTarget.MOD:
        return history.main(position);
      case SortTarget.VALUE:
        this.budget.spend(history.bytes(position), 0);
        return Buffer.from(KeyValue.decode(this.mvcc.read(history, position)).value);
      default:
        return this.#scanCount; // the scan is in key order
    }
  }

  /**
   * Sorts the selected keys. If the request has a limit, keeps only the first `limit` + 1 keys.
   * Keys that compare equal stay in key order, even if the sort order is descending.
   */
  *#sort(): Steps<void> {
    const { limit } = this.request;
    const compare = (a: SelectedKey, b: SelectedKey): number => this.#compare(a.sortBy, b.sortBy);
    const sorted = yield* sortInSteps(this.#selected, compare, this.budget);
    this.#selected = limit > 0 ? sorted.slice(0, limit + 1) : sorted;
    this.#unsortedBytes = 0;
  }

  /** Adds a key to the response, unless the response has reached the request's limit. */
  #add(key: KeyString, history: KeyHistory, position: number): void {
    this.#more = this.request.limit > 0 && this.#addedKeys === this.request.limit;
    if (this.#more) return;
    this.#addedKeys++;
    // A response that is too large is only measured, which the index can do without the values.
    const isMeasured = this.limit.isDiscarded && !this.request.keysOnly;
    const kv = isMeasured ? null : readKeyValue(this.mvcc, this.request, key, history, position);
    const bytes = kv?.length ?? history.bytes(position) - REVISION_BYTES;
    this.limit.spend(bytes + FIELD_BYTES);
    this.budget.spend(bytes);
    if (kv === null || this.limit.isDiscarded) {
      this.#parts = null;
      return;
    }
    if (this.#kvsBytes >= JOINED_PART_BYTES) {
      (this.#parts ??= new Parts()).add(encodeRangeBody(this.#kvs.splice(0), false, 0));
      this.#kvsBytes = 0;
    }
    this.#kvs.push(kv);
    this.#kvsBytes += kv.length;
  }
}

/**
 * Whether the result needs an order that differs from key order. If the request has a sort target
 * but no sort order, the result is sorted by that target in ascending order.
 */
function needsSort({ sortTarget }: RangeRequest): boolean {
  return sortTarget !== SortTarget.KEY;
}

function isBackwards({ sortTarget, sortOrder }: RangeRequest): boolean {
  return sortTarget === SortTarget.KEY && sortOrder === SortOrder.DESCEND;
}

/**
 * The number of keys to collect. With a limit, one extra key is collected to find out whether there
 * are more keys. A sorted read must collect all keys of the range, with one exception that matches
 * etcd: if the request has a sort target but no sort order and no filters, only the first
 * `limit` + 1 keys are collected and sorted.
 */
function keysToCollect(request: RangeRequest): number {
  if (request.countOnly) return 0;
  const needsAll =
    needsSort(request) && (request.sortOrder !== SortOrder.NONE || hasFilters(request));
  return request.limit <= 0 || needsAll ? Infinity : request.limit + 1;
}

/** Whether a key passes the request's filters on mod_revision and create_revision. */
function passesFilters(request: RangeRequest, history: KeyHistory, position: number): boolean {
  const mod = history.main(position);
  const create = history.create(position);
  return (
    (request.minModRevision === 0 || mod >= request.minModRevision) &&
    (request.maxModRevision === 0 || mod <= request.maxModRevision) &&
    (request.minCreateRevision === 0 || create >= request.minCreateRevision) &&
    (request.maxCreateRevision === 0 || create <= request.maxCreateRevision)
  );
}

export function hasFilters(request: RangeRequest): boolean {
  return (
    request.minModRevision !== 0 ||
    request.maxModRevision !== 0 ||
    request.minCreateRevision !== 0 ||
    request.maxCreateRevision !== 0
  );
}

/**
 * The encoded KeyValue for the response. As in etcd, `keys_only` omits not only the value but also
 * the lease. However, the lease is included if the keys are sorted by value.
 */
function readKeyValue(
  mvcc: Mvcc,
  request: RangeRequest,
  key: KeyString,
  history: KeyHistory,
  position: number,
): Buffer {
  if (!request.keysOnly) return mvcc.read(history, position, request.rangeEnd !== '');
  if (request.sortTarget !== SortTarget.VALUE) return keyFromIndex(key, history, position);
  return keyFromIndex(key, history, position, KeyValue.decode(mvcc.read(history, position)).lease);
}

export function keyFromIndex(
  key: KeyString,
  history: KeyHistory,
  position: number,
  lease = 0n,
): Buffer {
  const version = history.version(position);
  return encodeKeyValue(
    key,
    history.create(position),
    history.main(position),
    version,
    EMPTY,
    lease,
  );
}
