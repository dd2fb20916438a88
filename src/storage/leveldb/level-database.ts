import { statSync } from 'node:fs';
import { rm, stat } from 'node:fs/promises';
import { join } from 'node:path';
import type { ClassicLevel } from 'classic-level';
import { Level } from 'level';
import { asError } from '../../lib/errors.js';
import { retryForDescriptor, syncFile } from '../../lib/files.js';
import { Histogram } from '../../lib/histogram.js';
import { copyInto, type Gathered, joined, Parts } from '../../lib/parts.js';
import type { BatchOperation, Database, DatabaseView, ReopenOutcome, ScanRange } from '../disk.js';
import { namesIn, nullIfMissing } from '../files.js';
import { storageFailure } from './failure.js';
import { type TableBounds, withoutVersion } from './formats.js';
import { LevelView, pin, type Pinned } from './level-view.js';
import { createLinkedCopy, forEachTable, linkedCopyOf, removeLinkedCopy } from './linked-copy.js';
import { manifestsAmong } from './manifest.js';
import type { Preallocation } from './preallocation.js';
import { keyBetween, keysWithin, listTables, splitKeys } from './tables.js';
import { TurnLimit } from './turn-limit.js';

export type BufferLevel = ClassicLevel<Buffer, Buffer>;

const MIB = 1024 * 1024;

export const COMMON_OPTIONS = {
  compression: false,
  keyEncoding: 'buffer',
  valueEncoding: 'buffer',
} as const;
/** LevelDB maps 1,000 tables per process. The key space and its linked copy share this many. */
export const MAX_OPEN_KV_TABLES = 850;

/** An unused key that sorts before the keys of all records. */
const FIRST_KEY = Buffer.of(0x00);
/** A batch that changes no data. Like any write, it fails if a merge has failed. */
const NO_CHANGE = [{ key: FIRST_KEY, value: null }];

/** A batch with more bytes than this is built over several turns of the event loop. */
const BYTES_PER_TURN = 4 * MIB;

/**
 * The maximum number of bytes that LevelDB writes in one merge of the key space's table files.
 * Merges of level 0 are an exception and can write more.
 */
const MERGE_BYTES = 32 * MIB;
/**
 * Matches the rows for levels 0 and 1 in `leveldb.stats`. Their first columns are the level, the
 * number of files, and the size in MiB.
 */
const TOP_LEVELS = /^ +[01] +\d+ +(\d+) /gm;

/**
 * Two changes within this many milliseconds can have the same modification time, because of the
 * resolution of the file system's clock.
 */
const CLOCK_TICK_MS = 20;

/**
 * An open LevelDB database. It writes one batch at a time, in the order of the calls, and syncs
 * each batch (docs/decisions/0003).
 */
export class LevelDatabase implements Database {
  /** Settles when all writes have ended. Null if no write is in flight. */
  #lastWrite: Promise<void> | null = null;
  #failure: Error | null = null;
  /** The modification time that the database's directory had when the directory was last synced. */
  #syncedChangeMs = 0;
  /** Serves the reads. It is `level`, or a linked copy while `level` is being reopened. */
  #reader: BufferLevel;
  readonly #views = new Set<Pinned>();

  /**
   * @param isSynced false with `--unsafe-no-fsync`, in which case a power failure can lose writes,
   *   but a crash of the process cannot
   */
  constructor(
    private readonly level: BufferLevel,
    private readonly syncSeconds = new Histogram([]),
    private readonly isSynced = true,
    private readonly preallocation: Preallocation | null = null,
    private readonly onWritten?: (bytes: number) => void,
  ) {
    this.#reader = level;
  }

  get(key: Buffer): Buffer | undefined {
    try {
      return this.#reader.getSync(key);
    } catch (thrown) {
      throw storageFailure(this.level.location, 'read', thrown);
    }
  }

  write(operations: Iterable<BatchOperation>): Promise<void> {
    return this.#inOrder(() => this.#perform(operations));
  }

  /** Runs `step` after all earlier writes have ended, and before any later write begins. */
  #inOrder<T>(step: () => Promise<T>): Promise<T> {
    const result = this.#lastWrite?.then(step) ?? step();
    const end = (): void => {
      if (this.#lastWrite === ended) this.#lastWrite = null;
    };
    const ended = result.then(end, end); // the caller gets the error; later writes throw #failure
    this.#lastWrite = ended;
    return result;
  }

  view(ranges: readonly ScanRange[]): DatabaseView {
    const pinning = this.#inOrder(async () => {
      const pinned = await pin(this.#reader, ranges);
      this.#views.add(pinned);
      return pinned;
    });
    return new LevelView(this.level.location, pinning, (pinned) => this.#views.delete(pinned));
  }

