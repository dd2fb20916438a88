import { constants } from 'node:fs';
import { access, cp, mkdtemp, rm } from 'node:fs/promises';
import { join } from 'node:path';
import { ConfigError } from '../config/errors.js';
import { asError } from '../lib/errors.js';
import { PARTIAL, replaceFile } from '../lib/files.js';
import { verifyBackup } from '../member/backups/etcd-backup.js';
import { backUpStopped, type SavedDirectory } from '../member/backups/stopped-backup.js';
import { type Disk, FIRST_RAFT_DATABASE, KV_DATABASES } from '../storage/disk.js';
import { DamageError, DirectoryLockedError } from '../storage/errors.js';
import { errorCode } from '../storage/files.js';
import { lockDirectory } from '../storage/leveldb/directory-lock.js';
import { LevelDisk } from '../storage/leveldb/level-disk.js';
import { LogRemains } from '../storage/log-remains.js';
import { CHECKPOINT_FILE, readCheckpoint } from '../storage/raft-store.js';
import { hasData } from './data-directory.js';

/**
 * Writes a backup of a stopped member. Works on a copy beside `backup`, because LevelDB deletes
 * what it cannot read.
 *
 * @param onProgress if it throws, nothing is saved
 * @throws ConfigError, LogElsewhereError, and DamageError for the key space
 */
export async function saveDirectory(
  dataDir: string,
  walDir: string | null,
  backup: string,
  onProgress: (savedBytes: number) => void,
): Promise<SavedDirectory> {
  if (!(await hasData(dataDir))) {
    throw new ConfigError(`--data-dir ${dataDir} is not the data directory of a member`);
  }
  const original = new LevelDisk(dataDir, walDir ?? dataDir);
  const copy = new LevelDisk(await mkdtemp(`${backup}${PARTIAL}-`), undefined, false);
  let log: LogRemains | string | undefined;
  try {
    const unlock = await lockUnlessReadOnly(dataDir);
    try {
      for (const name of KV_DATABASES) {
        if (await original.exists(name)) await copyPart(original, copy, name);
      }
      log = await copyLog(original, copy);
    } finally {
      await unlock();
    }
    return await backUpStopped(copy, log, (chunks) =>
      replaceFile(backup, async (file, partialPath) => {
        let savedBytes = 0;
        for await (const chunk of chunks) {
          await file.writeFile(chunk);
          savedBytes += chunk.length;
          onProgress(savedBytes);
        }
        await verifyBackup(partialPath);
      }),
    );
  } catch (thrown) {
    // Errors name the files that the user knows.
    if (thrown instanceof Error) thrown.message = thrown.message.replaceAll(copy.path, dataDir);
    throw thrown;
  } finally {
    if (log instanceof LogRemains) await log.close();
    await rm(copy.path, { recursive: true });
  }
}

/** Linux often mounts a damaged file system read-only. No member can run there. */
async function lockUnlessReadOnly(dataDir: string): Promise<() => Promise<void>> {
  const failure = await access(dataDir, constants.W_OK).catch((thrown: unknown) => thrown);
  if (errorCode(failure) === 'EROFS') return () => Promise.resolve();
  return lockDirectory(dataDir).catch((thrown: unknown) => {
    if (!(thrown instanceof DirectoryLockedError)) throw thrown;
    throw new ConfigError(
      `data directory ${dataDir} is in use; ` +
        'save a running member with --endpoints instead of --data-dir',
    );
  });
}

function copyPart(original: Disk, copy: Disk, name: string): Promise<void> {
  return cp(original.locationOf(name), join(copy.path, name), {
    recursive: true,
    dereference: true,
    mode: constants.COPYFILE_FICLONE,
  });
}

/** @returns the log, or why it cannot be read */
async function copyLog(original: Disk, copy: Disk): Promise<LogRemains | string> {
  try {
    const { database } = await readCheckpoint(original);
    for (const name of [database, CHECKPOINT_FILE]) await copyPart(original, copy, name);
    return await LogRemains.open(copy);
  } catch (thrown) {
    const isLost =
      thrown instanceof DamageError || ['ENOENT', 'EIO'].includes(errorCode(thrown) ?? '');
    if (!isLost) throw thrown;
    // The name of the other database begins with this one.
    return asError(thrown).message.replaceAll(
      copy.locationOf(FIRST_RAFT_DATABASE),
      original.locationOf(FIRST_RAFT_DATABASE),
    );
  }
}
