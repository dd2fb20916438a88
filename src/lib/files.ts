import { closeSync, fsyncSync, mkdirSync, openSync, readFileSync } from 'node:fs';
import { type FileHandle, open, rename, rm } from 'node:fs/promises';
import { dirname, join, resolve } from 'node:path';
import { fileURLToPath } from 'node:url';

/** Makes the content of a file durable. For a directory: its new, renamed and removed names. */
export async function syncFile(path: string): Promise<void> {
  const file = await open(path, 'r');
  try {
    await file.sync();
  } finally {
    await file.close();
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
    await rename(partialPath, path);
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
  const first = mkdirSync(path, { recursive: true, mode: 0o700 });
  if (first === undefined) return;
  for (let made = resolve(path); ; made = dirname(made)) {
    const above = openSync(dirname(made), 'r');
    try {
      fsyncSync(above);
    } finally {
      closeSync(above);
    }
    if (made === resolve(first)) return;
  }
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
 * root of the package in all builds: in src/lib, in dist/lib, and inside dist/program.
 */
export function readPackageFile(path: string): Buffer {
  // Not with `new URL`: webpack would try to bundle every file that the path can name.
  return readFileSync(join(fileURLToPath(import.meta.url), '../../..', path));
}
