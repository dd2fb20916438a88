import { closeSync, existsSync, fsyncSync, mkdirSync, openSync, readFileSync } from 'node:fs';
import { type FileHandle, open, rename, rm, stat } from 'node:fs/promises';
import { dirname, join, resolve } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { fileURLToPath } from 'node:url';

export const IS_WINDOWS = process.platform === 'win32';

/**
 * Makes the content of a file durable. For a directory: its new, renamed and removed names.
 *
 * Windows syncs only what is open for writing, and documents no sync of a directory. NTFS records
 * changes of names in its journal, in order.
 */
export async function syncFile(path: string): Promise<void> {
  if (IS_WINDOWS && (await stat(path)).isDirectory()) return;
  const file = await open(path, IS_WINDOWS ? 'r+' : 'r');
  try {
    await file.sync();
  } finally {
    await file.close();
  }
}

/** The bits of a mode that give access to the group and to others. Windows reports false ones. */
export function modeOfOthers({ mode }: { readonly mode: number }): number {
  return IS_WINDOWS ? 0 : mode & 0o077;
}

const RENAME_ATTEMPTS = 100;
const RENAME_PAUSE_MS = 20;

/** Windows refuses a rename while a file is open, and virus scanners open each new one briefly. */
export async function renameFile(from: string, to: string): Promise<void> {
  for (let attempt = 1; ; attempt++) {
    try {
      return await rename(from, to);
    } catch (thrown) {
      const { code = '' } = thrown as NodeJS.ErrnoException;
      const mayBeOpen = IS_WINDOWS && ['EPERM', 'EACCES', 'EBUSY'].includes(code);
      if (!mayBeOpen || attempt === RENAME_ATTEMPTS) throw thrown;
    }
    await sleep(RENAME_PAUSE_MS);
  }
}

/** Suffix of a file that is not complete. */
export const PARTIAL = '.part';

/**
 * Replaces the file at `path` atomically and durably. `write` fills a temporary file beside it,
 * which only the owner can read. If it fails, the temporary file is removed.
 */
export async function replaceFile(
  path: string,
  write: (file: FileHandle, partialPath: string) => Promise<unknown>,
): Promise<void> {
  const partialPath = path + PARTIAL;
  const file = await open(partialPath, 'w', 0o600);
  try {
    try {
      await write(file, partialPath);
      await file.sync();
    } finally {
      await file.close();
    }
    await renameFile(partialPath, path);
  } catch (thrown) {
    // The first error says what is wrong.
    await rm(partialPath, { force: true }).catch(() => undefined);
    throw thrown;
  }
  await syncFile(dirname(path));
}

/**
 * Creates `path` and the directories above it, for the owner only, and makes their names durable: a
 * power cut would otherwise take the directory away with all that was synced in it. Leaves what
 * exists as it is.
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

/** `path` and the directories above it, as far as they do not exist. */
export function missingDirectories(path: string): string[] {
  return withParents(path).filter((directory) => !existsSync(directory));
}

/** `path` and the directories above it. The root may not exist, as a drive on Windows. */
export function withParents(path: string): string[] {
  const parent = dirname(path);
  return parent === path ? [path] : [path, ...withParents(parent)];
}

/** Describes why a file is unusable. The text follows the name of the file. */
export function describeFileError(failure: NodeJS.ErrnoException): string {
  switch (failure.code) {
    case 'ENOENT':
      return 'does not exist';
    case 'EACCES':
    case 'EPERM':
      return 'may not be used by this user; change its owner or mode';
    case 'EISDIR':
      return 'is a directory; name a file';
    default:
      return `cannot be used: ${failure.message}`;
  }
}

/**
 * Reads a file of the package, such as one of the console. This module is two directories below the
 * root of the package in all builds: in src/lib, and inside dist/program.
 */
export function readPackageFile(path: string): Buffer {
  // Not with `new URL`: webpack would try to bundle every file that the path can name.
  return readFileSync(join(fileURLToPath(import.meta.url), '../../..', path));
}
