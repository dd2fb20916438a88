import { FIRST_ENTRY } from '../backup/format/reader.js';
import type { MemberRecord } from '../kv/members.js';
import type { Clock } from '../lib/clock.js';
import { asError } from '../lib/errors.js';
import { formatId } from '../lib/ids.js';
import { LimitedLog, type Logger } from '../lib/logger.js';
import { majorityOf } from '../lib/voters.js';
import type { AuthApi, MembershipApi } from '../member/api.js';
import { MemberError } from '../member/errors.js';
import type { IncarnationCheck, PeerAddress } from '../raft/ports.js';
import type { RaftStatus } from '../raft/status.js';
import { canBelieve, isReplacedBy } from '../raft/timeline.js';
import type { AdmitArgs, Replica } from '../rpc/generated/raftkv.join.js';
import type { ClusterDescription } from '../rpc/generated/raftkv.raft.js';
import { AbandonedClusterError } from './replica-life.js';
import {
  type Answer,
  type Discovery,
  hasCluster,
  isSameCluster,
  listOf,
  NO_ANSWER,
  type Survey,
  survey,
} from './survey.js';

const PAUSE_MS = 500;

/** What a replica uses of its member. */
export interface ReplicaMember {
  readonly memberId: bigint;
  readonly clusterId: bigint;
  readonly revision: number;
  readonly commandVersion: number;
  readonly removedIds: ReadonlySet<bigint>;
  readonly auth: Pick<AuthApi, 'view'>;
  readonly ancestorAuthVersions: readonly number[];
  readonly incarnations: IncarnationCheck;
  readonly consensus: RaftStatus;
  readonly membership: MembershipApi;
  status(): { readonly lastApplied: number };
  members(): readonly MemberRecord[];
  peersAndSelf(): readonly MemberRecord[];
  onRemoved(): void;
  onReplaced(): void;
  leave(reason: MemberError): void;
}

/** The answer of a member to other replicas. */
export function describeMember(member: ReplicaMember, peerURLs: readonly string[]): Replica {
  const isNew = member.status().lastApplied === 0 && member.members().length > 0;
  return {
    ...NO_ANSWER,
    id: member.memberId,
    peerURLs,
    cluster: clusterOf(member),
    leaderId: member.consensus.leaderId ?? 0n,
    firstRevision: isNew ? member.revision : 0,
    revision: member.revision,
    incarnationId: member.incarnations.own.id,
    configuration: { outgoingVoters: [], ...member.consensus.configuration },
  };
}

/**
 * Adds a replica that asks for it, if it answers at its URLs as a member has to. This finds an
 * advertised URL that is wrong.
 */
export async function admitReplica(
  member: ReplicaMember,
  args: AdmitArgs,
  describe: Discovery['describe'],
): Promise<ClusterDescription> {
  for (const url of args.peerURLs) {
    const { id } = await describe(url).catch((thrown: unknown) => {
      throw new Error(`it cannot be reached at ${url}: ${asError(thrown).message}`);
    });
    if (id !== args.id) throw new Error(`${formatId(id)} answers at its URL ${url}`);
  }
  await member.membership.admit(args);
  return clusterOf(member);
}

/** The cluster as far as the member knows it, also before it has received any data. */
export function clusterOf(member: ReplicaMember): ClusterDescription {
  const { clusterId, memberId, commandVersion, ancestorAuthVersions } = member;
  const members = member.peersAndSelf();
  const removedIds = [...member.removedIds];
  const { timeline, hasLeader } = member.incarnations;
  return {
    clusterId,
    memberId,
    members,
    removedIds,
    commandVersion,
    timeline,
    ancestorAuthVersions,
    isLeaderless: !hasLeader,
  };
}

/**
 * Whether a peer's description shows that `member` was removed. A peer without a leader does not
 * count, because its log may have diverged from the log of a working majority.
 */
export function hasRemoved(cluster: ClusterDescription, member: ReplicaMember): boolean {
  const { timeline, isLeaderless, removedIds } = cluster;
  const isBelieved = timeline !== undefined && canBelieve(member.incarnations.timeline, timeline);
  return isBelieved && !isLeaderless && removedIds.includes(member.memberId);
}

