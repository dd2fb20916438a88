import { setTimeout as sleep } from 'node:timers/promises';
import type { ClusterMember } from '../backup/restore/new-member.js';
import { ConfigError } from '../config/errors.js';
import { initialClusterText } from '../config/initial-cluster.js';
import { type Bootstrap, requireBootstrap, type ServerConfig } from '../config/server-config.js';
import { hasSameUrls, urlsOf } from '../config/urls.js';
import { asError } from '../lib/errors.js';
import { formatId, formatPaddedId } from '../lib/ids.js';
import { type Logger, silentLogger } from '../lib/logger.js';
import type { MemberRecord } from '../member/api.js';
import { requireSupported, requireUpToDate } from '../member/command-version.js';
import { MemberError } from '../member/errors.js';
import { isSameCluster } from '../bootstrap/survey.js';
import { majorityOf } from '../raft/node.js';
import type { Timeline } from '../raft/timeline.js';
import type {
  ClusterDescription,
  ClusterDescription_Member,
} from '../rpc/generated/raftkv.raft.js';
import type { PeerSecurity } from '../transport/dial.js';
import { DESCRIBE_TIMEOUT_MS } from '../transport/join.js';
import { describeCluster } from '../transport/transport.js';

/**
 * How long to retry after the first answers: the peers may be busy, or may not have applied the
 * addition of this member yet.
 */
const JOIN_TIMEOUT_MS = 2_000;
const RETRY_PAUSE_MS = 250;
/** How long a bootstrap waits for members that do not answer, in election timeouts. */
const BOOTSTRAP_TIMEOUTS = 2;
const BOOTSTRAP_PAUSE_MS = 50;

/** The cluster description from the member at a peer URL. */
export interface ClusterAnswer {
  readonly url: string;
  readonly description: ClusterDescription;
}

/**
 * Gets the cluster from the other members in --initial-cluster, and compares it with the flag, as
 * etcd does.
 * @throws MemberError MEMBER_CANNOT_JOIN, MEMBER_OUTDATED, or MEMBER_DATA_LOST when this member has
 *   started before
 * @throws ConfigError when the flag contains no other member
 */
export async function joinCluster(
  config: ServerConfig,
  security: PeerSecurity,
  logger: Logger,
): Promise<ClusterMember> {
  const bootstrap = requireBootstrap(config);
  const urls = otherPeerUrls(config);
  if (urls.length === 0) {
    throw new ConfigError(
      '--initial-cluster-state is existing, but --initial-cluster has no other member; ' +
        'use the value that `member add` has printed',
    );
  }
  let deadline = Infinity;
  for (;;) {
    const joined = findOwnCluster(bootstrap, config.name, await askMembers(urls, security, logger));
    if (typeof joined !== 'string') {
      requireUpToDate(joined.commandVersion);
      requireUnstarted(joined.own);
      return { clusterId: joined.clusterId, memberId: joined.own.id, members: joined.members };
    }
    const now = performance.now();
    deadline = Math.min(deadline, now + JOIN_TIMEOUT_MS);
    if (now >= deadline) throw new MemberError('MEMBER_CANNOT_JOIN', joined);
    await sleep(RETRY_PAUSE_MS);
  }
}

/**
 * For a member without data and --initial-cluster-state new: checks that the other members in
 * --initial-cluster do not belong to a running cluster.
 * @throws MemberError MEMBER_DATA_LOST, MEMBER_REMOVED, MEMBER_CANNOT_JOIN, or that of
 *   `requireSupported`
 */
export function requireNewCluster(config: ServerConfig, answers: readonly ClusterAnswer[]): void {
  const { memberId, clusterId, members } = requireBootstrap(config);
  const ownUrls = urlsOf(config.initialAdvertisePeerUrls);
  const running = answers.filter(({ description }) => description.clusterId !== clusterId);
  const isRunning = outnumber(running, members);
  // A member that lags behind, or has no data, reports a lower version than its cluster has.
  const versions = answers.flatMap(({ description }) =>
    description.clusterId === clusterId ? description.commandVersion : [],
  );
  if (versions.length > 0) requireSupported(Math.max(...versions));
  for (const { description } of answers) {
    const isSame = description.clusterId === clusterId;
    const own = description.members.find(
      ({ id, peerURLs }) => id === memberId || hasSameUrls(peerURLs, ownUrls),
    );
    if (own?.name === '' && !(isSame && own.id === memberId)) {
      throw new MemberError(
        'MEMBER_CANNOT_JOIN',
        `member ${formatPaddedId(own.id)} was added to cluster ` +
          `${formatPaddedId(description.clusterId)}, ` +
          'which is already running; ' +
          'start it with --initial-cluster-state existing',
      );
    }
    // What a minority of another cluster knows of this member does not count.
    if (!isSame && !isRunning) continue;
    if (own) {
      requireUnstarted(own);
    } else if (description.removedIds.includes(memberId)) {
      throw new MemberError(
        'MEMBER_REMOVED',
        `member ${formatPaddedId(memberId)} was removed from cluster ` +
          `${formatPaddedId(description.clusterId)}; ` +
          HOW_TO_JOIN,
      );
    }
  }
  requireNoOtherCluster(answers, clusterId);
}

