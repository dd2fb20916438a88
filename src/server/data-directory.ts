import { existsSync } from 'node:fs';
import { join } from 'node:path';
import { ConfigError } from '../config/errors.js';
import { type Bootstrap, requireBootstrap, type ServerConfig } from '../config/server-config.js';
import { storedIdentity } from '../storage/data-directory.js';
import { DamageError } from '../storage/errors.js';
import type { MemberMarker } from '../storage/member-store.js';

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
    if (config.selfManagement === null || !(thrown instanceof DamageError)) throw thrown;
  });
}
