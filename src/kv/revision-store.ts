import { LRUCache } from 'lru-cache';
import { asError } from '../lib/errors.js';
import { DamagedStoreError } from './errors.js';
import type { Key } from './key.js';
import type { KvStore, KvWrite, Revision } from './ports.js';
import { encodeKeyValue } from './wire/key-value.js';

/* In the table `revision`, under main and sub: a mvccpb.KeyValue; for a deletion only key and mod_revision. */
export const REVISION_KEY_BYTES = 12;
const NO_VALUE = Buffer.alloc(0);

export function encodeDeletion(key: Key, main: number): Buffer {
  return encodeKeyValue(key, 0, main, 0, NO_VALUE, 0n);
}

/** The size of a record in the store, including its key. */
export function storedBytes(record: Buffer): number {
  return record.length + REVISION_KEY_BYTES;
}

export function encodeRevision(main: number, sub: number): Buffer {
  const key = Buffer.allocUnsafe(REVISION_KEY_BYTES);
  key.writeUInt32BE(Math.floor(main / 2 ** 32), 0);
  key.writeUInt32BE(main % 2 ** 32, 4);
  key.writeUInt32BE(sub, 8);
  return key;
}

export function decodeRevision(key: Buffer): Revision {
  return { main: key.readUInt32BE(0) * 2 ** 32 + key.readUInt32BE(4), sub: key.readUInt32BE(8) };
}

/** Memory that a cache entry needs in addition to the record. */
const CACHE_ENTRY_BYTES = 200;

/** A record larger than this share of the cache is not cached. */
const CACHE_ENTRY_SHARE = 1 / 8;

/** The number and the size of the records in the store. */
export interface RecordTotals {
  readonly count: number;
  readonly bytes: number;
}

/**
 * A record that is not in the store yet. For a deletion only its key, which the index has in memory anyway: a command can delete
 * millions of keys.
 */
type Unflushed = Buffer | Key;

function recordOf(unflushed: Unflushed, main: number): Buffer {
  return typeof unflushed === 'string' ? encodeDeletion(unflushed, main) : unflushed;
}

/** Changes to write to the store. Pass the batch to flushed() afterwards. */
export interface RevisionBatch {
  readonly writes: Iterable<KvWrite>;
  /** The last revision in it. */
  readonly through: number;
  readonly bytes: number;
}

/** Encodes each write when it is needed: all of them together would need several times the memory of the records. */
function* writesOf(
  revisions: readonly (readonly Unflushed[])[],
  from: number,
  removals: readonly number[],
): Iterable<KvWrite> {
  for (const [place, records] of revisions.entries()) {
    for (const [sub, record] of records.entries()) {
      const main = from + place;
      yield { table: 'revision', key: encodeRevision(main, sub), value: recordOf(record, main) };
    }
  }
  // After the new records: a record can be compacted before it is written.
  for (let at = 0; at < removals.length; at += 2) {
    const key = encodeRevision(removals[at] as number, removals[at + 1] as number);
    yield { table: 'revision', key, value: null };
  }
}

/**
 * The records of all revisions. The index refers to them. New records stay in memory until they are flushed. Older ones are read from
 * the store, through a cache.
 */
export class RevisionStore {
  readonly #store: KvStore;
  readonly #cache: LRUCache<number | string, Buffer>;
  /** The records from revision #unflushedFrom on, by revision and then by sub-revision. */
  #unflushed: Unflushed[][] = [];
  #unflushedFrom: number;
  /** The first revision that is not in any batch yet. */
  #untakenFrom: number;
  #untakenBytes = 0;
  #batchBytes = 0;
  /** Revisions to remove from the store: main, sub, main, sub, ... */
  #removals: number[] = [];
  #count: number;
  #bytes: number;

