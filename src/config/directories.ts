import { accessSync, chmodSync, constants, statSync } from 'node:fs';
import { makeDirectory, modeOfOthers } from '../lib/files.js';
import { ConfigError } from './errors.js';

/** `--data-dir` and `--wal-dir`. */
export interface Directories {
  readonly dataDir: string;
  readonly walDir: string | null;
}

export function directoriesOf({ dataDir, walDir }: Directories): string[] {
  return walDir === null ? [dataDir] : [dataDir, walDir];
}

/** Creates the data directory if necessary, and checks that it is writable. @throws ConfigError */
export function prepareDataDir(path: string, option = '--data-dir'): void {
  try {
    makeDirectory(path);
    accessSync(path, constants.R_OK | constants.W_OK | constants.X_OK);
  } catch (thrown) {
    throw new ConfigError(`${option} ${path} ${reasonOf(thrown as NodeJS.ErrnoException, path)}`);
  }
}

function reasonOf(failure: NodeJS.ErrnoException, path: string): string {
  if (failure.code === 'EEXIST' && !statSync(path).isDirectory()) {
    return 'is a file; use a directory, or remove the file';
  }
  if (failure.code === 'ENOTDIR') return 'a parent is a file; use another directory';
  if (failure.code === 'EACCES' || failure.code === 'EPERM') {
    return 'is not writable for this user; change its owner';
  }
  if (failure.code === 'EROFS') return 'is on a read-only file system; use another directory';
  return `cannot be used: ${failure.message}`;
}

/** Whether other users can access the directory. It contains keys, values and password hashes. */
export function isExposed(path: string): boolean {
  return modeOfOthers(statSync(path)) !== 0;
}

/**
 * Sets the mode to 0700, unless the directory is another user's mount point. The member warns about
 * that case when it starts.
 */
export function restrictToOwner(path: string): void {
  try {
    chmodSync(path, 0o700);
  } catch (thrown) {
    if ((thrown as NodeJS.ErrnoException).code !== 'EPERM') throw thrown;
  }
}
