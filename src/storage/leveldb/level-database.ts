import { statSync } from 'node:fs';
import { rm, stat } from 'node:fs/promises';
import { join } from 'node:path';
import type { ClassicLevel } from 'classic-level';
import { Level } from 'level';
import { asError, RaftkvError } from '../../lib/errors.js';
import { retryForDescriptor, syncFile } from '../../lib/files.js';
import { Histogram } from '../../lib/histogram.js';
import { copyInto, type Gathered, joined, Parts } from '../../lib/parts.js';
import { StorageError } from '../../raft/errors.js';
import type { BatchOperation, Database, DatabaseView, ReopenOutcome, ScanRange } from '../disk.js';
import { DamageError, DirectoryLockedError, UnreadableError } from '../errors.js';
import { errorCode, namesIn } from '../files.js';
import { type TableBounds, withoutVersion } from './formats.js';
import { createLinkedCopy, forEachTable, linkedCopyOf, removeLinkedCopy } from './linked-copy.js';
import { manifestsAmong } from './manifest.js';
import type { Preallocation } from './preallocation.js';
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

/** A scan reads in pages. A page ends when it has this many key-value pairs or this many bytes. */
const PAGE_PAIRS = 1000;
const PAGE_BYTES = MIB;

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
  readonly #views = new Set<LevelView>();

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

  snapshot(): DatabaseView {
    return new LevelView(this.#reader, this.#views);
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
   * To force a rewrite, this method writes deletion markers for the keys `gte` and `lt`. The two
   * markers form a small table that spans the range, and LevelDB must merge this table down through
   * all levels. The method holds a view open meanwhile, so that LevelDB does not drop the markers
   * before they have reached the last level.
   */
  async compact({ gte, lt }: ScanRange): Promise<void> {
    const view = this.snapshot();
    try {
      await this.write([gte, lt].map((key) => ({ key, value: null })));
      await this.#compactRange(gte, lt);
    } finally {
      await view.close();
    }
    await this.writeTables();
  }

  /**
   * Estimates the temporary disk space for merges. A merge of level 0 can rewrite the write buffers
   * and all files of levels 0 and 1. These two levels grow as long as data are written faster than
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

  async manifestBytes(): Promise<number> {
    const { location } = this.level;
    const [name] = manifestsAmong(await namesIn(location));
    return name === undefined ? 0 : (await stat(join(location, name))).size;
  }

  reopen(): Promise<ReopenOutcome> {
    return this.#inOrder(async () => {
      if (this.#failure) throw this.#failure;
      // The copy has only the latest data, so it could not serve an older view.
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
    this.#readFrom(copy);
    // Closing would discard the error of a failed merge, which must stop the member.
    await this.#perform(NO_CHANGE);
    await level.close();
    // The write-ahead log need not be kept (kept-logs.ts), because it has no data.
    await retryForDescriptor(() => level.open());
    await openTables(level, tables.slice(0, MAX_OPEN_KV_TABLES));
    this.#readFrom(level);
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

  /** All open views were taken after the last change, so `reader` has the same data as they do. */
  #readFrom(reader: BufferLevel): void {
    this.#reader = reader;
    for (const view of this.#views) view.moveTo(reader);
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
    const [first, last] = [withoutVersion(table.first), withoutVersion(table.last)];
    // Prefer a key that does not exist, because the search for it cannot end at a newer table.
    const key = first.equals(last) ? first : Buffer.concat([first, Buffer.of(0)]);
    return retryForDescriptor(() => level.get(key));
  });
}

class LevelView implements DatabaseView {
  private snapshot: ReturnType<BufferLevel['snapshot']>;

  constructor(
    private level: BufferLevel,
    private readonly openViews: Set<LevelView>,
  ) {
    this.snapshot = level.snapshot();
    openViews.add(this);
  }

  /**
   * Continues in a database with the same data. Closing the former database waits for a read in
   * flight, and releases the former snapshot.
   */
  moveTo(level: BufferLevel): void {
    this.level = level;
    this.snapshot = level.snapshot();
  }

  get(key: Buffer): Buffer | undefined {
    try {
      return this.level.getSync(key, { snapshot: this.snapshot });
    } catch (thrown) {
      throw storageFailure(this.level.location, 'read', thrown);
    }
  }

  async *pages({ gte, lt }: ScanRange): AsyncIterable<[Buffer, Buffer][]> {
    for (let page = await this.#page({ gte, lt }); page.length > 0;) {
      // Another thread reads the next page while the caller works on this one.
      const next = this.#page({ gt: page.at(-1)![0], lt });
      next.catch(() => undefined); // the caller may stop before awaiting it
      yield page;
      page = await next;
    }
  }

  /**
   * Reads one page. Each page has its own iterator, because an open iterator prevents LevelDB from
   * deleting obsolete files.
   */
  async #page(
    range: ScanRange | { readonly gt: Buffer; readonly lt: Buffer },
  ): Promise<[Buffer, Buffer][]> {
    try {
      const iterator = this.level.iterator({
        ...range,
        snapshot: this.snapshot,
        highWaterMarkBytes: PAGE_BYTES,
      });
      return await iterator.nextv(PAGE_PAIRS).finally(() => iterator.close());
    } catch (thrown) {
      throw storageFailure(this.level.location, 'read', thrown);
    }
  }

  async close(): Promise<void> {
    this.openViews.delete(this);
    await this.snapshot.close();
  }
}

/**
 * Converts an error from the `level` package, LevelDB or the file system to a RaftkvError. `doing`
 * names the operation that failed, and appears in messages such as "database X cannot be opened".
 */
export function storageFailure(
  location: string,
  doing: 'opened' | 'read' | 'written' | 'compacted',
  thrown: unknown,
): Error {
  if (thrown instanceof RaftkvError) return thrown;
  const error = asError(thrown);
  // If opening a database fails, the `level` package wraps LevelDB's error in an error of its own.
  const cause =
    errorCode(error) === 'LEVEL_DATABASE_NOT_OPEN' ? asError(error.cause ?? error) : error;
  const code = errorCode(cause);
  if (code === 'LEVEL_LOCKED') return new DirectoryLockedError(location, 'another process');
  // Detects a bad sector or a truncated table. Write errors are not treated as damage, because they
  // mean that the disk is failing, and replacing the data on that disk would not help.
  const isRead = doing !== 'written';
  if (isRead && (code === 'EIO' || cause.message.includes('Input/output error'))) {
    return new UnreadableError(location, cause);
  }
  if (code === 'LEVEL_CORRUPTION' || (isRead && cause.message.includes('.ldb: Invalid argument'))) {
    return new DamageError(location, cause.message, undefined, { cause });
  }
  return new StorageError(
    `database ${location} cannot be ${doing}: ${cause.message}; check the disk, then restart`,
    {
      cause,
      // LevelDB reports a full disk only in the message text.
      isFull: code === 'ENOSPC' || /No space left on device/.test(cause.message),
    },
  );
}
