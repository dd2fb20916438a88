import { existsSync } from 'node:fs';
import { join } from 'node:path';
import { ConfigError } from '../config/errors.js';
import { type Bootstrap, requireBootstrap, type ServerConfig } from '../config/server-config.js';
import { renameFile, syncFile } from '../lib/files.js';
import { formatId } from '../lib/ids.js';
import { StorageError } from '../raft/errors.js';
import { storedIdentity } from '../storage/data-directory.js';
import { DamageError } from '../storage/errors.js';
import type { MemberMarker } from '../storage/member-store.js';
import { SET_ASIDE } from '../storage/set-aside.js';

/**
 * The ids with which a member will start: from its data directory or, without data, from the
 * configuration. Null for a replica without data: it gets its ids when it joins.
 * @throws ConfigError, NewerFormatError, DamageError
 */
export async function identityAtStart(
  config: ServerConfig,
): Promise<MemberMarker | Bootstrap | null> {
  const stored = await storedIdentity(config.dataDir);
  if (stored) return stored;
  // A new cluster in this directory would look to clients as if all keys had been deleted.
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
 * Reports errors before anything is created. A replica handles damage itself, when it starts.
 * @throws the errors of identityAtStart
 */
export async function checkBeforeStart(config: ServerConfig): Promise<void> {
  await identityAtStart(config).catch((thrown: unknown) => {
    // The check of the directory has a better message for wrong permissions, or the start fails.
    if (thrown instanceof StorageError) return;
    if (config.selfManagement === null || !(thrown instanceof DamageError)) throw thrown;
  });
}

/** The prefix of folders that only an operator deletes. */
export const OTHER_CLUSTER = `${SET_ASIDE}-`;

/**
 * Call it before the data that were set aside are replaced or deleted. Those of another cluster
 * than the present one may be its only copy, so they get a name of their own.
 */
export async function keepOtherCluster({ dataDir, walDir }: ServerConfig): Promise<void> {
  const aside = await storedIdentity(join(dataDir, SET_ASIDE)).catch((thrown: unknown) => {
    if (!(thrown instanceof DamageError)) throw thrown;
  });
  const present = await storedIdentity(dataDir).catch(() => null);
  if (!aside || aside.clusterId === present?.clusterId) return;
  const name = `${OTHER_CLUSTER}${formatId(aside.clusterId)}-${Date.now()}`;
  // The data directory goes last, because it shows that something is left to do.
  for (const directory of [walDir ?? dataDir, dataDir]) {
    if (!existsSync(join(directory, SET_ASIDE))) continue;
    await renameFile(join(directory, SET_ASIDE), join(directory, name));
    await syncFile(directory);
  }
}
