import { randomBytes } from 'node:crypto';
import {
  closeSync,
  existsSync,
  fsync,
  fsyncSync,
  mkdirSync,
  openSync,
  readFileSync,
} from 'node:fs';
import { type FileHandle, open, readdir, rename, rm, stat } from 'node:fs/promises';
import { dirname, join, resolve } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { fileURLToPath } from 'node:url';
import { promisify } from 'node:util';
import { asError } from './errors.js';

export const IS_WINDOWS = process.platform === 'win32';

/** Replaces `FileHandle.sync`, which Yarn's Plug'n'Play does not implement. */
export const syncDescriptor = (descriptor: number) => promisify(fsync)(descriptor);

const DESCRIPTOR_WAIT_MS = 30_000;
const DESCRIPTOR_RETRY_MS = 50;

/**
 * Repeats `attempt` while no file descriptor is free, for up to DESCRIPTOR_WAIT_MS. An embedded
 * member shares its descriptors with the application. Unlike a failed sync, a failed open leaves
 * the disk in a known state, so the member can treat it like a slow disk.
 */
export async function retryForDescriptor<T>(attempt: () => Promise<T>): Promise<T> {
  for (let waitedMs = 0; ; waitedMs += DESCRIPTOR_RETRY_MS) {
    try {
      return await attempt();
    } catch (thrown) {
      // LevelDB's errors have no errno. musl uses the second text.
      const { message } = asError(asError(thrown).cause ?? thrown);
      const isExhausted = /too many open files|no file descriptors|^ENFILE/i.test(message);
      if (!isExhausted || waitedMs >= DESCRIPTOR_WAIT_MS) throw thrown;
    }
    await sleep(DESCRIPTOR_RETRY_MS);
  }
}

/**
 * Makes the content of a file durable. For a directory, it makes new, renamed and removed entries
 * durable.
 *
 * Windows can sync only files that are open for writing, and documents no way to sync a directory.
 * On Windows, this function therefore skips directories and relies on NTFS, which journals
 * directory changes in order.
 */
export async function syncFile(path: string): Promise<void> {
  if (IS_WINDOWS && (await stat(path)).isDirectory()) return;
  const file = await retryForDescriptor(() => open(path, IS_WINDOWS ? 'r+' : 'r'));
  try {
    await syncDescriptor(file.fd);
  } finally {
    await file.close();
  }
}

/**
 * Returns the mode bits that give access to the group and to others. Returns 0 on Windows, which
 * does not report real permissions.
 */
export function modeOfOthers({ mode }: { readonly mode: number }): number {
  return IS_WINDOWS ? 0 : mode & 0o077;
}

const RENAME_ATTEMPTS = 100;
const RENAME_RETRY_MS = 20;

/**
 * Renames a file, with retries on Windows. Windows refuses a rename while the file is open, and
 * virus scanners briefly open each new file.
 */
export async function renameFile(from: string, to: string): Promise<void> {
  for (let attempt = 1; ; attempt++) {
    try {
      return await rename(from, to);
    } catch (thrown) {
      const { code = '' } = thrown as NodeJS.ErrnoException;
      const mayBeOpen = IS_WINDOWS && ['EPERM', 'EACCES', 'EBUSY'].includes(code);
      if (!mayBeOpen || attempt === RENAME_ATTEMPTS) throw thrown;
    }
    await sleep(RENAME_RETRY_MS);
  }
}

/** Suffix of a file that is not complete. */
export const PARTIAL = '.part';
/** The ending of a temporary file. Only those of `replaceFile` have the part in parentheses. */
export const PARTIAL_ENDING = /(\.raftkv-[0-9a-f]{8})?\.part$/;
/** A partial file counts as abandoned if it has not been modified for this long. */
export const ABANDONED_MS = 3_600_000;

type FileWriter = (file: FileHandle, partialPath: string) => Promise<unknown>;

