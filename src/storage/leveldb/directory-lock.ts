import { readdir, realpath, rm } from 'node:fs/promises';
import { join } from 'node:path';
import { Level } from 'level';
import { DirectoryLockedError } from '../errors.js';
import { storageFailure } from './level-database.js';

/** The name of the lock in its directory. It stays there. */
export const LOCK_NAME = 'lock';

/**
 * Locks an existing directory, until the returned function is called or the thread ends. Node.js
 * cannot lock files, so this opens empty LevelDBs. The locks of the other databases come too late:
 * files are changed before they are opened.
 *
 * When LevelDB refuses a second attempt of a process, it releases the lock that the operating
 * system holds for the first. So there are two databases: the threads of a process share the one
 * that keeps other processes out, and the other one keeps threads apart.
 *
 * @throws DirectoryLockedError
 */
export async function lockDirectory(directory: string): Promise<() => Promise<void>> {
  const path = join(await realpath(directory), LOCK_NAME);
  const ofProcess = await openLock(directory, path, { multithreading: true });
  const ofThread = await openLock(directory, join(path, 'thread'), {}).catch(
    async (thrown: unknown) => {
      await ofProcess.close();
      if (!(thrown instanceof DirectoryLockedError)) throw thrown;
      throw new DirectoryLockedError(directory, 'another member in this process');
    },
  );
  return async () => {
    await ofThread.close();
    await ofProcess.close();
  };
}

async function openLock(
  directory: string,
  path: string,
  options: { readonly multithreading?: boolean },
): Promise<Level> {
  const level = new Level(path, options);
  try {
    await level.open().catch(async (thrown: unknown) => {
      if (storageFailure(directory, 'opened', thrown) instanceof DirectoryLockedError) throw thrown;
      // The database is incomplete after a power failure. LOCK remains, because another process may
      // have locked it by now, and so do the directories of other locks.
      for (const entry of await readdir(path, { withFileTypes: true })) {
        if (entry.isFile() && entry.name !== 'LOCK') await rm(join(path, entry.name));
      }
      await level.open();
    });
    return level;
  } catch (thrown) {
    throw storageFailure(directory, 'opened', thrown);
  }
}
