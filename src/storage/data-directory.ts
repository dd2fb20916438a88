import { readFile, rm, stat, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { asError, RaftkvError } from '../lib/errors.js';
import { StorageError } from '../raft/errors.js';
import { RAFT_DATABASES } from './disk.js';
import { LogElsewhereError } from './errors.js';
import { errorCode, exists, nullIfMissing } from './files.js';
import { type MemberMarker, readMemberMarker } from './member-store.js';

/** The folder of a data directory in which etcd keeps all its files. */
export const ETCD_FOLDER = 'member';
/** The folder of etcd's former v2 proxy. etcd 3.4 to 3.7 do not start if it is a plain file. */
export const ETCD_PROXY = 'proxy';

/**
 * Makes etcd refuse the directory. Otherwise etcd would ignore our files and serve an empty store,
 * as when kubeadm runs without its patches.
 */
export async function keepEtcdOut(dataDir: string): Promise<void> {
  // A file with this name would let scripts that copy etcd's folder succeed without any data.
  const folder = join(dataDir, ETCD_FOLDER);
  if ((await stat(folder).catch(nullIfMissing))?.isFile()) await rm(folder);
  const path = join(dataDir, ETCD_PROXY);
  if (await exists(path)) return;
  const text = 'This directory belongs to raftkv. This file keeps etcd from starting in it.\n';
  await writeFile(path, text, { mode: 0o600 });
}

/**
 * Returns the identity stored in the directory, or null if no member has started there.
 * @throws StorageError if the directory cannot be read
 */
export async function storedIdentity(path: string): Promise<MemberMarker | null> {
  try {
    const marker = await readMemberMarker({
      path,
      readFile: (name) => readFile(join(path, name)).catch(nullIfMissing),
    });
    return marker?.created ? marker : null;
  } catch (thrown) {
    if (thrown instanceof RaftkvError) throw thrown;
    if (errorCode(thrown) === 'ENOTDIR') return null;
    const text = `cannot read data directory ${path}: ${asError(thrown).message}`;
    throw new StorageError(`${text}; check the disk and the owner of the directory`, {
      cause: thrown,
    });
  }
}

/**
 * Whether a member has already started in the directory.
 * @throws the same errors as storedIdentity
 */
export async function hasData(path: string): Promise<boolean> {
  return (await storedIdentity(path)) !== null;
}

/**
 * If the data directory has data, checks that the Raft log exists too. The log is expected in
 * `walDir`, or in the data directory if `walDir` is null.
 *
 * @throws LogElsewhereError, DamageError
 */
export async function requireLogDirectory(dataDir: string, walDir: string | null): Promise<void> {
  if (!(await hasData(dataDir))) return;
  const paths = RAFT_DATABASES.map((name) => join(walDir ?? dataDir, name));
  for (const path of paths) if (await exists(path)) return;
  throw new LogElsewhereError(dataDir, `${paths[0]} does not exist`);
}

/** @throws DirectoryLockedError when a member is running in the directory */
export async function requireUnused(dataDir: string): Promise<void> {
  const { lockDirectory } = await import('./leveldb/directory-lock.js');
  const unlock = await lockDirectory(dataDir);
  await unlock();
}

/** Converts Node's error for a failed file operation to a StorageError, and returns any other. */
export function explainFileError(thrown: unknown): Error {
  const error: NodeJS.ErrnoException = asError(thrown);
  const { syscall, path, message } = error;
  if (syscall === undefined) return error;
  // The errors of calls on an open file have no path.
  if (path === undefined && !/^(read|write|fsync|fstat|close)$/.test(syscall)) return error;
  const remedy = 'check the disk, the owner of the files and the limit of open files, then restart';
  return new StorageError(`a file operation failed: ${message}; ${remedy}`, { cause: error });
}
