import { accessSync, chmodSync, constants, statSync } from 'node:fs';
import { isPassingError, makeDirectory, modeOfOthers } from '../lib/files.js';
import { ConfigError } from './errors.js';

/** `--data-dir` and `--wal-dir`. */
export interface Directories {
  readonly dataDir: string;
  readonly walDir: string | null;
}

export function listDirectories({ dataDir, walDir }: Directories): string[] {
  return walDir === null ? [dataDir] : [dataDir, walDir];
}

const NOT_WRITABLE = 'is not writable by this user; change its owner';

/** The explanation to show for each error code of the operating system. */
const PROBLEMS: Readonly<Record<string, string>> = {
  EEXIST: 'is a file; use a directory, or remove the file',
  ENOTDIR: 'cannot be created because part of its path is a file; use another directory',
  EACCES: NOT_WRITABLE,
  EPERM: NOT_WRITABLE,
  EROFS: 'is on a read-only file system; use another directory',
};

/**
 * Creates the data directory if necessary, and checks that it is writable.
 *
 * @throws ConfigError, or the original error if a restart can help
 */
export function prepareDataDir(path: string, option = '--data-dir'): void {
  try {
    makeDirectory(path);
    accessSync(path, constants.R_OK | constants.W_OK | constants.X_OK);
  } catch (thrown) {
    const { code = '', message } = thrown as NodeJS.ErrnoException;
    if (isPassingError(thrown)) throw thrown;
    throw new ConfigError(`${option} ${path} ${PROBLEMS[code] ?? `cannot be used: ${message}`}`);
  }
}

/**
 * Whether other users can access the directory. They should not, because a data directory contains
 * keys, values and password hashes.
 */
export function isExposed(path: string): boolean {
  return modeOfOthers(statSync(path)) !== 0;
}

/**
 * Sets the directory's mode to 0700. Ignores a permission error, which occurs for example with a
 * mount point that belongs to another user. In that case, the member warns at startup if other
 * users can access the directory.
 */
export function restrictToOwner(path: string): void {
  try {
    chmodSync(path, 0o700);
  } catch (thrown) {
    if ((thrown as NodeJS.ErrnoException).code !== 'EPERM') throw thrown;
  }
}
