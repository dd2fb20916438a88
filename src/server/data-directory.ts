import { existsSync } from 'node:fs';
import { join } from 'node:path';
import { ConfigError } from '../config/errors.js';
import { type Bootstrap, requireBootstrap, type ServerConfig } from '../config/server-config.js';
import { renameFile, replaceFile, syncFile } from '../lib/files.js';
import type { Logger } from '../lib/logger.js';
import type { DataFolders } from '../lifecycle/set-aside.js';
import { StorageError } from '../raft/errors.js';
import { storedIdentity } from '../storage/data-directory.js';
import { DamageError } from '../storage/errors.js';
import type { MemberMarker } from '../storage/member-store.js';
import { SET_ASIDE, setAside } from '../storage/set-aside.js';

/**
 * Returns the ids with which a member will start. They come from its data directory, or from the
 * configuration if it has no data. Returns null for a replica without data, because it gets its ids
 * when it joins.
 * @throws ConfigError, NewerFormatError, DamageError
 */
export async function identityAtStart(
  config: ServerConfig,
): Promise<MemberMarker | Bootstrap | null> {
  const stored = await storedIdentity(config.dataDir);
  if (stored) return stored;
  // Refuse a directory with data of etcd. If a new cluster started in it, clients would think that
  // all keys had been deleted.
  if (existsSync(join(config.dataDir, 'member', 'snap', 'db'))) {
    throw new ConfigError(
      `data directory ${config.dataDir} contains data of etcd; ` +
        'restore a backup to an empty directory with ' +
        '`raftkv snapshot restore`, see docs/how-to/move-from-etcd.md',
    );
  }
  return config.selfManagement === null ? requireBootstrap(config) : null;
}

/**
 * Reports problems with the data directory before anything is created. Damaged data are not
 * reported for a replica, which handles the damage itself when it starts.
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
export const OTHER_CLUSTER = `${SET_ASIDE}-`;

export function dataFolders(config: ServerConfig, logger: Logger): DataFolders {
  const { dataDir, walDir } = config;
  const aside = join(dataDir, SET_ASIDE);
  return {
    readMarker: (folder) =>
      storedIdentity(folder === 'current' ? dataDir : aside).catch((thrown: unknown) => {
        // If the set-aside data are not damaged but only unreadable for now, fail. Reporting them
        // as missing would allow them to be replaced.
        if (folder === 'setAside' && !(thrown instanceof DamageError)) throw thrown;
        return null;
      }),
    writeFile: (name, content) =>
      replaceFile(join(dataDir, name), (file) => file.writeFile(content)),
    async moveAside() {
      await setAside(config, true);
      logger.warn({ path: aside }, 'set the data aside');
    },
    discard: () => setAside(config, false),
    async archive(suffix) {
      // Rename the `set-aside` folder of the data directory last. If a crash interrupts this loop,
      // that folder then still exists and shows that the archiving is not finished.
      for (const directory of [walDir ?? dataDir, dataDir]) {
        if (!existsSync(join(directory, SET_ASIDE))) continue;
        await renameFile(join(directory, SET_ASIDE), join(directory, OTHER_CLUSTER + suffix));
        await syncFile(directory);
      }
    },
  };
}