  /**
   * For a database whose merges have seen an old snapshot (level-view.ts). Each key that they have
   * divided between two tables is written again, so that it hides both versions. If a merge has
   * already brought back the older one, the next scan reports the damage.
   */
  async rewriteSplitKeys(): Promise<void> {
    const keys = splitKeys(listTables(this.level));
    if (keys.length > 0) {
      await this.write(keys.map((key) => ({ key, value: this.get(key) ?? null })));
    }
  }

  async writeTables(): Promise<void> {
    await this.#compactRange(FIRST_KEY, FIRST_KEY);
    // This write changes no data, but it syncs the directory entries of the new table files. It
    // also reports the error if LevelDB could not write those files.
    await this.write(NO_CHANGE);
  }

  async sizeOf({ gte, lt }: ScanRange): Promise<number> {
    try {
      return await this.level.approximateSize(gte, lt);
    } catch (thrown) {
      throw storageFailure(this.level.location, 'read', thrown);
    }
  }

  /**
   * LevelDB rewrites a table only to merge it with newer data from the level above. It never
   * rewrites the last level alone, even if that level contains deleted data.
   *
   * To force a rewrite, this method writes a deletion marker within the bounds of each table.
   * LevelDB cannot drop such a marker before it has merged the marker with that table.
   */
  async compact(range: ScanRange): Promise<void> {
    await this.write(this.#markers(range));
    await this.#compactRange(range.gte, range.lt);
    await this.writeTables();
  }

  /** It is a generator so that no other write runs between the check of a key and its deletion. */
  *#markers(range: ScanRange): Iterable<BatchOperation> {
    for (const key of keysWithin(listTables(this.level), range)) {
      if (this.get(key) === undefined) yield { key, value: null };
    }
  }

  /**
   * Estimates the temporary disk space for merges. A merge of level 0 can rewrite the write buffers
   * and all files of levels 0 and 1. These two levels grow as long as data is written faster than
   * they are merged.
   *
   * The estimate includes room for a second merge. LevelDB normally removes a merge's old files
   * when the new ones are complete. If a read is running at that moment, the old files stay until
   * the end of the next merge. Both can be merges of level 0.
   */
  bytesToCompact(): number {
    const { level } = this;
    const bufferBytes = Number(level.getProperty('leveldb.approximate-memory-usage'));
    let topBytes = 0;
    for (const [, mib] of level.getProperty('leveldb.stats').matchAll(TOP_LEVELS)) {
      topBytes += Number(mib) * MIB;
    }
    return Math.max(topBytes, MERGE_BYTES) + Math.max(topBytes + bufferBytes, MERGE_BYTES);
  }