/** Whether the member list has other URLs for a member than the ones at which it runs. */
function hasMoved({ id, peerURLs }: PeerAddress, members: readonly PeerAddress[]): boolean {
  return members.some((listed) => listed.id === id && listed.peerURLs.join() !== peerURLs.join());
}

/**
 * A member that runs at a new address may be a copy that is meant for another cluster. So it does
 * not use the URLs in its member list until its own discovery has shown the cluster.
 *
 * @returns the peers of such a member, without their URLs. Empty for other members
 */
export function unconfirmedPeers(
  member: ReplicaMember,
  peerURLs: readonly string[],
): PeerAddress[] {
  const members = member.peersAndSelf();
  if (!hasMoved({ id: member.memberId, peerURLs }, members)) return [];
  return members.filter(({ id }) => id !== member.memberId).map(({ id }) => ({ id, peerURLs: [] }));
}

export interface RediscoveryParts {
  readonly member: ReplicaMember;
  /** Where this member can be reached now. */
  readonly peerURLs: readonly string[];
  readonly voters: number;
  /** The data directory is temporary. */
  readonly leavesOnStop?: boolean;
  readonly clock: Clock;
  readonly logger: Logger;
  readonly discovery: Discovery;
  /** Called with peers to connect to, in addition to the list of members or at other URLs. */
  readonly onFound: (peers: readonly PeerAddress[]) => void;
}

/**
 * Keeps a member of a self-managed cluster connected when addresses change, even all at once. Runs
 * until the member stops.
 *
 * A member uses discovery until it has a leader and the list of members has its present URLs. So of
 * any two members, either one finds the other by discovery, or both are in the list. A connection
 * in one direction is enough.
 */
export async function runRediscovery(parts: RediscoveryParts): Promise<void> {
  const { member, peerURLs, clock, discovery, onFound } = parts;
  const { consensus, memberId } = member;
  const log = new LimitedLog(parts.logger, () => clock.now());
  const found = new Map<bigint, PeerAddress>();
  let unconfirmed = unconfirmedPeers(member, peerURLs);
  let mayBeLeftOver = parts.leavesOnStop === true;
  for (; !consensus.isStopped; await clock.sleep(PAUSE_MS)) {
    mayBeLeftOver &&= consensus.leaderId === null;
    const own = member.members().find(({ id }) => id === memberId);
    const isMoved = hasMoved({ id: memberId, peerURLs }, member.members());
    if (consensus.leaderId !== null && !isMoved) {
      if (own === undefined || found.size + unconfirmed.length === 0) continue;
      found.clear();
      unconfirmed = [];
      onFound([]);
      continue;
    }

    const result = await surveyPeers(member, discovery, unconfirmed.length === 0);
    if (await isReplaced(member, result.answers, discovery, log)) return member.onReplaced();
    if (consensus.isStopped) return;
    // Of two processes with one id, the one with a leader stays, or else the listed one.
    const original = findDuplicate(member, result);
    const isListed = isMoved && original?.peerURLs.join() === own?.peerURLs.join();
    if (original && (consensus.leaderId === null || isListed)) {
      return member.leave(copyOf(original));
    }
    const leftOver = mayBeLeftOver && whyLeftOver(member, result);
    if (leftOver && consensus.leaderId === null) return member.leave(leftOver);
    for (const { id, peerURLs, cluster } of result.answers) {
      if (cluster === undefined || !isSameCluster(cluster, clusterOf(member))) continue;
      if (hasRemoved(cluster, member)) member.onRemoved();
      if (!member.removedIds.has(id)) found.set(id, { id, peerURLs });
      // A peer that has moved too may be another copy, and a later one may have joined the copies.
      const isOriginal = unconfirmed.some((peer) => peer.id === id);
      if (isOriginal && !hasMoved({ id, peerURLs }, cluster.members)) unconfirmed = [];
    }
    const missing = unconfirmed.filter(({ id }) => !found.has(id) && !member.removedIds.has(id));
    onFound([...missing, ...found.values()]);
    if (missing.length > 0) {
      const text = 'this member has a new address, and --join does not show all of its peers';
      log.warn('moved', { missing: missing.map(({ id }) => formatId(id)) }, text);
    }
    if (consensus.leaderId === null) checkCluster(parts, result, log);
    // The old address stays in the list meanwhile, so that a restart does not end the caution.
    else if (isMoved && missing.length === 0) await recordAddress(parts, log);
  }
}