/**
 * Waits until the other members in --initial-cluster have answered, or for BOOTSTRAP_TIMEOUTS. One
 * that has data of another cluster may be restarting just now. Initial members answer each other
 * only after requireNewCluster, so that function cannot wait.
 * @throws MemberError MEMBER_CANNOT_JOIN
 */
export async function awaitInitialMembers(
  config: ServerConfig,
  clusterId: bigint,
  security: PeerSecurity,
  isStopped: () => boolean,
): Promise<void> {
  const deadline = performance.now() + BOOTSTRAP_TIMEOUTS * config.electionTimeoutMs;
  let silent = otherPeerUrls(config);
  while (silent.length > 0 && performance.now() < deadline && !isStopped()) {
    const answers = await askMembers(silent, security);
    requireNoOtherCluster(answers, clusterId);
    if (isBootstrapped(answers, clusterId)) return;
    silent = silent.filter((url) => !answers.some((answer) => answer.url === url));
    if (silent.length > 0) await sleep(BOOTSTRAP_PAUSE_MS);
  }
}

/**
 * For a member with data, whose --initial-cluster has been extended: checks that the additional
 * members have not bootstrapped a second cluster while they could not reach the first one.
 * @throws MemberError MEMBER_CANNOT_JOIN
 */
export async function requireNoSecondCluster(
  { bootstrap }: ServerConfig,
  clusterId: bigint,
  members: readonly MemberRecord[],
  security: PeerSecurity,
): Promise<void> {
  if (bootstrap instanceof ConfigError || bootstrap.clusterId === clusterId) return;
  const added = bootstrap.members.filter(
    (listed) => !members.some(({ peerURLs }) => hasSameUrls(peerURLs, listed.peerURLs)),
  );
  if (members.length === 0 || members.length + added.length > bootstrap.members.length) return;
  const urls = added.flatMap(({ peerURLs }) => peerURLs);
  const answers = await askMembers(urls, security);
  // After --force-new-cluster, the former cluster knows the name of this member.
  const second = answers.find(({ description }) =>
    description.members.some(({ id, name }) => id === bootstrap.memberId && name === ''),
  );
  if (second === undefined || !isBootstrapped(answers, bootstrap.clusterId)) return;
  throw new MemberError(
    'MEMBER_CANNOT_JOIN',
    `--initial-cluster has more members than cluster ${formatPaddedId(clusterId)} of this data ` +
      `directory, and they have bootstrapped a second cluster at ${second.url}. Stop them, ` +
      'empty their data directories, start this member, and add them with `raftkv member add`',
  );
}

/** A late member of a cluster that runs bootstraps nothing, so it ignores other clusters. */
function requireNoOtherCluster(answers: readonly ClusterAnswer[], clusterId: bigint): void {
  const other = answers.find(({ description }) => description.clusterId !== clusterId);
  if (other === undefined || isBootstrapped(answers, clusterId)) return;
  throw new MemberError(
    'MEMBER_CANNOT_JOIN',
    'members in --initial-cluster already run in cluster ' +
      `${formatPaddedId(other.description.clusterId)}, such as ${other.url}, ` +
      `and this member would bootstrap a second one; ${HOW_TO_JOIN} and an empty data directory. ` +
      'If that cluster is obsolete, stop its members',
  );
}

/** Whether a member of this cluster has published its name. */
export function isBootstrapped(answers: readonly ClusterAnswer[], clusterId: bigint): boolean {
  return answers.some(
    ({ description }) =>
      description.clusterId === clusterId && description.members.some(({ name }) => name !== ''),
  );
}

const HOW_TO_JOIN =
  'to join it, add this member with `raftkv member add` and start it with ' +
  '--initial-cluster-state existing';

/**
 * Gets the latest description of a cluster from the members at `urls`. Null when none of them
 * answers for this cluster and timeline.
 */
export async function latestDescription(
  urls: readonly string[],
  cluster: { readonly clusterId: bigint; readonly timeline: Timeline },
  security: PeerSecurity,
): Promise<ClusterDescription | null> {
  const answers = (await askMembers(urls, security)).filter(({ description }) =>
    isSameCluster(description, cluster),
  );
  // Each membership change adds a member or a removed id.
  const changes = ({ members, removedIds }: ClusterDescription) =>
    members.length + 2 * removedIds.length;
  const [latest] = answers.toSorted((a, b) => changes(b.description) - changes(a.description));
  return latest?.description ?? null;
}

/**
 * Checks whether so many addresses of the other members belong to another cluster that `members`
 * cannot have a majority. Returns one of the answers, and null when a majority is possible.
 */
export async function findOtherCluster(
  { clusterId, memberId, members }: ClusterMember,
  security: PeerSecurity,
): Promise<ClusterAnswer | null> {
  const voters = members.filter(({ isLearner }) => !isLearner);
  const urls = voters.filter(({ id }) => id !== memberId).flatMap(({ peerURLs }) => peerURLs);
  const answers = await askMembers(urls, security);
  const others = answers.filter(({ description }) => description.clusterId !== clusterId);
  return outnumber(others, voters) ? (others[0] ?? null) : null;
}

