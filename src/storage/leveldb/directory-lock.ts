import { readdir, realpath, rm } from 'node:fs/promises';
import { join } from 'node:path';
import { Level } from 'level';
import { DirectoryLockedError } from '../errors.js';
import { storageFailure } from './level-database.js';

/** The name of the subdirectory that serves as the lock. It still exists after unlocking. */
export const LOCK_NAME = 'lock';

/**
 * Locks an existing directory until the returned function is called or the thread ends. Node.js
 * cannot lock files, but LevelDB locks each database that it opens, so this function opens empty
 * databases as locks. The locks of the real databases are not enough, because a member changes the
 * files of those databases before it opens them.
 *
 * If a process tries to lock a database that it has already locked, LevelDB refuses, but it also
 * releases the operating system's lock that the process held. Two databases are therefore needed.
 * The first is shared by all threads of a process and keeps other processes out. The second keeps
 * out the other threads of the same process.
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
      // A power failure can leave the database incomplete, so remove its files and try again. Keep
      // the file LOCK, because another process may have locked it by now. Also keep subdirectories,
      // which belong to other locks.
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
