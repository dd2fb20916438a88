import { setTimeout as sleep } from 'node:timers/promises';
import type { ClusterMember } from '../backup/restore/new-member.js';
import type { Restorer } from '../backup/restore/offers.js';
import { removeDownload, RestoreSource } from '../backup/restore/source.js';
import { ConfigError } from '../config/errors.js';
import {
  initialClusterText,
  type InitialMember,
  initialMemberRecords,
  memberIdOf,
} from '../config/initial-cluster.js';
import { requireBootstrap, type ServerConfig } from '../config/server-config.js';
import { hasSameUrls, urlsOf } from '../config/urls.js';
import { formatPaddedId } from '../lib/ids.js';
import type { Logger } from '../lib/logger.js';
import type { Member } from '../member/member.js';
import type { NewIdentity } from '../bootstrap/joining-member.js';
import type { Disk } from '../storage/disk.js';
import { OtherMemberError } from '../storage/errors.js';
import { assertNoData, readMemberMarker } from '../storage/member-store.js';
import type { PeerSecurity } from '../transport/dial.js';
import { findOtherCluster, joinCluster, requireNewCluster } from './join-cluster.js';
import { awaitBootstrap, type BootstrapParts } from './restore-cluster.js';

/** The identity with which a member starts. */
export interface OwnIdentity extends NewIdentity {
  /** The member has started before, and ignores the bootstrap options. */
  readonly hasData: boolean;
}

export interface IdentityParts extends Omit<BootstrapParts, 'restorer'> {
  readonly disk: Disk;
  /** In a self-managed cluster: joins or bootstraps it. */
  readonly join: ((restorer: Restorer | null) => Promise<NewIdentity>) | undefined;
}

/**
 * Reads the identity from the data directory. A member without data bootstraps a new cluster,
 * perhaps from the backup of --restore-from, or joins an existing one.
 * @throws DamageError, ConfigError, and the errors of joinCluster and requireNewCluster
 */
export async function ownIdentity(parts: IdentityParts): Promise<OwnIdentity> {
  const { config, disk, security, logger, join } = parts;
  const { restoreFrom } = config;
  await removeDownload(config.dataDir);
  const marker = await readMemberMarker(disk);
  if (marker?.created) {
    if (restoreFrom !== null) logger.info({}, 'restoring no backup, because the member has data');
    const { memberId, clusterId } = marker;
    return { memberId, clusterId, initialMembers: [], joinedMembers: [], hasData: true };
  }
  await assertNoData(disk);
  const restorer = restoreFrom === null ? null : new RestoreSource(restoreFrom, parts);
  if (join) return { ...(await join(restorer)), hasData: false };
  const isExisting = config.initialClusterState === 'existing';
  const joinExisting = async () => identityOf(await joinCluster(config, security, logger));
  // A member that was once replaced still has that state when all members have lost their data.
  if (isExisting && restorer === null) return joinExisting();
  const outcome = await awaitBootstrap({ ...parts, restorer });
  if (outcome.kind === 'restored') return identityOf(outcome.joined);
  if (isExisting) return joinExisting();
  requireNewCluster(config, outcome.answers);
  const { members, memberId, clusterId } = requireBootstrap(config);
  const initialMembers = initialMemberRecords(members);
  return { memberId, clusterId, initialMembers, joinedMembers: [], hasData: false };
}

function identityOf({ memberId, clusterId, members }: ClusterMember): OwnIdentity {
  return { memberId, clusterId, joinedMembers: members, initialMembers: [], hasData: false };
}

/**
 * Logs bootstrap options that differ from the stored data. They are ignored, except for the name.
 */
export function logIgnoredOptions(config: ServerConfig, member: Member, logger: Logger): void {
  const { dataDir, name, initialCluster, initialClusterToken, discoverySrv } = config;
  const members = member.members();
  const own = members.find(({ id }) => id === member.memberId);
  // A member that has just joined has no member list yet.
  if (own === undefined) return;
  if (own.name !== '' && own.name !== name) {
    logger.info({ dataDir, formerName: own.name, name }, 'changing the name of the member');
  }
  const ignored: object[] = [];
  const compare = (option: string, given: readonly string[], stored: readonly string[]): void => {
    if (!hasSameUrls(given, stored)) {
      ignored.push({ option, given: given.join(), stored: stored.join() });
    }
  };
  if (initialCluster instanceof ConfigError) {
    ignored.push({
      option: '--initial-cluster',
      given: initialCluster.message,
      stored: initialClusterText(members),
    });
  } else if (initialCluster !== null) {
    const peerUrlsOf = (all: readonly InitialMember[]) => all.flatMap(({ peerURLs }) => peerURLs);
    compare('--initial-cluster', peerUrlsOf(initialCluster), peerUrlsOf(members));
  }
  const advertised = urlsOf(config.initialAdvertisePeerUrls);
  compare('--initial-advertise-peer-urls', advertised, own.peerURLs);
  // The token is not stored, but the ids of the initial members depend on it.
  if (!members.some(({ id, peerURLs }) => id === memberIdOf(peerURLs, initialClusterToken))) {
    ignored.push({ option: '--initial-cluster-token', given: initialClusterToken });
  }
  if (discoverySrv !== '') ignored.push({ option: '--discovery-srv', given: discoverySrv });
  if (ignored.length === 0) return;
  logger.info(
    { dataDir, ignored },
    'ignoring bootstrap options, the member has already been started',
  );
}

/** Without a leader for this many election timeouts, a member asks its peers for their cluster. */
const LEADERLESS_TIMEOUTS = 5;

/**
 * Resolves to null when the member has a leader or stops. Resolves to an error when its peers
 * belong to another cluster, so that it can never have a majority: the member was started with the
 * wrong data directory.
 */
export async function otherClusterError(
  { dataDir, electionTimeoutMs }: Pick<ServerConfig, 'dataDir' | 'electionTimeoutMs'>,
  member: Pick<Member, 'isStopped' | 'status' | 'memberId' | 'clusterId' | 'members'>,
  security: PeerSecurity,
): Promise<OtherMemberError | null> {
  for (;;) {
    await sleep(LEADERLESS_TIMEOUTS * electionTimeoutMs, undefined, { ref: false });
    if (member.isStopped || member.status().leaderId !== null) return null;
    const { memberId, clusterId } = member;
    const other = await findOtherCluster(
      { memberId, clusterId, members: member.members() },
      security,
    );
    if (other === null) continue;
    // A leader may have connected from another address in the meantime.
    if (member.isStopped || member.status().leaderId !== null) return null;
    const otherId = formatPaddedId(other.description.clusterId);
    return new OtherMemberError(
      `data directory ${dataDir} belongs to member ${formatPaddedId(memberId)} of cluster ` +
        `${formatPaddedId(clusterId)}, but the other members' ` +
        `addresses, such as ${other.url}, belong to cluster ${otherId}; ` +
        `start this member with its data directory of cluster ${otherId}, ` +
        'or add a new member with `raftkv member add` and start it with an empty data directory',
    );
  }
}
