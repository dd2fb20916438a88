import { randomBytes } from 'node:crypto';
import { ConfigError } from '../config/errors.js';
import type { ServerConfig } from '../config/server-config.js';
import { formatPaddedId } from '../lib/ids.js';
import type { Logger } from '../lib/logger.js';
import { forceNewCluster } from '../member/membership/force-new-cluster.js';
import type { Disk } from '../storage/disk.js';
import { readMemberMarker, writeMemberMarker } from '../storage/member-store.js';

/**
 * Executes `--force-new-cluster` once. A later start without the flag resets this, so that the flag
 * can be used again.
 * @throws ConfigError, and the errors of forceNewCluster
 */
export async function applyForceNewCluster(
  config: ServerConfig,
  disk: Disk,
  logger: Logger,
): Promise<void> {
  const marker = await readMemberMarker(disk);
  if (config.forceNewCluster) {
    const newClusterId = randomBytes(8).readBigUInt64BE();
    const bootId = randomBytes(6).readUIntBE(0, 6);
    const { kind, clusterId, formerClusterId, left } = await forceNewCluster(disk, {
      newClusterId,
      bootId,
      logger,
    });
    const ids = {
      clusterId: formatPaddedId(clusterId),
      formerClusterId: formatPaddedId(formerClusterId),
    };
    if (kind === 'already') {
      logger.warn(
        ids,
        '--force-new-cluster was already executed at an earlier start and has no effect; remove it',
      );
    } else {
      const fields = { ...ids, left: left.map(formatPaddedId) };
      const next = config.selfManagement ? 'start the others without data' : 'add members';
      logger.warn(
        fields,
        `created a new cluster with this member only; remove --force-new-cluster and ${next}`,
      );
    }
    return;
  }
  if (marker?.forced?.stage === 'begun') {
    throw new ConfigError(
      `--force-new-cluster was interrupted in ${config.dataDir}; start again with the flag, ` +
        'or restore a backup',
    );
  }
  if (marker?.forced?.stage === 'done') {
    await writeMemberMarker(disk, { ...marker, forced: { ...marker.forced, stage: 'over' } });
  }
}