  async #compactRange(first: Buffer, last: Buffer): Promise<void> {
    try {
      await this.level.compactRange(first, last);
    } catch (thrown) {
      throw storageFailure(this.level.location, 'compacted', thrown);
    }
  }

  async obsoleteBytes(): Promise<number> {
    if (this.#views.size > 0) return 0;
    const { location } = this.level;
    const used = new Set(listTables(this.level).map(({ number }) => number));
    let bytes = 0;
    for (const name of await namesIn(location)) {
      if (!name.endsWith('.ldb') || used.has(parseInt(name, 10))) continue;
      bytes += (await stat(join(location, name)).catch(nullIfMissing))?.size ?? 0;
    }
    return bytes;
  }

  async manifestBytes(): Promise<number> {
    const { location } = this.level;
    const [name] = manifestsAmong(await namesIn(location));
    return name === undefined ? 0 : (await stat(join(location, name))).size;
  }

  reopen(): Promise<ReopenOutcome> {
    return this.#inOrder(async () => {
      if (this.#failure) throw this.#failure;
      // Closing the database would close its views.
      if (this.#views.size > 0) return 'postponed';
      try {
        return await this.#reopen();
      } catch (thrown) {
        this.#failure = storageFailure(this.level.location, 'opened', thrown);
        throw this.#failure;
      }
    });
  }

  async #reopen(): Promise<ReopenOutcome> {
    const { level } = this;
    const { location } = level;
    await this.#compactRange(FIRST_KEY, FIRST_KEY);
    let tables: TableBounds[];
    let copy: BufferLevel | undefined;
    try {
      tables = await createLinkedCopy(location);
      const maxOpenFiles = Math.max(0, MAX_OPEN_KV_TABLES - tables.length);
      const options = { ...COMMON_OPTIONS, createIfMissing: false, maxOpenFiles };
      copy = new Level<Buffer, Buffer>(linkedCopyOf(location), options) as BufferLevel;
      await copy.open();
      await openTables(copy, tables.slice(0, maxOpenFiles));
    } catch (thrown) {
      await copy?.close();
      return this.#cleanUp(asError(thrown));
    }
    this.#reader = copy;
    // Closing would discard the error of a failed merge, which must stop the member.
    await this.#perform(NO_CHANGE);
    await level.close();
    // The write-ahead log need not be kept (kept-logs.ts), because it has no data.
    await retryForDescriptor(() => level.open());
    await openTables(level, tables.slice(0, MAX_OPEN_KV_TABLES));
    this.#reader = level;
    await copy.close();
    return this.#cleanUp('reopened');
  }

  /** Returns `outcome`, or the error of a failed removal. Such a failure does not harm the data. */
  async #cleanUp(outcome: ReopenOutcome): Promise<ReopenOutcome> {
    try {
      await rm(join(this.level.location, 'LOG.old'), { force: true });
      await removeLinkedCopy(this.level.location);
      return outcome;
    } catch (thrown) {
      return asError(thrown);
    }
  }

  close(): Promise<void> {
    return this.#inOrder(async () => {
      // If `reopen` has failed, the reader is still the copy.
      if (this.#reader !== this.level) await this.#reader.close();
      await this.level.close();
    });
  }

  async #perform(operations: Iterable<BatchOperation>): Promise<void> {
    if (this.#failure) throw this.#failure;
    const begunAt = performance.now();
    try {
      await this.#writeBatch(operations);
      if (!this.isSynced) return;
      // LevelDB does not sync the directory entry of a new write-ahead log, so sync the directory
      // here whenever it has a new file. A new file is detected by a change in the directory's
      // modification time.
      const changeMs = statSync(this.level.location).mtimeMs;
      if (changeMs !== this.#syncedChangeMs) await this.#syncNames(changeMs);
      this.syncSeconds.observe((performance.now() - begunAt) / 1000);
    } catch (thrown) {
      this.#failure = storageFailure(this.level.location, 'written', thrown);
      throw this.#failure;
    }
  }

  async #writeBatch(operations: Iterable<BatchOperation>): Promise<void> {
    const batch = this.level.batch();
    const limit = new TurnLimit();
    let turnBytes = 0;
    let batchBytes = 0;
    for (const { key, value } of operations) {
      if (limit.isReached || turnBytes >= BYTES_PER_TURN) {
        turnBytes = 0;
        await limit.nextTurn();
      }
      const bytes = key.length + (value?.length ?? 0);
      turnBytes += bytes;
      batchBytes += bytes;
      if (value === null) batch.del(key);
      else batch.put(key, forBatch(value));
    }
    if (this.preallocation?.use(batchBytes)) await this.preallocation.extend();
    // `write` would discard the batch if LevelDB cannot open its next log. `_write` keeps it.
    const native = batch as typeof batch & { _write(options: object): Promise<void> };
    await retryForDescriptor(() => native._write({ sync: this.isSynced }));
    await batch.close();
    this.onWritten?.(batchBytes);
  }

  async #syncNames(changeMs: number): Promise<void> {
    // If the directory changed only just now, a further change could get the same modification
    // time. Recording such a recent time would hide that change, so leave it unrecorded. The next
    // write then syncs the directory again.
    if (Date.now() - changeMs > CLOCK_TICK_MS) this.#syncedChangeMs = changeMs;
    await syncFile(this.level.location);
  }
}

const SCRATCH_BYTES = 2 * MIB;
let scratch: Buffer | undefined;

/**
 * Returns `value` in one buffer, which is valid only until the next call. That is enough for
 * `batch.put`, which copies the bytes before it returns.
 */
function forBatch(value: Gathered): Buffer {
  if (!(value instanceof Parts) || value.length > SCRATCH_BYTES) return joined(value);
  copyInto((scratch ??= Buffer.allocUnsafeSlow(SCRATCH_BYTES)), 0, value);
  return scratch.subarray(0, value.length);
}

/** Makes LevelDB map tables into memory, so that later reads need no free file descriptor. */
function openTables(level: BufferLevel, tables: readonly TableBounds[]): Promise<void> {
  return forEachTable(tables, (table) => {
    // Prefer a key that does not exist, because the search for it cannot end at a newer table.
    const key = keyBetween(withoutVersion(table.first), withoutVersion(table.last));
    return retryForDescriptor(() => level.get(key));
  });
}