/** Asks the discovered addresses, and the listed ones or else only the former one of the member. */
async function surveyPeers(
  member: ReplicaMember,
  discovery: Discovery,
  usesList: boolean,
): Promise<Survey> {
  const { memberId } = member;
  const members = member.peersAndSelf();
  if (usesList) {
    return survey(
      discovery,
      memberId,
      members.flatMap(({ peerURLs }) => peerURLs),
    );
  }
  const formerUrls = members.find(({ id }) => id === memberId)?.peerURLs ?? [];
  const [discovered, former] = await Promise.all([
    survey(discovery, memberId),
    survey(
      listOf(formerUrls, (url) => discovery.describe(url)),
      memberId,
    ),
  ]);
  return { ...discovered, withOwnId: [...former.withOwnId, ...discovered.withOwnId] };
}

/**
 * Whether a repair has replaced the cluster of this member by one that has answered. A member
 * leaves its cluster when it is repaired. So if one runs in both clusters, the repair was made with
 * a copy of its data, and replaces nothing.
 *
 * Nor does a repair by a member with outdated users and roles, because the caller may not have had
 * the right to ask for it.
 */
export async function isReplaced(
  member: ReplicaMember,
  answers: readonly Answer[],
  discovery: Pick<Discovery, 'describe'>,
  log: LimitedLog,
): Promise<boolean> {
  const { memberId, incarnations, auth } = member;
  for (const { url, cluster } of answers.filter(hasCluster)) {
    if (!cluster.timeline || !isReplacedBy(incarnations.timeline, cluster.timeline)) continue;
    const ids = cluster.members.map(({ id }) => id);
    if (ids.includes(memberId)) continue;
    const place = cluster.timeline.ancestors.indexOf(incarnations.timeline.id);
    if (auth.view.isEnabled && auth.view.version > (cluster.ancestorAuthVersions[place] ?? 0)) {
      log.error(
        'outdated repair',
        { url, remedy: 'see docs/how-to/runbooks.md, "A repair with outdated users"' },
        'ignoring a repair by a member that had missed changes of users and roles',
      );
      continue;
    }
    const shared = member.peersAndSelf().filter(({ id }) => ids.includes(id));
    const urls = shared.flatMap(({ peerURLs }) => peerURLs);
    const listed = await survey(
      listOf(urls, (url) => discovery.describe(url)),
      memberId,
    );
    const hasOriginal = [...answers, ...listed.answers]
      .filter(hasCluster)
      .some((one) => ids.includes(one.id) && isSameCluster(one.cluster, clusterOf(member)));
    if (!hasOriginal) return true;
  }
  return false;
}

/**
 * Call it before a member starts. The only voter needs no peer to lead, so a copy of its data would
 * accept writes until discovery has found the original. So would old temporary files.
 *
 * @throws MemberError MEMBER_DATA_COPIED or MEMBER_REPLACED
 */
export async function checkOnlyVoter(
  parts: Pick<RediscoveryParts, 'member' | 'peerURLs' | 'discovery' | 'leavesOnStop'>,
): Promise<void> {
  const { member, peerURLs, discovery, leavesOnStop } = parts;
  const { memberId, consensus } = member;
  if (!consensus.isVoter || consensus.otherVoters.length > 0) return;
  const listed = member.peersAndSelf().find(({ id }) => id === memberId)?.peerURLs ?? [];
  const former = listed.filter((url) => !peerURLs.includes(url));
  const asked = leavesOnStop ? discovery : listOf([], (url) => discovery.describe(url));
  const result = await survey(asked, memberId, former);
  const original = findDuplicate(member, result);
  if (original) throw copyOf(original);
  const leftOver = leavesOnStop && whyLeftOver(member, result);
  if (leftOver) throw leftOver;
}

/**
 * For a member with a temporary directory that has had no leader since its start. Its files may be
 * left over from a cluster that has ended, and nobody looks after them (docs/decisions/0043).
 *
 * The other cluster may be the one that is left over, because its only voter leads at once. Without
 * `dataDir`, the first revision of a cluster grows with the time, so the higher one is the newer.
 *
 * @returns the reason to set them aside, if its cluster has no leader, and a newer one has
 */
