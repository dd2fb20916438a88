import { readFile } from 'node:fs/promises';
import { join } from 'node:path';
import { RaftkvError } from '../lib/errors.js';
import { RAFT_DATABASES } from './disk.js';
import { LogElsewhereError } from './errors.js';
import { exists, nullIfMissing } from './files.js';
import { type MemberMarker, readMemberMarker } from './member-store.js';

/** Null when no member has started in the directory, or the directory cannot be read. */
export async function storedIdentity(path: string): Promise<MemberMarker | null> {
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

/** @throws DirectoryLockedError when a member is running in the directory */
export async function requireUnused(dataDir: string): Promise<void> {
  const { lockDirectory } = await import('./leveldb/directory-lock.js');
  const unlock = await lockDirectory(dataDir);
  await unlock();
}
