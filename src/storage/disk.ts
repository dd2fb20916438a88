import type { Gathered } from '../lib/parts.js';

/**
 * The names of the database that holds the term, the vote and the log. A log compaction replaces
 * the database with a new one, so two names are used alternately.
 */
export const RAFT_DATABASES = ['raft', 'raft-1'] as const;
export type RaftDatabase = (typeof RAFT_DATABASES)[number];
/** The name of a new member's Raft database. */
export const FIRST_RAFT_DATABASE: RaftDatabase = RAFT_DATABASES[0];

export function isRaftDatabase(name: string): name is RaftDatabase {
  return RAFT_DATABASES.some((database) => database === name);
}

export function otherRaftDatabase(name: RaftDatabase): RaftDatabase {
  return name === RAFT_DATABASES[0] ? RAFT_DATABASES[1] : RAFT_DATABASES[0];
}

/**
 * The name of the database that holds the key space. A received snapshot is written to a new
 * database (the next generation) while the current one still exists, so two names are used
 * alternately.
 */
export function kvDatabase(generation: number): string {
  return `kv-${generation % 2}`;
}

export const KV_DATABASES = [kvDatabase(0), kvDatabase(1)];
export const DATABASES = [...KV_DATABASES, ...RAFT_DATABASES];

/** The maximum size of the key range that a single call to Database.compact rewrites. */
export const PART_BYTES = 16 * 1024 * 1024;

/**
 * Returns the name of the file that marks a database as damaged. The file is removed together with
 * the database.
 */
export function damageFile(database: string): string {
  return `${database}/DAMAGED`;
}

/** One change of a batch. A null value deletes the key. */
export interface BatchOperation {
  readonly key: Buffer;
  readonly value: Gathered | null;
}

/** Keys from `gte` up to but not including `lt`, in byte order. */
export interface ScanRange {
  readonly gte: Buffer;
  readonly lt: Buffer;
}

/**
 * One LevelDB database, or the simulator's model of one. All completed writes survive a crash. A
 * write that is in flight during a crash is either kept completely or lost completely. A damaged
 * database may lose any write without reporting an error, so the caller has to detect that.
 */
export interface Database {
  /** Reads a value synchronously. The result is a copy that the caller may keep. */
  get(key: Buffer): Buffer | undefined;
  /**
   * Writes atomically and in call order. The write is on disk when the promise resolves. After one
   * write has failed, all later ones fail, because the contents of the disk are unknown after a
   * failed sync. `operations` is iterated once.
   */
  write(operations: Iterable<BatchOperation>): Promise<void>;
  /**
   * Opens a consistent view of some ranges. It shows all completed writes, perhaps those in flight,
   * and no later ones.
   */
  view(ranges: readonly ScanRange[]): DatabaseView;
  /** Moves the latest writes from the write-ahead log into a table, and removes obsolete files. */
  writeTables(): Promise<void>;
  /**
   * Estimates how many bytes a key range takes in LevelDB's table files, including deleted and
   * replaced values.
   */
  sizeOf(range: ScanRange): Promise<number>;
  /**
   * Rewrites a range of at most PART_BYTES to drop its deleted and replaced values. Reads and
   * writes continue during the rewrite.
   */
  compact(range: ScanRange): Promise<void>;
  /** An estimate of the temporary disk space that `writeTables` or `compact` would need now. */
  bytesToCompact(): number;
  /**
   * An estimate of the size of the tables that closed views have left behind, or 0 while a view is
   * open. `writeTables` removes them before it starts a merge.
   */
  obsoleteBytes(): Promise<number>;
  /** The size of LevelDB's MANIFEST, which grows with each merge until the database is reopened. */
  manifestBytes(): Promise<number>;
  /**
   * Closes and opens the database. Meanwhile, `get` works, and writes and new views wait. The call
   * must not overlap with `writeTables`, `sizeOf`, `compact` or `bytesToCompact`. If it rejects,
   * all later writes fail.
   */
  reopen(): Promise<ReopenOutcome>;
  /** Waits for writes in flight. Also closes open views. */
  close(): Promise<void>;
}

/**
 * `postponed` means that a view is open. An error says why the temporary files could not be
 * created or removed. In both cases, the database is open and can still be used.
 */
export type ReopenOutcome = 'reopened' | 'postponed' | Error;

/** Consecutive key-value pairs. */
export type Page = readonly (readonly [Buffer, Buffer])[];

/** An open view keeps the files that the database had when the view was opened. */
export interface DatabaseView {
  /**
   * Yields the pairs of a range in key order. `range` must be one of the objects that were passed
   * to `Database.view`. It can be read again, but not by two callers at a time.
   */
  pages(range: ScanRange): AsyncIterable<Page>;
  /**
   * The size of the view's files that the database has replaced. After `close`, they are removed by
   * the next merge, or by `Database.writeTables`.
   */
  replacedBytes(): number;
  close(): Promise<void>;
}

/**
 * The unreadable end of a write-ahead log. This part of the log begins with the first batch that is
 * incomplete or damaged.
 */
export interface UnreadableEnd {
  readonly path: string;
  readonly offset: number;
  readonly sizeBytes: number;
  /**
   * `before` holds the bytes of the batches that precede `offset`, and `after` holds the bytes from
   * `offset` on. Both can be searched with `findValues`.
   */
  readonly before: Buffer;
  readonly after: Buffer;
}

/**
 * The data directory of one member, which holds databases and small files by name.
 *
 * A crash during the removal of a database, or between its creation and its first write, can leave
 * the database impossible to open. Removing such a database always works.
 */
export interface Disk {
  /** The path of the directory, for use in messages. */
  readonly path: string;
  /** A database of the Raft log that grows beyond this size writes its entries a second time. */
  readonly logBufferBytes: number;
  /** Returns the path of a database, for use in messages. */
  describeLocation(name: string): string;
  /**
   * Opens a database. A missing database is created only if `create` is true. Rejects with a
   * DamageError if the database is unreadable, or if it is missing and `create` is false.
   */
  open(name: string, options: { readonly create: boolean }): Promise<Database>;
  /**
   * Returns the data that `open` would silently discard. The database must not be open during this
   * call. The call does not modify any file.
   */
  unreadableEnds(name: string): Promise<UnreadableEnd[]>;
  exists(name: string): Promise<boolean>;
  /**
   * Removes a closed database, including its `damageFile`. Does nothing if the database does not
   * exist.
   */
  remove(name: string): Promise<void>;
  /** Returns null if the file does not exist. */
  readFile(name: string): Promise<Buffer | null>;
  /**
   * Replaces the file atomically and durably. It writes a new file, syncs it, renames it, and syncs
   * the directory.
   */
  writeFile(name: string, content: Buffer): Promise<void>;
  /** Estimates how many bytes a database takes on disk. */
  sizeOf(name: string): Promise<number>;
  /** Returns the number of bytes that can still be written to the file system. */
  freeBytes(): Promise<number>;
  /**
   * Rejects with a StorageError if one of `files` is missing, or if an open database was deleted,
   * moved or replaced. Only a disk that other programs can change has this method.
   */
  requirePresent?(files: readonly string[]): Promise<void>;
}