/**
 * Replaces the file at `path` atomically and durably. The `write` callback fills a temporary file
 * in the same directory. The new file is readable only by its owner. If anything fails, the
 * temporary file is removed. If several writers overlap, the last one to finish wins.
 */
export async function replaceFile(path: string, write: FileWriter): Promise<void> {
  // Ignore a failure, because the abandoned files may belong to another user.
  await removeAbandoned(dirname(path)).catch(() => undefined);
  await replaceLockedFile(
    path,
    write,
    `${path}.raftkv-${randomBytes(4).toString('hex')}${PARTIAL}`,
  );
}

/** Removes the temporary files that `replaceFile` has left in processes that were killed. */
async function removeAbandoned(directory: string): Promise<void> {
  for (const name of await readdir(directory)) {
    if (!PARTIAL_ENDING.exec(name)?.[1]) continue;
    const path = join(directory, name);
    if (Date.now() - (await stat(path)).mtimeMs > ABANDONED_MS) await rm(path);
  }
}

/**
 * Like `replaceFile`, for a file that has only one writer at a time, such as a file in a locked
 * data directory. Each write uses the same temporary name.
 */
export async function replaceLockedFile(
  path: string,
  write: FileWriter,
  partialPath = path + PARTIAL,
): Promise<void> {
  const file = await retryForDescriptor(() => open(partialPath, 'w', 0o600));
  try {
    try {
      await write(file, partialPath);
      await syncDescriptor(file.fd);
    } finally {
      await file.close();
    }
    await renameFile(partialPath, path);
  } catch (thrown) {
    // Ignore a failure of the cleanup, because the first error is the one to report.
    await rm(partialPath, { force: true }).catch(() => undefined);
    throw thrown;
  }
  await syncFile(dirname(path));
}

/**
 * Creates `path` and its parents, accessible only to the owner, and makes their directory entries
 * durable. Otherwise a power failure could lose the directory along with everything that was synced
 * in it. Existing directories are not changed.
 */
export function makeDirectory(path: string): void {
  const missing = missingDirectories(resolve(path));
  mkdirSync(path, { recursive: true, mode: 0o700 });
  if (IS_WINDOWS) return; // see syncFile
  for (const made of missing) {
    const above = openSync(dirname(made), 'r');
    try {
      fsyncSync(above);
    } finally {
      closeSync(above);
    }
  }
}

/** Checks `path` and each of its parent directories, and returns those that do not exist. */
export function missingDirectories(path: string): string[] {
  return withParents(path).filter((directory) => !existsSync(directory));
}

/**
 * Returns `path` and all its parent directories. The root is included, because even a root can be
 * missing, such as a drive on Windows.
 */
export function withParents(path: string): string[] {
  const parent = dirname(path);
  return parent === path ? [path] : [path, ...withParents(parent)];
}

/** Describes why a file is unusable. The text is meant to be appended to the name of the file. */
export function describeFileError(failure: NodeJS.ErrnoException): string {
  switch (failure.code) {
    case 'ENOENT':
      return 'does not exist';
    case 'EACCES':
    case 'EPERM':
      return 'is not accessible to this user; change its owner or mode';
    case 'EISDIR':
      return 'is a directory; name a file';
    default:
      return `cannot be used: ${failure.message}`;
  }
}

/**
 * Reads a file that ships with the package, such as a file of the web console. `path` is relative
 * to the root of the package. In every build, that root is two directories above this module, which
 * is either in src/lib or bundled into dist/program.
 */
export function readPackageFile(path: string): Buffer {
  // Avoid `new URL`, because webpack would try to bundle every file that the path could name.
  return readFileSync(join(fileURLToPath(import.meta.url), '../../..', path));
}

/** Whether an error, or its cause, is a failure of the machine that may be over after a restart. */
export function isPassingError(thrown: unknown): boolean {
  if (!(thrown instanceof Error)) return false;
  const { code = '', cause } = thrown as NodeJS.ErrnoException;
  return ['EIO', 'EMFILE', 'ENFILE', 'ENOMEM'].includes(code) || isPassingError(cause);
}
