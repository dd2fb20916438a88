/**
 * The database with term, vote and log. A compaction of the log replaces it with a new one, so two
 * names take turns.
 */
export const RAFT_DATABASES = ['raft', 'raft-1'] as const;
export type RaftDatabase = (typeof RAFT_DATABASES)[number];
/** That of a new member. */
export const FIRST_RAFT_DATABASE: RaftDatabase = RAFT_DATABASES[0];

export function isRaftDatabase(name: string): name is RaftDatabase {
  return RAFT_DATABASES.some((one) => one === name);
}

export function otherRaftDatabase(name: RaftDatabase): RaftDatabase {
  return name === RAFT_DATABASES[0] ? RAFT_DATABASES[1] : RAFT_DATABASES[0];
}

/**
 * The database with the key space. A snapshot is written to that of the next generation, so two
 * names take turns.
 */
export function kvDatabase(generation: number): string {
  return `kv-${generation % 2}`;
}

export const KV_DATABASES = [kvDatabase(0), kvDatabase(1)];
export const DATABASES = [...KV_DATABASES, ...RAFT_DATABASES];

/** See Database.compact. */
export const PART_BYTES = 16 * 1024 * 1024;

/** A file that says that damage was found in a database. It is removed with the database. */
export function damageFile(database: string): string {
  return `${database}/DAMAGED`;
}

/** One change of a batch. A null value deletes the key. */
export interface BatchOperation {
  readonly key: Buffer;
  readonly value: Buffer | null;
}

/** Keys from `gte` up to but not including `lt`, in byte order. */
export interface ScanRange {
  readonly gte: Buffer;
  readonly lt: Buffer;
}

/**
 * One LevelDB, or the simulator's model of one.
 *
 * A crash leaves all completed writes, and all or nothing of the one under way. A damaged database
 * may lack any write without an error: its user has to detect that.
 */
export interface Database {
  /** Synchronous. The value is a copy that the caller may keep. */
  get(key: Buffer): Buffer | undefined;
  /**
   * Atomic, and in call order. The write is on disk when it resolves. After one write has failed,
   * all later ones fail: after a failed sync it is unknown what the disk contains. `operations` is
   * read once.
   */
  write(operations: Iterable<BatchOperation>): Promise<void>;
  /** A consistent view that does not show later writes. */
  snapshot(): DatabaseView;
  /** Moves the latest writes from the write-ahead log into a table, and removes obsolete files. */
  writeTables(): Promise<void>;
  /** Approximate bytes of a range in the tables, including deleted and replaced values. */
  sizeOf(range: ScanRange): Promise<number>;
  /**
   * Rewrites a range of at most PART_BYTES without its deleted and replaced values, unless a view
   * is older than their removal. Reads and writes continue. Neither bound may be the key of a
   * record.
   */
  compact(range: ScanRange): Promise<void>;
  /** An estimate of the temporary disk space that `writeTables` or `compact` would need now. */
  bytesToCompact(): number;
  /** Waits for writes under way. Also closes open views. */
  close(): Promise<void>;
}

export interface DatabaseView {
  /** Synchronous, as Database.get, but of the moment the view was taken. */
  get(key: Buffer): Buffer | undefined;
  /** Pages of pairs in key order. */
  pages(range: ScanRange): AsyncIterable<readonly (readonly [Buffer, Buffer])[]>;
  close(): Promise<void>;
}

/** The part of a write-ahead log from its first incomplete or damaged batch on. */
export interface UnreadableEnd {
  readonly path: string;
  readonly offset: number;
  readonly sizeBytes: number;
  /** The bytes of the batches before `offset`, and from it on. See `findValues`. */
  readonly before: Buffer;
  readonly after: Buffer;
}

/**
 * The data directory of one member: databases and small files, by name.
 *
 * A crash may leave a database that cannot be opened, only removed: after `remove`, and between its
 * creation and its first write.
 */
export interface Disk {
  /** For messages. */
  readonly path: string;
  /** Path of a database, for messages. */
  locationOf(name: string): string;
  /**
   * Opens the database, creating it only with `create`. Rejects with a DamageError if it is missing
   * or unreadable.
   */
  open(name: string, options: { readonly create: boolean }): Promise<Database>;
  /** What `open` would discard without an error. The database must be closed. Changes nothing. */
  unreadableEnds(name: string): Promise<UnreadableEnd[]>;
  exists(name: string): Promise<boolean>;
  /** Removes a closed database with its `damageFile`, if it exists. */
  remove(name: string): Promise<void>;
  /** null when there is none. */
  readFile(name: string): Promise<Buffer | null>;
  /** Replaces the file as a whole, durably: new file, sync, rename, sync of the directory. */
  writeFile(name: string, content: Buffer): Promise<void>;
  /** Approximate bytes that a database takes on disk. */
  sizeOf(name: string): Promise<number>;
  /** Bytes that may still be written to the file system. */
  freeBytes(): Promise<number>;
}
