import { removeDownload, RestoreSource } from '../backup/restore/source.js';
import { openBackupStore } from '../backup/stores/location.js';
import type { Policy } from '../bootstrap/decision.js';
import { JoiningMember, type NewIdentity } from '../bootstrap/joining-member.js';
import { type Discovery, listOf } from '../bootstrap/survey.js';
import { NO_RESTORE } from '../config/backups.js';
import { ConfigError } from '../config/errors.js';
import { initialClusterText, type InitialMember, memberIdOf } from '../config/initial-cluster.js';
import { requireBootstrap, type ServerConfig } from '../config/server-config.js';
import { hasSameUrls, urlsOf } from '../config/urls.js';
import { SystemClock } from '../lib/clock.js';
import type { Logger } from '../lib/logger.js';
import { SystemRandom } from '../lib/random.js';
import type { Member } from '../member/member.js';
import type { Disk } from '../storage/disk.js';
import { assertNoData, readMemberMarker } from '../storage/member-store.js';
import { describeStaticMember, requestAdmission } from '../transport/join.js';
import type { Replica } from './replica.js';
import type { Ports, Waiting } from './waiting.js';

/** The identity with which a member starts. */
export interface OwnIdentity extends NewIdentity {
  /** The member has started before, and ignores the bootstrap options. */
  readonly hasData: boolean;
}

export interface IdentityParts extends Ports {
  readonly disk: Disk;
  readonly waiting: Waiting;
  readonly replica?: Replica;
  readonly formerPeerUrls: readonly string[];
  /** See ServerHooks. */
  readonly firstRevision?: () => number;
  readonly signal?: AbortSignal | undefined;
}

/**
 * Reads the identity from the data directory. A member without data bootstraps a new cluster,
 * perhaps from a backup, or joins an existing one.
 * @throws DamageError, ConfigError, and the errors of JoiningMember.run
 */
export async function ownIdentity(parts: IdentityParts): Promise<OwnIdentity> {
  const { config, disk, logger } = parts;
  await removeDownload(config.dataDir);
  const marker = await readMemberMarker(disk);
  if (!marker?.created) {
    await assertNoData(disk);
    return { ...(await findCluster(parts)), hasData: false };
  }
  if (config.restoreFrom !== null) {
    logger.info({}, 'restoring no backup, because the member has data');
  }
  const { memberId, clusterId } = marker;
  return { memberId, clusterId, initialMembers: [], joinedMembers: [], hasData: true };
}

/** Connects src/bootstrap to the machine. */
async function findCluster(parts: IdentityParts): Promise<NewIdentity> {
  const { config, waiting, replica, signal = new AbortController().signal } = parts;
  const { restoreFrom, backups } = config;
  const mayRestore = restoreFrom === null ? backups !== null : restoreFrom !== NO_RESTORE;
  const openPorts = async (): Promise<void> => {
    await waiting.openProbes();
    await waiting.openPeerPort(() => joining.describe());
  };
  const clock = new SystemClock();
  const openStore = (location: string) => openBackupStore(location, config.backupKeyFile, signal);
  const joining = new JoiningMember({
    ...parts,
    policy: policyOf(config),
    peerURLs: urlsOf(config.initialAdvertisePeerUrls).sort(),
    zone: config.zone,
    lostClusters: config.lostCluster,
    clock,
    firstRevision: parts.firstRevision ?? (() => 1),
    random: new SystemRandom(),
    discovery: discoveryOf(parts, signal),
    admit: (url, args) => requestAdmission(url, replica?.securityFor(url) ?? {}, args, signal),
    restorer: mayRestore ? new RestoreSource({ ...parts, clock, openStore, signal }) : null,
    onWait: (reason) => openPorts().then(() => waiting.report(reason)),
  });
  try {
    // Other static members usually start at once, and clients would find a port without gRPC.
    if (replica || mayRestore) await openPorts();
    return await joining.run(signal);
  } finally {
    await waiting.closePeerPort();
  }
}

function policyOf(config: ServerConfig): Policy {
  const { selfManagement, initialClusterState: state } = config;
  if (selfManagement) return { ...selfManagement, kind: 'selfManaged' };
  return { ...requireBootstrap(config), kind: 'static', state };
}

function discoveryOf(parts: IdentityParts, signal: AbortSignal): Discovery {
  const { config, replica, peerTls, secret } = parts;
  if (replica === undefined) {
    const security = { tls: peerTls?.client, secret };
    return listOf(otherPeerUrls(config), (url) => describeStaticMember(url, security, signal));
  }
  return replica.discovery(signal);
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

/** The peer URLs of the other members in --initial-cluster. Empty when the flag is invalid. */
export function otherPeerUrls({ bootstrap, name }: ServerConfig): string[] {
  if (bootstrap instanceof ConfigError) return [];
  return bootstrap.members
    .filter((member) => member.name !== name)
    .flatMap(({ peerURLs }) => peerURLs);
}
