import { accessSync, chmodSync, constants, existsSync, statSync } from 'node:fs';
import { readFile } from 'node:fs/promises';
import { join } from 'node:path';
import { ConfigError } from '../config/errors.js';
import { type Bootstrap, requireBootstrap, type ServerConfig } from '../config/server-config.js';
import { RaftkvError } from '../lib/errors.js';
import { makeDirectory } from '../lib/files.js';
import { RAFT_DATABASES } from '../storage/disk.js';
import { LogElsewhereError } from '../storage/errors.js';
import { errorCode, exists, nullIfMissing } from '../storage/files.js';
import { type MemberMarker, readMemberMarker } from '../storage/member-store.js';

/** Null when no member has started in the directory, or the directory cannot be read. */
async function storedIdentity(path: string): Promise<MemberMarker | null> {
  try {
    const marker = await readMemberMarker({
      path,
      readFile: (name) => readFile(join(path, name)).catch(nullIfMissing),
    });
    return marker?.created ? marker : null;
  } catch (thrown) {
    // The caller opens the directory next, and reports the error.
    if (thrown instanceof RaftkvError) throw thrown;
    return null;
  }
}

/** Whether a member has already started in the directory. @throws NewerFormatError, DamageError */
export async function hasData(path: string): Promise<boolean> {
  return (await storedIdentity(path)) !== null;
}

/**
 * The ids with which a member will start: from its data directory or, without data, from the
 * configuration. Null for a replica without data: it gets its ids when it joins.
 * @throws ConfigError, NewerFormatError, DamageError
 */
export async function identityAtStart(
  config: ServerConfig,
): Promise<MemberMarker | Bootstrap | null> {
  const stored = await storedIdentity(config.dataDir);
  if (stored) return stored;
  // A new cluster in this directory would look to clients as if all keys had been deleted.
  if (existsSync(join(config.dataDir, 'member', 'snap', 'db'))) {
    throw new ConfigError(
      `data directory ${config.dataDir} contains data of etcd; ` +
        'restore a backup to an empty directory with ' +
        '`raftkv snapshot restore`, see docs/how-to/move-from-etcd.md',
    );
  }
  return config.selfManagement === null ? requireBootstrap(config) : null;
}

/**
 * Checks that a data directory with data finds a log in `walDir`.
 *
 * @throws LogElsewhereError, DamageError
 */
export async function requireLogDirectory(dataDir: string, walDir: string | null): Promise<void> {
  if (!(await hasData(dataDir))) return;
  const paths = RAFT_DATABASES.map((name) => join(walDir ?? dataDir, name));
  for (const path of paths) if (await exists(path)) return;
  throw new LogElsewhereError(dataDir, `${paths[0]} does not exist`);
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

/** Whether other users can access the directory. It contains keys, values and password hashes. */
export function isExposed(path: string): boolean {
  return (statSync(path).mode & 0o077) !== 0;
}

/** Sets the mode 0700, except for a mount point of another user. A start warns about that. */
export function restrictToOwner(path: string): void {
  try {
    chmodSync(path, 0o700);
  } catch (thrown) {
    if (errorCode(thrown) !== 'EPERM') throw thrown;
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

/** @throws DirectoryLockedError when a member is running in the directory */
export async function requireUnused(dataDir: string): Promise<void> {
  const { lockDirectory } = await import('../storage/leveldb/directory-lock.js');
  const unlock = await lockDirectory(dataDir);
  await unlock();
}
