import { readdir, rm, stat, statfs } from 'node:fs/promises';
import { dirname, join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { syncFile } from '../lib/files.js';
import { MIN_FREE_BYTES_TO_START } from '../lib/limits.js';
import type { Logger } from '../lib/logger.js';
import { DATABASES } from './disk.js';
import { isWriteAheadLog } from './leveldb/write-ahead-log.js';

/**
 * The folder for data that has been set aside. Each time data is set aside, the previous contents
 * of this folder are deleted.
 */
export const SET_ASIDE = 'set-aside';

export async function exists(path: string): Promise<boolean> {
  return (await stat(path).catch(nullIfMissing)) !== null;
}

/** Lists the names of a directory's entries. The list is empty if the directory does not exist. */
export async function namesIn(directory: string): Promise<string[]> {
  return (await readdir(directory).catch(nullIfMissing)) ?? [];
}

/** Durably removes a file, or a directory with all its contents. */
export async function removeDurably(path: string): Promise<void> {
  await rm(path, { recursive: true, force: true });
  await syncFile(dirname(path));
}

/** Returns how many bytes this process can still write to the file system that holds `path`. */
export async function freeBytesAt(path: string): Promise<number> {
  const { bavail, bsize } = await statfs(path);
  return bavail * bsize;
}

/** A `catch` handler that returns null for ENOENT and rethrows other errors. */
export function nullIfMissing(thrown: unknown): null {
  if (errorCode(thrown) === 'ENOENT') return null;
  throw thrown;
}

/** Returns the `code` property of an error thrown by Node.js or by the `level` package. */
export function errorCode(thrown: unknown): string | undefined {
  if (typeof thrown !== 'object' || thrown === null || !('code' in thrown)) return undefined;
  return typeof thrown.code === 'string' ? thrown.code : undefined;
}

const MIB = 2 ** 20;
/** Room for the index of a new table, and for a new manifest. */
const SPARE_RECOVERY_BYTES = 4 * MIB;

/**
 * Returns the free space that a member needs to open the databases in `directory`. LevelDB copies
 * the write-ahead logs of a database into tables before it deletes them, and after large puts those
 * of the Raft log can exceed MIN_FREE_BYTES_TO_START. The databases are opened one at a time.
 */
export async function bytesNeededToStart(directory: string): Promise<number> {
  let neededBytes = MIN_FREE_BYTES_TO_START;
  for (const database of DATABASES) {
    const location = join(directory, database);
    let bytes = SPARE_RECOVERY_BYTES;
    // If a database cannot be listed, opening it reports the reason.
    for (const name of await readdir(location).catch(() => [])) {
      if (!isWriteAheadLog(name)) continue;
      bytes += (await stat(join(location, name)).catch(() => null))?.size ?? 0;
    }
    neededBytes = Math.max(neededBytes, bytes);
  }
  return neededBytes;
}

const POLL_MS = 1_000;
const POLLS_PER_LOG_LINE = 60;

/**
 * Resolves when the disk has enough free space for the member to start. A member that stopped
 * because of a full disk may be restarted automatically, and then waits here until space is
 * available. If `signal` is aborted, rejects with its reason.
 *
 * @param makeRoom tries to free disk space. It is called before each wait, but is not called again
 *   once it has resolved to true.
 */
export async function waitForDiskSpace(
  dataDir: string,
  logger: Logger,
  signal: AbortSignal,
  makeRoom: () => Promise<boolean>,
  onWait: (reason: string) => Promise<void>,
): Promise<void> {
  const measure = async () => (await freeBytesAt(dataDir).catch(nullIfMissing)) ?? Infinity;
  let hasMadeRoom = false;
  for (let polls = 0; ; polls++) {
    signal.throwIfAborted();
    if (!hasMadeRoom && (await measure()) < (await bytesNeededToStart(dataDir))) {
      hasMadeRoom = await makeRoom();
    }
    const neededBytes = await bytesNeededToStart(dataDir);
    const freeBytes = await measure();
    if (freeBytes >= neededBytes) return;
    const reason =
      `the disk of ${dataDir} is full; the member starts by itself once ` +
      `${Math.ceil(neededBytes / MIB)} MiB are free${await describeSetAside(dataDir)}`;
    await onWait(reason);
    if (polls % POLLS_PER_LOG_LINE === 0) {
      logger.error(
        { dataDir, freeBytes, neededBytes, reason },
        'the disk is full, waiting for space',
      );
    }
    await sleep(POLL_MS, undefined, { signal });
  }
}

async function describeSetAside(dataDir: string): Promise<string> {
  let text = '';
  for (const name of await namesIn(dataDir)) {
    if (!name.startsWith(SET_ASIDE)) continue;
    // An operator may be deleting the folder, which must not make the start fail.
    const mib = Math.floor((await sizeOf(join(dataDir, name)).catch(() => 0)) / MIB);
    if (mib > 0) {
      text += `. Its folder ${name} holds ${mib} MiB of old data; move it to another disk`;
    }
  }
  return text;
}

async function sizeOf(folder: string): Promise<number> {
  let bytes = 0;
  for (const name of await readdir(folder, { recursive: true })) {
    bytes += (await stat(join(folder, name))).size;
  }
  return bytes;
}
