import { readdir, realpath, rm } from 'node:fs/promises';
import { join } from 'node:path';
import { Level } from 'level';
import { DirectoryLockedError } from './errors.js';
import { storageFailure } from './level-database.js';

/** The name of the lock in its directory. It stays there. */
export const LOCK_NAME = 'lock';

/**
 * Real paths that this process has locked. A second attempt of the same process would release the
 * lock of the operating system.
 */
const held = new Set<string>();

/**
 * Locks an existing directory, until the returned function is called or the process ends. Node.js
 * cannot lock files, so this opens an empty LevelDB. The locks of the other databases come too
 * late: files are changed before they are opened.
 *
 * @throws DirectoryLockedError
 */
export async function lockDirectory(directory: string): Promise<() => Promise<void>> {
  const path = join(await realpath(directory), LOCK_NAME);
  if (held.has(path)) throw new DirectoryLockedError(directory, 'another member in this process');
  held.add(path);
  const level = new Level(path);
  try {
    await level.open().catch(async (thrown: unknown) => {
      if (storageFailure(directory, 'opened', thrown) instanceof DirectoryLockedError) throw thrown;
      // The database is incomplete after a power failure. LOCK remains, because another process may
      // have locked it by now.
      for (const name of await readdir(path)) if (name !== 'LOCK') await rm(join(path, name));
      await level.open();
    });
  } catch (thrown) {
    held.delete(path);
    throw storageFailure(directory, 'opened', thrown);
  }
  return async () => {
    await level.close();
    held.delete(path);
  };
}