/** Whether `members` have no majority without those that answer for another cluster. */
function outnumber(
  others: readonly ClusterAnswer[],
  members: readonly Pick<MemberRecord, 'peerURLs'>[],
): boolean {
  const lost = members.filter(({ peerURLs }) => others.some(({ url }) => peerURLs.includes(url)));
  return members.length - lost.length < majorityOf(members.length);
}

function requireUnstarted({ id, name }: ClusterDescription_Member): void {
  if (name === '') return;
  throw new MemberError(
    'MEMBER_DATA_LOST',
    `member ${formatId(id)} (${name}) has already been bootstrapped, ` +
      'but its data directory is empty. ' +
      'Restore its data directory, or remove the member and add a new one',
  );
}

type OwnCluster = ClusterDescription & { own: ClusterDescription_Member };

/**
 * Finds the cluster that this member was added to, or returns why there is none.
 *
 * @throws MemberError when the answers are from several clusters
 */
function findOwnCluster(
  bootstrap: Bootstrap,
  name: string,
  answers: readonly ClusterAnswer[],
): OwnCluster | string {
  let why =
    'cannot fetch cluster info from peer urls: could not retrieve cluster information from the ' +
    'given URLs; check that their members run, ' +
    'and that this member has the same --peer-secret-file or TLS options';
  let joined: OwnCluster | null = null;
  for (const { url, description } of answers) {
    const found = ownMemberIn(bootstrap, name, description);
    if (typeof found === 'string') {
      why =
        `--initial-cluster does not match the cluster at ${url}, ` +
        `which is ${textOf(description)}: ${found}`;
    } else if (!isAt(description, url)) {
      why = `another member than the expected one answers at ${url}`;
    } else if (joined !== null && joined.clusterId !== description.clusterId) {
      throw new MemberError(
        'MEMBER_CANNOT_JOIN',
        'the members in --initial-cluster belong to different clusters',
      );
    } else if (joined?.own.name !== '' || joined.own.id === found.id) {
      // Otherwise this answer has a former member with the same URLs, perhaps of another timeline.
      joined = { ...description, own: found };
    }
  }
  return joined ?? why;
}

/**
 * Skips members that do not answer, and members that do not belong to the cluster that they
 * describe.
 */
export async function askMembers(
  urls: readonly string[],
  security: PeerSecurity,
  logger = silentLogger,
): Promise<readonly ClusterAnswer[]> {
  const answers = await Promise.all(
    urls.map(async (url) => {
      try {
        const description = await describeCluster(url, security, DESCRIBE_TIMEOUT_MS);
        const { memberId, members, clusterId } = description;
        if (members.some(({ id }) => id === memberId)) return { url, description };
        logger.warn(
          { url, clusterId: formatId(clusterId) },
          'ignoring a peer that does not belong to its cluster',
        );
      } catch (thrown) {
        logger.info(
          { url, reason: asError(thrown).message },
          'failed to get the cluster from a peer',
        );
      }
      return null;
    }),
  );
  return answers.filter((answer) => answer !== null);
}

/** Whether the member that answered has this URL in its cluster. */
function isAt({ memberId, members }: ClusterDescription, url: string): boolean {
  return members.some(({ id, peerURLs }) => id === memberId && peerURLs.includes(url));
}

/** The peer URLs of the other members in --initial-cluster. Empty when the flag is invalid. */
export function otherPeerUrls({ bootstrap, name }: ServerConfig): string[] {
  if (bootstrap instanceof ConfigError) return [];
  return bootstrap.members
    .filter((member) => member.name !== name)
    .flatMap(({ peerURLs }) => peerURLs);
}

/**
 * Compares --initial-cluster with the cluster. Returns this member, or the difference in the words
 * of etcd.
 */
function ownMemberIn(
  { members: named }: Bootstrap,
  name: string,
  { members }: ClusterDescription,
): ClusterDescription_Member | string {
  if (members.length !== named.length) return 'member count is unequal';
  const sorted = members.toSorted((a, b) => (a.peerURLs.join() < b.peerURLs.join() ? -1 : 1));
  for (const { id, peerURLs } of sorted) {
    if (named.some((local) => hasSameUrls(local.peerURLs, peerURLs))) continue;
    return (
      `PeerURLs: no match found for existing member (${formatId(id)}, ` + `[${peerURLs.join(' ')}])`
    );
  }
  const own = named.find((local) => local.name === name)?.peerURLs ?? [];
  return (
    members.find(({ peerURLs }) => hasSameUrls(peerURLs, own)) ??
    `no member has the peer URLs [${own.join(' ')}]`
  );
}

/**
 * In the format of `--initial-cluster`. A member that has not started has its id instead of a name.
 */
function textOf({ members }: ClusterDescription): string {
  return initialClusterText(members.map((one) => ({ ...one, name: one.name || formatId(one.id) })));
}
