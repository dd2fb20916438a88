import { randomInt } from 'node:crypto';
import {
  mkdir,
  open as openFile,
  readdir,
  readFile,
  rename,
  rm,
  stat,
  writeFile,
} from 'node:fs/promises';
import { dirname, join } from 'node:path';
import { Level } from 'level';
import { asError } from '../../lib/errors.js';
import { makeDirectory, replaceFile, syncFile } from '../../lib/files.js';
import { exponentialBounds, Histogram } from '../../lib/histogram.js';
import {
  type Database,
  type Disk,
  FIRST_RAFT_DATABASE,
  isRaftDatabase,
  type UnreadableEnd,
} from '../disk.js';
import { DamageError } from '../errors.js';
import { errorCode, exists, freeBytesAt, nullIfMissing } from '../files.js';
import { lockDirectory } from './directory-lock.js';
import { isWellFormedTable, usedFiles } from './formats.js';
import { type BufferLevel, LevelDatabase, storageFailure } from './level-database.js';
import { Preallocation } from './preallocation.js';
import { isWriteAheadLog, unreadableEndOf } from './write-ahead-log.js';

const MIB = 1024 * 1024;

const COMMON = { compression: false, keyEncoding: 'buffer', valueEncoding: 'buffer' } as const;
/**
 * The log is written once, and read once at the start. Its database is usually replaced before the
 * write buffer is full, so it never becomes a table.
 */
const RAFT_TUNING = {
  writeBufferSize: 16 * MIB,
  maxFileSize: 2 * MIB,
  cacheSize: MIB,
  maxOpenFiles: 64,
};
/**
 * The state machine's values are read at random behind a cache of their own. One merge of LevelDB
 * covers up to 25 files, so their size limits how long it takes and how much free space it needs.
 * A write of the log waits while one of them is synced.
 */
const KV_TUNING = {
  writeBufferSize: 8 * MIB,
  maxFileSize: MIB,
  cacheSize: 32 * MIB,
  maxOpenFiles: 850,
};
/**
 * A new key space is only filled, and opened again for use. LevelDB maps 1,000 tables of a process
 * into memory, and keeps a file descriptor for each further one, which clients may have taken. So
 * `maxOpenFiles` of the log, the key space and a new key space must stay below that together.
 */
const NEW_KV_TUNING = { ...KV_TUNING, maxOpenFiles: 64 };

/**
 * Members write the same data. With write buffers of different sizes they do not merge their files
 * at the same moment, and the others answer meanwhile.
 */
function varied(bytes: number): number {
  return randomInt(0.75 * bytes, 1.25 * bytes);
}

/** The buckets of etcd, in seconds. */
const SYNC_BOUNDS = exponentialBounds(0.001, 2, 14);

/** How long synced writes to the databases of a member take. */
export class DiskMeters {
  readonly raft = new Histogram(SYNC_BOUNDS);
  readonly kv = new Histogram(SYNC_BOUNDS);
}

/** How a data directory is used. */
export interface DirectoryOptions {
  /** Directory of the log (`--wal-dir`). Null: the data directory. */
  readonly logDir?: string | null;
  /** False with `--unsafe-no-fsync`. */
  readonly isSynced?: boolean;
}

/** A data directory that is locked by this process. */
export interface DataDirectory {
  readonly disk: Disk;
  readonly meters: DiskMeters;
  /** Unlocks the directory. Its databases must be closed. */
  close(): Promise<void>;
}

/**
 * Creates (mode 0700) and locks the data directory and that of the log.
 *
 * @throws DirectoryLockedError
 */
export async function openDataDirectory(
  path: string,
  options: DirectoryOptions = {},
): Promise<DataDirectory> {
  const disk = new LevelDisk(path, options.logDir ?? path, options.isSynced);
  const unlocks: (() => Promise<void>)[] = [];
  const close = async () => {
    for (const unlock of unlocks.splice(0)) await unlock();
  };
  try {
    for (const directory of new Set([path, disk.logDir])) {
      makeDirectory(directory);
      unlocks.push(await lockDirectory(directory));
    }
    // A process that was killed may have replaced a file without a sync. If a power failure brought
    // the earlier log.meta back, that could name a database which this process has removed.
    await syncFile(path);
    if (await disk.exists(FIRST_RAFT_DATABASE)) await renameJsonFiles(path);
    return { disk, meters: disk.meters, close };
  } catch (thrown) {
    await close();
    throw thrown;
  }
}

/**
 * Earlier builds gave these files the extension `.json`, and nodemon restarts an application
 * whenever such a file changes. A rename that a power failure undoes is repeated at the next start.
 */
async function renameJsonFiles(path: string): Promise<void> {
  for (const name of ['member', 'log']) {
    const [earlier, current] = [join(path, `${name}.json`), join(path, `${name}.meta`)];
    if ((await exists(earlier)) && !(await exists(current))) await rename(earlier, current);
  }
}

/** A data directory on a real file system, with a LevelDB per database. */
export class LevelDisk implements Disk {
  readonly meters = new DiskMeters();

  constructor(
    readonly path: string,
    readonly logDir = path,
    private readonly isSynced = true,
  ) {}

  locationOf(name: string): string {
    return join(isRaftDatabase(name) ? this.logDir : this.path, name);
  }