function whyLeftOver(member: ReplicaMember, { answers }: Survey): MemberError | null {
  const led = answers.filter(hasCluster).filter(({ leaderId }) => leaderId !== 0n);
  const other = led.find(({ revision }) => revision > member.revision);
  if (!other || led.some(({ cluster }) => isSameCluster(cluster, clusterOf(member)))) return null;
  return new MemberError(
    'MEMBER_REPLACED',
    `the temporary files of this replica belong to cluster ${formatId(member.clusterId)}, which ` +
      `has no leader, and ${other.url} runs in cluster ${formatId(other.cluster.clusterId)}`,
  );
}

function copyOf({ id, url }: Answer): MemberError {
  const text = `member ${formatId(id)} already runs at ${url}`;
  return new MemberError(
    'MEMBER_DATA_COPIED',
    `${text}: one of the two data directories is a copy`,
  );
}

/** Another process that runs as this member, and has a leader. */
export function findDuplicate(member: ReplicaMember, { withOwnId }: Survey): Answer | undefined {
  return withOwnId.find(
    ({ incarnationId, leaderId, cluster }) =>
      incarnationId !== member.incarnations.own.id &&
      leaderId !== 0n &&
      cluster !== undefined &&
      isSameCluster(cluster, clusterOf(member)),
  );
}

async function recordAddress(
  { member, peerURLs, logger }: RediscoveryParts,
  log: LimitedLog,
): Promise<void> {
  try {
    await member.membership.change({ kind: 'update', id: member.memberId, peerURLs });
    logger.info({ peerURLs }, 'changed the peer URLs of this member');
  } catch (thrown) {
    const fields = { peerURLs, reason: asError(thrown).message };
    log.warn('update', fields, 'failed to change the peer URLs of this member');
  }
}

/**
 * For a member without a leader. If it has never received an entry, it has nothing to lose: it
 * gives up a cluster whose voters are gone, as after a crash in the middle of a bootstrap. A member
 * with entries stays.
 */
function checkCluster(
  { member, voters: wanted }: RediscoveryParts,
  { answers, gaps }: Survey,
  log: LimitedLog,
): void {
  const voters = member.peersAndSelf().filter(({ isLearner }) => !isLearner);
  // A member keeps its id when it repairs its cluster, or is restored.
  const isForeign = ({ cluster }: Answer) => cluster && !isSameCluster(cluster, clusterOf(member));
  const present = answers.filter((answer) => !isForeign(answer));
  const presentIds = new Set([member.memberId, ...present.map(({ id }) => id)]);
  const presentVoters = voters.filter(({ id }) => presentIds.has(id));
  // After a restore, only the member that restored has the data at first.
  const canElect = [describeMember(member, []), ...present].some(hasData);
  if (canElect && presentVoters.length >= majorityOf(voters.length)) return;
  const led = answers.filter(({ leaderId }) => leaderId !== 0n);
  if (!led.every(isForeign)) return;

  // A repair that this member ignores must not be recommended.
  const { timeline } = member.incarnations;
  const other = led.find(
    ({ cluster }) => !cluster?.timeline || !isReplacedBy(timeline, cluster.timeline),
  );
  const canBootstrap = gaps.length === 0 && answers.length + 1 >= wanted;
  if (hasNothingToLose(member) && (other !== undefined || canBootstrap)) {
    const text =
      `the voters of cluster ${formatId(member.clusterId)} are gone, ` +
      'and this member has received nothing from them';
    member.leave(new AbandonedClusterError(text));
  } else if (other !== undefined) {
    log.error(
      'other cluster',
      { url: other.url, clusterId: formatId(member.clusterId) },
      'the cluster of this member has no majority, and a replica belongs to another one. ' +
        'To join that one, restart this member with an empty data directory',
    );
  }
}

function hasData({ cluster, leaderId, firstRevision }: Replica): boolean {
  if (cluster === undefined) return false;
  return cluster.timeline?.isOpen !== true || leaderId !== 0n || firstRevision !== 0;
}

/** It has no entries, or only a backup, which can be restored again. */
function hasNothingToLose(member: ReplicaMember): boolean {
  const { lastIndex } = member.consensus.log;
  // `raftkv snapshot restore` creates members without `management`.
  const isRestored =
    member.incarnations.timeline.origin !== 0n &&
    member.members().some(({ management }) => management);
  return lastIndex === 0 || (isRestored && lastIndex === FIRST_ENTRY.index);
}
