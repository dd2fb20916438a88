import { readdir, rmdir } from 'node:fs/promises';
import { join, relative, resolve, sep } from 'node:path';
import { listDirectories, prepareDataDir, restrictToOwner } from '../../config/directories.js';
import { ConfigError } from '../../config/errors.js';
import {
  identifyCluster,
  type InitialMember,
  initialMemberRecords,
} from '../../config/initial-cluster.js';
import { checkWalDir } from '../../config/server-config.js';
import { FALLBACK_RAISE, raisedRevision } from '../../kv/timeline.js';
import { missingDirectories, PARTIAL } from '../../lib/files.js';
import { silentLogger } from '../../lib/logger.js';
import { ETCD_FOLDER, ETCD_PROXY, keepEtcdOut } from '../../storage/data-directory.js';
import { kvDatabase, RAFT_DATABASES } from '../../storage/disk.js';
import { removeDurably } from '../../storage/files.js';
import { LOCK_NAME } from '../../storage/leveldb/directory-lock.js';
import { LevelDisk, openDataDirectory } from '../../storage/leveldb/level-disk.js';
import { assertNoData, hasIncompleteRestore, MEMBER_FILE } from '../../storage/member-store.js';
import { CHECKPOINT_FILE } from '../../storage/raft-records.js';
import { MAX_BUMPED_REVISION } from '../format/changes.js';
import { type BackupReading, type EtcdBackup, withBackup } from '../format/reader.js';
import { restoreMember, type RestoreOptions } from './new-member.js';
import { restoredFrom } from './offers.js';

export { inspectBackup } from '../format/reader.js';

export interface Restore extends BackupReading, Pick<RestoreOptions, 'onProgress'> {
  readonly backup: string;
  readonly dataDir: string;
  /** The new member's `--wal-dir`. By default, the log is stored in `dataDir`. */
  readonly walDir?: string | null;
  /** The name of the member to create, which must be listed in `members`. */
  readonly name: string;
  readonly members: readonly InitialMember[];
  readonly clusterToken: string;
  /**
   * How much to add to the backup's revision. If this is above 0, all earlier revisions are marked
   * as compacted. With `auto`, the revision jumps as `defaultJump` decides. The default is 0.
   */
  readonly bumpRevision?: number | 'auto';
}

/**
 * A directory that contains only these names counts as empty. Such entries exist on a newly created
 * file system, or are left behind by a restore that wrote no data.
 */
const IGNORED_NAMES = ['lost+found', LOCK_NAME, MEMBER_FILE + PARTIAL];

/**
 * Creates a new member from a backup, and returns its revision. The directories must be missing,
 * empty, or left over from an incomplete restore.
 *
 * The files are written directly into the directories, because a directory may be a mount point,
 * which cannot be replaced by a rename. Until the restore is complete, a marker in the file
 * `member.meta` prevents the member from starting. After an error, everything that was written is
 * removed.
 */
export async function restoreBackup(restore: Restore): Promise<number> {
  const { dataDir, walDir = null, bumpRevision: wantedBump = 0, onProgress } = restore;
  checkWalDir(dataDir, walDir);
  const { clusterId, members } = identifyCluster(restore.members, restore.clusterToken);
  const own = members.find(({ name }) => name === restore.name);
  if (own === undefined) throw new TypeError(`${restore.name} is not in members`);
  const options = {
    memberId: own.id,
    clusterId,
    members: initialMemberRecords(members),
    restoredFrom: restoredFrom(restore.backup),
    isManual: true,
    onProgress,
  };
  const paths = listDirectories({ dataDir, walDir }).map((path) => resolve(path));
  const missing = new Set(paths.flatMap(missingDirectories));
  try {
    prepareDataDir(dataDir);
    if (walDir !== null) prepareDataDir(walDir, '--wal-dir');
    if (!(await hasIncompleteRestore(new LevelDisk(dataDir)))) {
      for (const path of paths) await requireEmpty(path, paths);
    }
    return await withBackup(restore.backup, restore, async (backup) => {
      const jump =
        wantedBump === 'auto'
          ? defaultJump(backup.revision, members.length)
          : { bumpRevision: wantedBump };
      const { bumpRevision } = jump;
      const revision = backup.revision + bumpRevision;
      if (bumpRevision > 0 && revision > MAX_BUMPED_REVISION) {
        const sum = `${bumpRevision} and the backup's revision (${backup.revision})`;
        throw new ConfigError(`--bump-revision: the sum of ${sum} is above ${MAX_BUMPED_REVISION}`);
      }
      for (const path of paths) restrictToOwner(path);
      await fillOrEmpty(dataDir, walDir, backup, { ...options, ...jump });
      return revision;
    });
  } catch (thrown) {
    // Remove the directories that this call created, innermost first. Ignore errors, because a
    // directory that is not empty by now is in use by another process and must stay.
    for (const path of [...missing].sort().reverse()) await rmdir(path).catch(() => undefined);
    throw thrown;
  }
}

/**
 * A single member derives its revision from the clock, like any other restore, so that a second
 * restore of the same backup lands above the first. Several members are restored at different
 * times, so they begin with a fixed jump, and their cluster makes the rest of it when it starts.
 */
function defaultJump(
  backupRevision: number,
  memberCount: number,
): Pick<RestoreOptions, 'bumpRevision' | 'awaitsJump'> {
  if (memberCount > 1) return { bumpRevision: FALLBACK_RAISE, awaitsJump: true };
  const revision = raisedRevision(backupRevision, Date.now(), silentLogger);
  return { bumpRevision: revision - backupRevision };
}

/** @param paths the member's data and log directories. One may be inside the other */
async function requireEmpty(path: string, paths: readonly string[]): Promise<void> {
  const inner = paths.map((other) => relative(path, other).split(sep)[0]);
  const names = (await readdir(path, { withFileTypes: true }))
    .filter((entry) => !([ETCD_FOLDER, ETCD_PROXY].includes(entry.name) && entry.isFile()))
    .map(({ name }) => name);
  const found = names.find((name) => !IGNORED_NAMES.includes(name) && !inner.includes(name));
  if (found === undefined) return;
  throw new ConfigError(
    `${path} is not empty: it contains ${found}; use an empty directory, or move the contents away`,
  );
}

/** Locks the directories and restores the backup into them. Empties them if the restore fails. */
async function fillOrEmpty(
  dataDir: string,
  walDir: string | null,
  backup: EtcdBackup,
  options: RestoreOptions,
): Promise<void> {
  const directory = await openDataDirectory(dataDir, { logDir: walDir });
  const { disk } = directory;
  try {
    // This check must stay outside the `try` block below. If it failed in there, the cleanup would
    // remove the data of another member.
    await assertNoData(disk);
    try {
      await restoreMember(disk, backup, options);
      await keepEtcdOut(dataDir);
    } catch (thrown) {
      // MEMBER_FILE marks the restore as unfinished. Remove it after the data, so that a crash
      // during the cleanup cannot leave partial data that a member would start with.
      for (const name of [kvDatabase(0), ...RAFT_DATABASES, CHECKPOINT_FILE, MEMBER_FILE]) {
        await removeDurably(disk.describeLocation(name));
      }
      for (const path of [dataDir, walDir ?? dataDir]) await removeDurably(join(path, LOCK_NAME));
      throw thrown;
    }
  } finally {
    await directory.close();
  }
}
