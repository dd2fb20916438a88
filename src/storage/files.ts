import { readdir, rm, stat, statfs } from 'node:fs/promises';
import { dirname, join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { syncFile } from '../lib/files.js';
import { MIN_FREE_BYTES_TO_START } from '../lib/limits.js';
import type { Logger } from '../lib/logger.js';

/**
 * The folder for data that have been set aside. Each time data are set aside, the previous contents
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
    if (!hasMadeRoom && (await measure()) < MIN_FREE_BYTES_TO_START) hasMadeRoom = await makeRoom();
    const freeBytes = await measure();
    if (freeBytes >= MIN_FREE_BYTES_TO_START) return;
    const reason =
      `the disk of ${dataDir} is full; the member starts by itself once ` +
      `${MIN_FREE_BYTES_TO_START / 2 ** 20} MiB are free${await describeSetAside(dataDir)}`;
    await onWait(reason);
    if (polls % POLLS_PER_LOG_LINE === 0) {
      logger.error(
        { dataDir, freeBytes, neededBytes: MIN_FREE_BYTES_TO_START, reason },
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
    const mib = Math.floor((await sizeOf(join(dataDir, name)).catch(() => 0)) / 2 ** 20);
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
