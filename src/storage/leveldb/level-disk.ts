import { randomInt } from 'node:crypto';
import { mkdir, readdir, readFile, rm, stat } from 'node:fs/promises';
import { dirname, join } from 'node:path';
import { Level } from 'level';
import { makeDirectory, replaceLockedFile, retryForDescriptor, syncFile } from '../../lib/files.js';
import { exponentialBounds, Histogram } from '../../lib/histogram.js';
import { type Database, type Disk, isRaftDatabase, type UnreadableEnd } from '../disk.js';
import { exists, freeBytesAt, namesIn, nullIfMissing } from '../files.js';
import { lockDirectory } from './directory-lock.js';
import { storageFailure } from './failure.js';
import { completeRecovery } from './kept-logs.js';
import {
  type BufferLevel,
  COMMON_OPTIONS,
  LevelDatabase,
  MAX_OPEN_KV_TABLES,
} from './level-database.js';
import { removeLinkedCopy } from './linked-copy.js';
import { withNewestManifest } from './manifest.js';
import { Preallocation } from './preallocation.js';
import { isMissing, lostError, Presence } from './presence.js';
import { PrivateFiles } from './private-files.js';
import { findUnreadableEnd, isWriteAheadLog } from './write-ahead-log.js';

const MIB = 1024 * 1024;

/**
 * LevelDB's settings for the Raft log. Each entry is written once, and is read only at startup. The
 * log's database is usually replaced before its write buffer is full, so LevelDB rarely writes the
 * entries to a table.
 */
const RAFT_TUNING = {
  writeBufferSize: 16 * MIB,
  maxFileSize: 2 * MIB,
  cacheSize: MIB,
  maxOpenFiles: 64,
};
/**
 * The log's write buffer outside small containers. LevelDB allocates it as it fills, so only large
 * values use more of it than RAFT_TUNING would allow.
 */
const LARGE_LOG_BUFFER_BYTES = 96 * MIB;
/**
 * LevelDB's settings for the key space. Values are read in random order, and the state machine
 * caches them itself. One merge in LevelDB covers up to 25 files, so the file size limits how long
 * a merge takes and how much free space it needs. Small files also keep the Raft log fast, because
 * its writes have to wait while the disk syncs a file of the key space.
 */
const KV_TUNING = {
  writeBufferSize: 8 * MIB,
  maxFileSize: MIB,
  cacheSize: 32 * MIB,
  maxOpenFiles: MAX_OPEN_KV_TABLES,
};
/**
 * LevelDB's settings for a key space that is being created. It needs few open files, because it is
 * only written to, and is reopened with KV_TUNING before it is used.
 *
 * The sum of `maxOpenFiles` for the log, the current key space and a new key space must stay below
 * 1,000. LevelDB maps up to 1,000 tables per process into memory, and those tables need no file
 * descriptor. Each table beyond that limit needs a descriptor, and cannot be opened if client
 * connections have used up all descriptors.
 */
const NEW_KV_TUNING = { ...KV_TUNING, maxOpenFiles: 64 };

/**
 * Randomizes the size of a write buffer. All members write the same data, so equal sizes would make
 * them merge their files at the same moment. With different sizes, the other members keep answering
 * while one merges.
 */
function varied(bytes: number): number {
  return randomInt(0.75 * bytes, 1.25 * bytes);
}

/** The same histogram buckets as in etcd, in seconds. */
const SYNC_BOUNDS = exponentialBounds(0.001, 2, 14);

/** The latencies of synced writes to a member's databases. */
export class DiskMeters {
  readonly raft = new Histogram(SYNC_BOUNDS);
  readonly kv = new Histogram(SYNC_BOUNDS);
  /** The size of the keys and values that were written to the Raft log. */
  raftBytes = 0;
}

/** How a data directory is used. */
export interface DirectoryOptions {
  /** The directory of the log (`--wal-dir`). If null, the log is in the data directory. */
  readonly logDir?: string | null;
  /** Whether writes are synced to disk. It is false if `--unsafe-no-fsync` is set. */
  readonly isSynced?: boolean;
  /** The sizes of the write buffers are multiplied by this factor. Default: 1. */
  readonly bufferScale?: number;
  /** Whether the process may start children that must not read the data. Default: false. */
  readonly hasForeignChildren?: boolean | undefined;
}

/** A data directory that is locked by this process. */
export interface DataDirectory {
  readonly disk: Disk;
  readonly meters: DiskMeters;
  /** Unlocks the directory. The caller must close the databases in it first. */
  close(): Promise<void>;
}

/**
 * Creates the data directory and the log directory with mode 0700 if they do not exist, and locks
 * them.
 *
 * @throws DirectoryLockedError
 */
export async function openDataDirectory(
  path: string,
  options: DirectoryOptions = {},
): Promise<DataDirectory> {
  const { logDir, isSynced, bufferScale, hasForeignChildren } = options;
  // Only Linux lets a child open its inherited files again.
  const privateFiles =
    hasForeignChildren && process.platform === 'linux' ? new PrivateFiles() : null;
  const disk = new LevelDisk(path, logDir ?? path, isSynced, bufferScale, privateFiles);
  const unlocks: (() => Promise<void>)[] = [];
  const close = async () => {
    privateFiles?.close();
    for (const unlock of unlocks.splice(0)) await unlock();
  };
  try {
    for (const directory of new Set([path, disk.logDir])) {
      makeDirectory(directory);
      unlocks.push(await lockDirectory(directory));
    }
    // An earlier process may have been killed between replacing log.meta and syncing the directory,
    // so sync it now. Otherwise a power failure could bring back the old log.meta, which may refer
    // to a database that this process has removed by then.
    await syncFile(path);
    return { disk, meters: disk.meters, close };
  } catch (thrown) {
    await close();
    throw thrown;
  }
}

