import { existsSync } from 'node:fs';
import { join } from 'node:path';
import { ConfigError } from '../config/errors.js';
import { type Bootstrap, requireBootstrap, type ServerConfig } from '../config/server-config.js';
import { renameFile, replaceLockedFile, syncFile } from '../lib/files.js';
import type { Logger } from '../lib/logger.js';
import type { DataFolders } from '../lifecycle/set-aside.js';
import { StorageError } from '../raft/errors.js';
import { ETCD_FOLDER, storedIdentity } from '../storage/data-directory.js';
import { DamageError } from '../storage/errors.js';
import { exists, SET_ASIDE } from '../storage/files.js';
import { MEMBER_FILE, type MemberMarker } from '../storage/member-store.js';
import { setAside } from '../storage/set-aside.js';

/**
 * Returns the ids with which a member will start. The ids come from the data directory, or from the
 * configuration if the member has no data. Returns null for a process that gets its ids when it
 * joins a cluster.
 * @throws ConfigError, NewerFormatError, DamageError
 */
export async function identityAtStart(
  config: ServerConfig,
): Promise<MemberMarker | Bootstrap | null> {
  const { dataDir } = config;
  // Refuse a directory that contains etcd's data. If the member ignored them, clients would think
  // that keys had been deleted, or an operator that a backup had been restored.
  const etcdFolder = join(dataDir, ETCD_FOLDER);
  if (existsSync(join(etcdFolder, 'snap', 'db'))) {
    const problem = existsSync(join(dataDir, MEMBER_FILE))
      ? `data of both raftkv and etcd; move ${etcdFolder} to an empty directory. ` +
        "raftkv then starts with its own data. To use etcd's instead, start etcd there, and"
      : "etcd's data;";
    throw new ConfigError(
      `data directory ${dataDir} contains ${problem} restore a backup to an empty directory with ` +
        '`raftkv snapshot restore`; see docs/how-to/move-from-etcd.md',
    );
  }
  const stored = await storedIdentity(dataDir);
  if (stored) return stored;
  if (config.selfManagement !== null) return null;
  const bootstrap = requireBootstrap(config);
  return config.initialClusterState === 'new' ? bootstrap : null;
}

/**
 * Checks the data directory before anything is created. For a replica, damaged data does not fail
 * this check, because a replica handles the damage itself when it starts.
 * @throws the errors of identityAtStart
 */
export async function checkBeforeStart(config: ServerConfig): Promise<void> {
  await identityAtStart(config).catch((thrown: unknown) => {
    // Ignore storage errors here. Wrong permissions are reported with a better message by a later
    // check of the directory, and other storage errors make the start fail later anyway.
    if (thrown instanceof StorageError) return;
    if (config.selfManagement === null || !(thrown instanceof DamageError)) throw thrown;
  });
}

/** The name prefix of archived data folders. Only an operator deletes such a folder. */
export const ARCHIVE_PREFIX = `${SET_ASIDE}-`;

export function dataFolders(config: ServerConfig, logger: Logger): DataFolders {
  const { dataDir, walDir } = config;
  const aside = join(dataDir, SET_ASIDE);
  return {
    readMarker: (folder) =>
      storedIdentity(folder === 'current' ? dataDir : aside).catch(() => null),
    exists: (name) => exists(join(dataDir, name)),
    writeFile: (name, content) =>
      replaceLockedFile(join(dataDir, name), (file) => file.writeFile(content)),
    async moveAside() {
      await setAside(config, true);
      logger.warn({ path: aside }, 'moved the data aside');
    },
    discard: () => setAside(config, false),
    async archive(suffix) {
      // The log directory and the data directory can each have a `set-aside` folder. Rename the one
      // in the data directory last. If a crash interrupts this loop, that folder still exists and
      // shows that the archiving is not finished.
      for (const directory of [walDir ?? dataDir, dataDir]) {
        if (!existsSync(join(directory, SET_ASIDE))) continue;
        await renameFile(join(directory, SET_ASIDE), join(directory, ARCHIVE_PREFIX + suffix));
        await syncFile(directory);
      }
    },
  };
}
