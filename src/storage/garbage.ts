import type { Logger } from '../lib/logger.js';
import { StorageError } from '../raft/errors.js';
import { DATABASES, KV_DATABASES, kvDatabase, RAFT_DATABASES } from './disk.js';
import { LevelDisk, openDataDirectory } from './leveldb/level-disk.js';
import { removeLinkedCopy } from './leveldb/linked-copy.js';
import { removeObsoleteFiles } from './leveldb/manifest.js';
import { RaftStoreOnDisk } from './raft-store.js';

/**
 * Removes files that an earlier process left behind in a data directory: obsolete files of LevelDB,
 * a snapshot that was not installed, and the unused log database. Opening the databases would
 * remove these files too, but a database cannot be opened on a full disk. Resolves to false if some
 * files could not be removed because the disk is too full.
 *
 * @throws DirectoryLockedError, DamageError
 */
export async function removeGarbage(
  path: string,
  logDir: string | null,
  logger: Logger,
): Promise<boolean> {
  const disk = new LevelDisk(path, logDir ?? path);
  const lock = () => openDataDirectory(path, { logDir }).catch(nullIfFull);
  let directory = await lock();
  if (directory === null) {
    // Taking the lock needs a few free disk blocks. Free some by removing LevelDB's diagnostic log
    // files.
    for (const name of DATABASES) await disk.removeMessages(name);
    directory = await lock();
  }
  if (directory === null) return false;
  try {
    for (const name of KV_DATABASES) await removeLinkedCopy(disk.describeLocation(name));
    for (const name of DATABASES) await removeObsoleteFiles(disk.describeLocation(name));
    const hasTwoKeySpaces = await allExist(disk, KV_DATABASES);
    if (!hasTwoKeySpaces && !(await allExist(disk, RAFT_DATABASES))) return true;
    // Open the Raft log, for two reasons. First, opening it removes whichever of the two log
    // databases is not in use. Second, only the log records which of the two key space databases is
    // in use.
    const store = await RaftStoreOnDisk.open(disk, logger).catch(nullIfFull);
    if (store === null) return false;
    await store.close();
    if (hasTwoKeySpaces) await disk.remove(kvDatabase(store.generation + 1));
    return true;
  } finally {
    await directory.close();
  }
}

async function allExist(disk: LevelDisk, names: readonly string[]): Promise<boolean> {
  for (const name of names) if (!(await disk.exists(name))) return false;
  return true;
}

function nullIfFull(thrown: unknown): null {
  if (thrown instanceof StorageError && thrown.isFull) return null;
  throw thrown;
}