/** A data directory on a real file system. Each database in it is a separate LevelDB instance. */
export class LevelDisk implements Disk {
  readonly meters = new DiskMeters();
  readonly #presence = new Presence();

  constructor(
    readonly path: string,
    readonly logDir = path,
    private readonly isSynced = true,
    private readonly bufferScale = 1,
    private readonly privateFiles: PrivateFiles | null = null,
  ) {}

  get logBufferBytes(): number {
    const { bufferScale } = this;
    return bufferScale < 1 ? bufferScale * RAFT_TUNING.writeBufferSize : LARGE_LOG_BUFFER_BYTES;
  }

  describeLocation(name: string): string {
    return join(isRaftDatabase(name) ? this.logDir : this.path, name);
  }

  async open(name: string, { create }: { readonly create: boolean }): Promise<Database> {
    const location = this.describeLocation(name);
    const isLog = isRaftDatabase(name);
    const open = async (): Promise<BufferLevel> => {
      const tuning = isLog ? RAFT_TUNING : create ? NEW_KV_TUNING : KV_TUNING;
      const bufferBytes = isLog
        ? this.logBufferBytes
        : this.bufferScale * varied(tuning.writeBufferSize);
      const level = new Level<Buffer, Buffer>(location, {
        ...COMMON_OPTIONS,
        ...tuning,
        writeBufferSize: Math.floor(bufferBytes),
        createIfMissing: create,
      });
      await retryForDescriptor(() => level.open());
      // In Node.js, `Level` is the class from the package `classic-level`.
      return level as BufferLevel;
    };
    try {
      if (create) {
        // makeDirectory is not used here because it blocks, and a member creates databases while it
        // serves requests.
        await mkdir(location, { recursive: true, mode: 0o700 });
        await syncFile(dirname(location));
      } else {
        await removeLinkedCopy(location);
      }
      this.privateFiles?.protect(location);
      const level = await (create ? open() : withNewestManifest(location, open));
      const database = this.#toDatabase(level, isLog);
      try {
        await this.#presence.add(level, isLog);
        if (create) return database;
        await completeRecovery(location, database);
        await database.rewriteSplitKeys();
      } catch (thrown) {
        await database.close();
        throw thrown;
      }
      return database;
    } catch (thrown) {
      throw storageFailure(location, 'opened', thrown);
    }
  }

  #toDatabase(level: BufferLevel, isLog: boolean): LevelDatabase {
    const { meters, isSynced } = this;
    if (!isLog) return new LevelDatabase(level, meters.kv, isSynced);
    // Preallocation is used only on Linux. It is not known to help elsewhere, and on Windows a
    // file that LevelDB has open cannot be opened a second time.
    const isPreallocated = isSynced && process.platform === 'linux';
    const preallocation = isPreallocated ? new Preallocation(level.location) : null;
    const onWritten = (bytes: number): void => void (meters.raftBytes += bytes);
    return new LevelDatabase(level, meters.raft, isSynced, preallocation, onWritten);
  }

  async unreadableEnds(name: string): Promise<UnreadableEnd[]> {
    const location = this.describeLocation(name);
    const ends: UnreadableEnd[] = [];
    try {
      for (const file of await readdir(location)) {
        if (!isWriteAheadLog(file)) continue;
        const path = join(location, file);
        const end = findUnreadableEnd(path, await readFile(path));
        if (end) ends.push(end);
      }
    } catch (thrown) {
      throw storageFailure(location, 'opened', thrown);
    }
    return ends;
  }

  exists(name: string): Promise<boolean> {
    return exists(this.describeLocation(name));
  }

  remove(name: string): Promise<void> {
    // Retry, because on Windows a virus scanner may have one of the files open.
    const options = { recursive: true, force: true, maxRetries: 5 };
    return retryForDescriptor(() => rm(this.describeLocation(name), options));
  }

  /** Frees a few disk blocks by removing the files in which LevelDB logs diagnostic messages. */
  async removeMessages(name: string): Promise<void> {
    for (const file of ['LOG', 'LOG.old']) {
      await rm(join(this.describeLocation(name), file), { force: true });
    }
  }

  readFile(name: string): Promise<Buffer | null> {
    return readFile(this.describeLocation(name)).catch(nullIfMissing);
  }

  writeFile(name: string, content: Buffer): Promise<void> {
    return replaceLockedFile(this.describeLocation(name), (file) => file.writeFile(content));
  }

  async sizeOf(name: string): Promise<number> {
    const location = this.describeLocation(name);
    let bytes = 0;
    for (const file of await namesIn(location)) {
      bytes += (await stat(join(location, file)).catch(nullIfMissing))?.size ?? 0;
    }
    return bytes;
  }

  async freeBytes(): Promise<number> {
    const paths = new Set([this.path, this.logDir]);
    const measure = (path: string) =>
      freeBytesAt(path).catch((thrown: unknown) => {
        throw isMissing(thrown) ? lostError(path) : thrown;
      });
    return Math.min(...(await Promise.all(Array.from(paths, measure))));
  }

  requirePresent(files: readonly string[]): Promise<void> {
    return this.#presence.require(files.map((name) => this.describeLocation(name)));
  }
}
