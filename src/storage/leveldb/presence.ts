import { readdir, stat } from 'node:fs/promises';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import type { Level } from 'level';
import { StorageError } from '../../raft/errors.js';
import { errorCode } from '../files.js';
import { isWriteAheadLog } from './write-ahead-log.js';

type Opened = Pick<Level, 'location' | 'status'>;

/** Not every file system replaces a file or a link atomically, so a loss must be seen twice. */
const SECOND_LOOK_MS = 100;

interface OpenDatabase {
  readonly level: Opened;
  readonly lockId: string;
  readonly isLog: boolean;
}

/**
 * Checks that the paths of the open databases still lead to them. LevelDB keeps writing to its open
 * files after they were deleted or moved, but the next start would not find those writes.
 *
 * A database is recognized by the inode of its file LOCK. LevelDB keeps that file open, so no other
 * file can get its number. Opening the file here would release the lock.
 */
export class Presence {
  readonly #databases = new Map<string, OpenDatabase>();

  async add(level: Opened, isLog: boolean): Promise<void> {
    this.#databases.set(level.location, { level, isLog, lockId: await lockIdOf(level) });
  }

  /** See `Disk.requirePresent`. */
  async require(files: readonly string[]): Promise<void> {
    if ((await this.#findLost(files)) === null) return;
    await sleep(SECOND_LOOK_MS);
    const path = await this.#findLost(files);
    if (path !== null) throw lostError(path);
  }

  async #findLost(files: readonly string[]): Promise<string | null> {
    for (const [location, database] of this.#databases) {
      // The member itself may close and remove the database at any time, even during the check.
      const isOpen = () => database.level.status === 'open';
      if (isOpen() && (await isLost(database).catch(isMissing)) && isOpen()) return location;
    }
    for (const path of files) if (await stat(path).then(() => false, isMissing)) return path;
    return null;
  }
}

async function isLost({ level, lockId, isLog }: OpenDatabase): Promise<boolean> {
  if ((await lockIdOf(level)) !== lockId) return true;
  return isLog && !(await readdir(level.location)).some(isWriteAheadLog);
}

async function lockIdOf({ location }: Opened): Promise<string> {
  const { dev, ino } = await stat(join(location, 'LOCK'), { bigint: true });
  return `${dev}:${ino}`;
}

/** Whether an error shows that a path leads nowhere. Other errors may be transient. */
export function isMissing(thrown: unknown): boolean {
  return ['ENOENT', 'ENOTDIR'].includes(errorCode(thrown) ?? '');
}

export function lostError(path: string): StorageError {
  return new StorageError(
    `${path} or a file in it was deleted, moved or replaced while the member was running, so ` +
      'its next start would not find its writes. Put the files back and restart the member; ' +
      'if they are gone, replace the member or restore a backup',
  );
}