  /**
   * @param revision the last revision in the store
   * @param onDamage called when a read of the store has failed. Returns the error to be thrown instead
   */
  constructor(
    store: KvStore,
    revision: number,
    totals: RecordTotals,
    cacheBytes: number,
    private readonly onDamage: (error: Error) => Error = (error) => error,
  ) {
    this.#store = store;
    this.#unflushedFrom = revision + 1;
    this.#untakenFrom = revision + 1;
    this.#count = totals.count;
    this.#bytes = totals.bytes;
    this.#cache = new LRUCache({
      maxSize: cacheBytes,
      maxEntrySize: Math.max(1, Math.floor(cacheBytes * CACHE_ENTRY_SHARE)),
      sizeCalculation: (kv) => kv.length + CACHE_ENTRY_BYTES,
    });
  }

  /** The number of records, including unflushed ones. */
  get count(): number {
    return this.#count;
  }

  /** The size of all records, including unflushed ones. */
  get bytes(): number {
    return this.#bytes;
  }

  /** The size of all changes that are not in the store yet, including the batch that is being written. */
  get pendingBytes(): number {
    return this.#untakenBytes + this.#batchBytes;
  }

  /**
   * Adds the next sub-revision of `main`, which is the last revision or the one after it.
   *
   * @param record for a deletion, its key
   * @param bytes see storedBytes
   */
  append(main: number, record: Unflushed, bytes: number): void {
    const position = main - this.#unflushedFrom;
    const records = this.#unflushed[position];
    if (records === undefined) this.#unflushed[position] = [record];
    else records.push(record);
    this.#untakenBytes += bytes;
    this.#bytes += bytes;
    this.#count++;
  }

  /** The records of a revision that is not flushed yet. */
  unflushedRecords(main: number): Buffer[] {
    return (this.#unflushed[main - this.#unflushedFrom] ?? []).map((record) => recordOf(record, main));
  }

  /** Whether the revision has records that compaction has not removed. */
  has(main: number): boolean {
    if (main >= this.#unflushedFrom) return this.#unflushed[main - this.#unflushedFrom] !== undefined;
    return this.#find(main, 0) !== null;
  }

  /** Removes the last revision, which must not be in a batch yet. */
  undo(main: number): void {
    for (const record of this.unflushedRecords(main)) {
      const bytes = storedBytes(record);
      this.#untakenBytes -= bytes;
      this.#bytes -= bytes;
      this.#count--;
    }
    this.#unflushed.length = main - this.#unflushedFrom;
  }

  /** The encoded KeyValue of a change, as a view. The change must exist. @throws DamagedStoreError */
  read(main: number, sub: number): Buffer {
    if (main >= this.#unflushedFrom) return this.#readUnflushed(main, sub);
    const name = sub === 0 ? main : `${main}.${sub}`;
    const cached = this.#cache.get(name);
    if (cached !== undefined) return cached;
    const kv = this.#load(main, sub);
    this.#cache.set(name, kv);
    return kv;
  }

  /** Like read(), but does not change the cache. For scans, which would otherwise replace all of it. */
  readOnce(main: number, sub: number): Buffer {
    if (main >= this.#unflushedFrom) return this.#readUnflushed(main, sub);
    return this.#cache.peek(sub === 0 ? main : `${main}.${sub}`) ?? this.#load(main, sub);
  }

  /**
   * All changes of a revision as encoded KeyValues. The revision must exist, and must not be compacted.
   * @throws DamagedStoreError
   */
  readRevision(main: number): Buffer[] {
    if (main >= this.#unflushedFrom) return this.unflushedRecords(main);
    // Sub-revisions have no gaps, so the first missing one is the end.
    const kvs = [this.readOnce(main, 0)];
    for (let sub = 1; ; sub++) {
      const kv = this.#find(main, sub);
      if (kv === null) return kvs;
      kvs.push(kv);
    }
  }

  /** Removes a compacted change. @param bytes size of its record */
  remove(main: number, sub: number, bytes: number): void {
    this.#removals.push(main, sub);
    this.#untakenBytes += REVISION_KEY_BYTES;
    this.#bytes -= bytes;
    this.#count--;
  }

  /** All changes since the last batch. */
  takeBatch(): RevisionBatch {
    const end = this.#unflushedFrom + this.#unflushed.length;
    const writes = writesOf(
      this.#unflushed.slice(this.#untakenFrom - this.#unflushedFrom),
      this.#untakenFrom,
      this.#removals,
    );
    const bytes = this.#untakenBytes;
    this.#removals = [];
    this.#untakenFrom = end;
    this.#untakenBytes = 0;
    this.#batchBytes += bytes;
    return { writes, through: end - 1, bytes };
  }

  /** The batch and all earlier ones are in the store. */
  flushed(batch: RevisionBatch): void {
    this.#batchBytes -= batch.bytes;
    if (batch.through < this.#unflushedFrom) return;
    this.#unflushed.splice(0, batch.through + 1 - this.#unflushedFrom);
    this.#unflushedFrom = batch.through + 1;
  }

  clearCache(): void {
    this.#cache.clear();
  }

  #readUnflushed(main: number, sub: number): Buffer {
    const record = this.#unflushed[main - this.#unflushedFrom]?.[sub];
    if (record === undefined) throw new Error(`revision ${main}.${sub} is in the index but has no record`);
    return recordOf(record, main);
  }

  #load(main: number, sub: number): Buffer {
    const kv = this.#find(main, sub);
    if (kv === null) throw this.onDamage(new DamagedStoreError('revision', `${main}.${sub}`, 'the record is missing'));
    return kv;
  }

  /** Null: the store has no such record. */
  #find(main: number, sub: number): Buffer | null {
    try {
      return this.#store.get('revision', encodeRevision(main, sub)) ?? null;
    } catch (thrown) {
      throw this.onDamage(asError(thrown));
    }
  }
}