  async open(name: string, { create }: { readonly create: boolean }): Promise<Database> {
    const location = this.locationOf(name);
    const isLog = isRaftDatabase(name);
    const open = async (): Promise<BufferLevel> => {
      const tuning = isLog ? RAFT_TUNING : create ? NEW_KV_TUNING : KV_TUNING;
      const level = new Level<Buffer, Buffer>(location, {
        ...COMMON,
        ...tuning,
        writeBufferSize: isLog ? tuning.writeBufferSize : varied(tuning.writeBufferSize),
        createIfMissing: create,
      });
      await level.open();
      return level;
    };
    try {
      if (create) {
        // Not makeDirectory, which blocks: a member creates databases while it serves.
        await mkdir(location, { recursive: true, mode: 0o700 });
        await syncFile(dirname(location));
      }
      const level = await (create ? open() : withNewestManifest(location, open));
      const { meters, isSynced } = this;
      // On other systems it is not known to help, and on Windows LevelDB does not share its files.
      const isPreallocated = isLog && isSynced && process.platform === 'linux';
      const preallocation = isPreallocated ? new Preallocation(location) : null;
      return new LevelDatabase(level, isLog ? meters.raft : meters.kv, isSynced, preallocation);
    } catch (thrown) {
      throw storageFailure(location, 'opened', thrown);
    }
  }

  async unreadableEnds(name: string): Promise<UnreadableEnd[]> {
    const location = this.locationOf(name);
    const ends: UnreadableEnd[] = [];
    try {
      for (const file of await readdir(location)) {
        if (!isWriteAheadLog(file)) continue;
        const path = join(location, file);
        const end = unreadableEndOf(path, await readFile(path));
        if (end) ends.push(end);
      }
    } catch (thrown) {
      throw storageFailure(location, 'opened', thrown);
    }
    return ends;
  }

  exists(name: string): Promise<boolean> {
    return exists(this.locationOf(name));
  }

  remove(name: string): Promise<void> {
    return rm(this.locationOf(name), { recursive: true, force: true });
  }

  readFile(name: string): Promise<Buffer | null> {
    return readFile(this.locationOf(name)).catch(nullIfMissing);
  }

  writeFile(name: string, content: Buffer): Promise<void> {
    return replaceFile(this.locationOf(name), (file) => file.writeFile(content));
  }

  async sizeOf(name: string): Promise<number> {
    const location = this.locationOf(name);
    const files = (await readdir(location).catch(nullIfMissing)) ?? [];
    let bytes = 0;
    for (const file of files) {
      bytes += (await stat(join(location, file)).catch(nullIfMissing))?.size ?? 0;
    }
    return bytes;
  }

  async freeBytes(): Promise<number> {
    const paths = new Set([this.path, this.logDir]);
    return Math.min(...(await Promise.all(Array.from(paths, freeBytesAt))));
  }
}

/**
 * When LevelDB opens a database, it writes a new MANIFEST, names it in CURRENT, and removes the old
 * files, without a sync before the removals. After a power failure CURRENT can name the old
 * MANIFEST although its write-ahead log is gone, and LevelDB does not notice. So this ignores
 * CURRENT, and uses the newest MANIFEST that LevelDB accepts as complete.
 */
async function withNewestManifest(
  location: string,
  open: () => Promise<BufferLevel>,
): Promise<BufferLevel> {
  const names = (await readdir(location).catch(nullIfMissing)) ?? [];
  const numberOf = (name: string) => Number(/^MANIFEST-(\d+)$/.exec(name)?.[1] ?? 0);
  let failure: unknown = new DamageError(location, 'the database or its MANIFEST is missing');
  for (const manifest of names.filter(numberOf).sort((a, b) => numberOf(b) - numberOf(a))) {
    await assertWellFormedTables(location, manifest, names);
    await writeFile(join(location, 'CURRENT'), `${manifest}\n`);
    try {
      return await open();
    } catch (thrown) {
      failure = thrown;
      // After another error the MANIFEST may be complete. LevelDB would replace it if it opened an
      // older one.
      if (errorCode(asError(thrown).cause) !== 'LEVEL_CORRUPTION') break;
    }
  }
  throw failure;
}

/** Checks the tables that a MANIFEST lists. Others can be incomplete. @throws DamageError */
async function assertWellFormedTables(
  location: string,
  manifest: string,
  names: readonly string[],
): Promise<void> {
  const tables = usedFiles(await readFile(join(location, manifest)))?.tables;
  // One buffer for all tables, so that the check adds little to the memory of the member.
  let buffer = Buffer.alloc(0);
  for (const name of names) {
    const bounds = name.endsWith('.ldb') && tables?.get(parseInt(name, 10));
    if (!bounds) continue;
    const path = join(location, name);
    const { size } = await stat(path);
    if (size > buffer.length) buffer = Buffer.allocUnsafeSlow(size);
    const file = await openFile(path);
    const { bytesRead } = await file.read(buffer, 0, size, 0).finally(() => file.close());
    if (!isWellFormedTable(buffer.subarray(0, bytesRead), bounds)) {
      throw new DamageError(location, `the table ${name} is malformed`);
    }
  }
}
