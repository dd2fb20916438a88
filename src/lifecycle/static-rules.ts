/* The rules for a static member, which is a process that runs with `--initial-cluster`. */
import { chooseBeginning } from '../backup/restore/offers.js';
import { ConfigError } from '../config/errors.js';
import { initialClusterText, initialMemberRecords } from '../config/initial-cluster.js';
import { type Bootstrap, requireBootstrap } from '../config/server-config.js';
import { hasSameUrls } from '../config/urls.js';
import type { MemberRecord } from '../kv/members.js';
import { formatId, formatPaddedId, hasStarted, shownName } from '../lib/ids.js';
import { majoritySize } from '../lib/voters.js';
import { requireUpToDate } from '../member/command-version.js';
import { MemberError } from '../member/errors.js';
import { describeCaller } from '../member/identity/member-identity.js';
import type { Replica } from '../rpc/generated/raftkv.join.js';
import type { ClusterDescription, Introduction } from '../rpc/generated/raftkv.raft.js';
import { OtherMemberError } from '../storage/errors.js';
import {
  type JoiningDecision,
  type JoiningState,
  type MemberState,
  type StaticPolicy,
  wait,
} from './decision.js';
import {
  hasCluster,
  isDirect,
  isEstablished,
  isRestored,
  type MemberAnswer,
  primaryUrl,
  type Survey,
  toCandidate,
} from './survey.js';

/**
 * How many election timeouts a member waits for a leader after it starts. If there is still no
 * leader, the member checks whether its data directory and its peers belong to different clusters.
 */
const LEADERLESS_TIMEOUTS = 5;

const HOW_TO_JOIN =
  'to join that cluster, add this member with `raftkv member add` and start it with ' +
  '--initial-cluster-state existing';

/**
 * Decides how a process without data starts. As in etcd, the process does not wait for other
 * members, except to restore a backup.
 */
export function decideStatic(
  { own, hasSeenOffer, callers }: JoiningState,
  found: Survey,
  policy: StaticPolicy,
): JoiningDecision {
  const initial = requireBootstrap(policy);
  const { clusterId, memberId } = initial;
  const members = found.answers.filter(hasCluster);
  const restored = findRestored(members, initial);
  if (restored) return { ...restored, kind: 'join', memberId };
  // A member with a backup location may restore a backup even if it runs with
  // `--initial-cluster-state existing`. Operators set that flag when they add a member, and usually
  // never remove it. It must not prevent a restore if all members later lose their data.
  const mayRestore = own.restore !== undefined || (hasSeenOffer && policy.state === 'new');
  const isNew = members.every(
    ({ cluster }) => cluster.clusterId === clusterId && !isEstablished(cluster),
  );
  const restoring = mayRestore && isNew ? restore(own, found, initial) : null;
  if (restoring) {
    requireUnexpected(callers, memberId);
    return restoring;
  }
  if (policy.state === 'existing') return joinExisting(found, initial);
  requireNewCluster(members, initial);
  const running = members.find((answer) => isRunning([answer], clusterId));
  if (running) requireNoIgnoredBackup(own, running);
  else requireUnexpected(callers, memberId);
  return { kind: 'bootstrap', clusterId, members: initialMemberRecords(initial.members) };
}

/**
 * Throws if a cluster still expects one of its members at this address. A caller without a leader
 * counts only if it expects this member's ID, so a new cluster token overrides a stale machine.
 */
function requireUnexpected(callers: readonly Introduction[], memberId: bigint): void {
  const caller = callers.find(({ toId, hasLeader }) => hasLeader || toId === memberId);
  if (caller === undefined) return;
  throw new MemberError(
    'MEMBER_DATA_LOST',
    `the data directory is empty, but ${describeCaller(caller)}. ` +
      'Restore the data directory, or remove the member and add a new one. ' +
      'If that cluster is obsolete, stop its members',
  );
}

/** Throws if this member would join a new, empty cluster although it should restore a backup. */
export function requireNoIgnoredBackup({ restore }: Replica, { url, cluster }: MemberAnswer): void {
  if (!restore?.isChosen || isRestored(cluster)) return;
  throw new MemberError(
    'MEMBER_CANNOT_JOIN',
    `this member has --restore-from, but cluster ${formatId(cluster.clusterId)} at ${url} has ` +
      'already started without a backup. To restore, stop all members, move their data ' +
      'directories away, and give all of them --restore-from. ' +
      'To join that cluster instead, remove the option',
  );
}

/** Looks for signs that a member runs with the data directory or the options of another cluster. */
export function findStaticConflict(
  state: MemberState,
  answers: readonly MemberAnswer[],
  policy: StaticPolicy,
) {
  const { own } = state;
  if (state.hasHadLeader) return null;
  const isBootstrapping = own.cluster.timeline?.isOpen === true && own.firstRevision !== 0;
  return (
    findClusterOfAdded(state, answers, policy) ??
    (isBootstrapping ? findOtherCluster(answers, own.cluster.clusterId) : null) ??
    findWrongDirectory(state, answers)
  );
}

/** The members that were added to `--initial-cluster` after the bootstrap. */
export function addedMembers(
  { own: { cluster } }: MemberState,
  { bootstrap: initial }: StaticPolicy,
): Bootstrap['members'] {
  if (initial instanceof ConfigError || initial.clusterId === cluster.clusterId) return [];
  const added = initial.members.filter(
    (listed) => !cluster.members.some(({ peerURLs }) => hasSameUrls(peerURLs, listed.peerURLs)),
  );
  return cluster.members.length + added.length <= initial.members.length ? added : [];
}

/**
 * Returns an error if the members that were added to `--initial-cluster` have bootstrapped a second
 * cluster. They can do so while they cannot reach the original cluster.
 */
function findClusterOfAdded(
  state: MemberState,
  answers: readonly MemberAnswer[],
  policy: StaticPolicy,
) {
  // Skip the check after a repair. The members that the repair removed are still in
  // `--initial-cluster`, and would be mistaken for added members.
  const isRepaired = (state.own.cluster.timeline?.ancestors.length ?? 0) > 0;
  if (isRepaired || addedMembers(state, policy).length === 0) return null;
  const { memberId, clusterId } = requireBootstrap(policy);
  const second = answers.find(({ cluster }) =>
    cluster.members.some((member) => member.id === memberId && !hasStarted(member)),
  );
  if (second === undefined || !isRunning(answers, clusterId)) return null;
  const ownId = formatPaddedId(state.own.cluster.clusterId);
  return new MemberError(
    'MEMBER_CANNOT_JOIN',
    `this data directory belongs to cluster ${ownId}, but --initial-cluster lists more members ` +
      'than that cluster has, and the extra members have bootstrapped a second cluster ' +
      `at ${second.url}. Stop the extra members and empty their data directories. ` +
      'Then start this member, and add the extra members with `raftkv member add`',
  );
}

/**
 * Returns an error if this member's cluster can never have a majority, because too many of the
 * peers belong to another cluster.
 */
function findWrongDirectory(
  { own, dataPath, runningTimeouts }: MemberState,
  answers: readonly MemberAnswer[],
) {
  const { clusterId, members } = own.cluster;
  const voters = members.filter(({ isLearner }) => !isLearner);
  const others = fromOtherClusters(clusterId, answers);
  const [other] = others;
  const isLate = runningTimeouts >= LEADERLESS_TIMEOUTS;
  if (!other || !isLate || !lacksMajority(voters, others)) return null;
  const otherId = formatPaddedId(other.cluster.clusterId);
  return new OtherMemberError(
    `data directory ${dataPath} belongs to member ${formatPaddedId(own.id)} of cluster ` +
      `${formatPaddedId(clusterId)}, but the other members' ` +
      `addresses, such as ${other.url}, belong to cluster ${otherId}; ` +
      `start this member with the data directory that it used in cluster ${otherId}, ` +
      'or add a new member with `raftkv member add` and start it with an empty data directory',
  );
}

/**
 * Decides whether this member restores a backup or waits. The member with the newest backup
 * restores it, once all members have answered that they have no data. Returns null if no member has
 * a backup.
 */
function restore(own: Replica, { answers }: Survey, { members, memberId }: Bootstrap) {
  const silent = members.filter(
    (listed) => listed.id !== memberId && !answers.some(({ id }) => id === listed.id),
  );
  if (silent.length > 0) {
    const urls = silent.map(primaryUrl).join(', ');
    return wait(
      `no answer from ${urls}; ` +
        'a new cluster starts only after all members answer that they have no data',
    );
  }
  const beginning = chooseBeginning([own, ...answers].map(toCandidate));
  if (beginning.kind === 'empty') return null;
  if (beginning.kind === 'wait') {
    const { problem = '', isUnknown = false } = own.restore ?? {};
    const isFinal = members.length === 1 && problem !== '' && !isUnknown;
    if (isFinal) throw new ConfigError(`cannot restore: ${problem}`);
    return beginning;
  }
  const { location } = beginning;
  const begun = answers.find(hasCluster);
  if (begun) {
    return wait(
      `${begun.url} started without restoring ${location}; ` +
        'restart that member with an empty data directory',
    );
  }
  // Offers change, so two members can each find itself chosen. Each therefore announces its restore
  // and surveys again, and at least one of them then sees the other's announcement.
  const announcer = answers.find(({ isRestoring }) => isRestoring);
  if (announcer) return wait(`${primaryUrl(announcer)} is restoring a backup`);
  if (beginning.url !== primaryUrl(own)) return wait(`${beginning.url} is restoring ${location}`);
  if (members.length > 1 && !own.isRestoring) {
    return { ...wait(`this member is restoring ${location}`), isRestoring: true };
  }
  return { kind: 'restore', members: initialMemberRecords(members), choice: beginning } as const;
}

/** Finds a cluster that another member has restored, and in which this member has never started. */
function findRestored(answers: readonly MemberAnswer[], { memberId, clusterId }: Bootstrap) {
  const clusters = answers.map(({ cluster }) => cluster);
  const isAwaitedBy = ({ members }: ClusterDescription) =>
    members.some((member) => member.id === memberId && !hasStarted(member));
  return clusters.find(
    (cluster) =>
      cluster.clusterId !== clusterId &&
      isRestored(cluster) &&
      clusters.every((other) => other.clusterId !== cluster.clusterId || isAwaitedBy(other)),
  );
}

/**
 * Throws if the answers show that this member must not start as an initial member. That is the case
 * if this member was added after the bootstrap, has started before, or was removed, or if the other
 * members belong to a different cluster.
 */
function requireNewCluster(answers: readonly MemberAnswer[], initial: Bootstrap): void {
  const { memberId, clusterId } = initial;
  const isOutnumbered = lacksMajority(initial.members, fromOtherClusters(clusterId, answers));
  for (const { cluster } of answers) {
    const name = `cluster ${formatPaddedId(cluster.clusterId)}`;
    const isSame = cluster.clusterId === clusterId;
    if (isSame) requireUpToDate(cluster.commandVersion);
    const own = cluster.members.find(({ id }) => id === memberId) ?? withOwnUrls(cluster, initial);
    if (own && !hasStarted(own) && !(isSame && own.id === memberId)) {
      throw new MemberError(
        'MEMBER_CANNOT_JOIN',
        `member ${formatPaddedId(own.id)} was added to ${name}, which is already running; ` +
          'start this member with --initial-cluster-state existing',
      );
    }
    // The two checks below normally apply only to answers from this member's cluster. They also
    // apply to other clusters if so many initial members belong to those clusters that the rest
    // cannot form a majority.
    if (!isSame && !isOutnumbered) continue;
    if (own) requireUnstarted(own);
    if (cluster.removedIds.includes(memberId)) {
      const text = `member ${formatPaddedId(memberId)} was removed from ${name}; ${HOW_TO_JOIN}`;
      throw new MemberError('MEMBER_REMOVED', text);
    }
  }
  const conflict = findOtherCluster(answers, clusterId);
  if (conflict) throw conflict;
}

/**
 * Returns an error if an initial member belongs to another cluster. The check is skipped if this
 * member's cluster is already running, because a member that starts late joins the running cluster
 * and cannot bootstrap a second one.
 */
function findOtherCluster(answers: readonly MemberAnswer[], clusterId: bigint) {
  const [other] = fromOtherClusters(clusterId, answers);
  if (other === undefined || isRunning(answers, clusterId)) return null;
  return new MemberError(
    'MEMBER_CANNOT_JOIN',
    `members in --initial-cluster, such as ${other.url}, already run in cluster ` +
      `${formatPaddedId(other.cluster.clusterId)}, ` +
      `and this member would bootstrap a second one; ${HOW_TO_JOIN} and an empty data directory. ` +
      'If that cluster is obsolete, stop its members',
  );
}

export function isRunning(answers: readonly MemberAnswer[], clusterId: bigint): boolean {
  return answers.some(({ cluster }) => cluster.clusterId === clusterId && isEstablished(cluster));
}

function fromOtherClusters(clusterId: bigint, answers: readonly MemberAnswer[]) {
  return answers.filter(({ cluster }) => cluster.clusterId !== clusterId);
}

/**
 * Whether so many `voters` belong to other clusters that the remaining voters cannot form a
 * majority. A voter belongs to another cluster if one of the answers in `others` came from that
 * voter's URL.
 */
function lacksMajority(voters: Bootstrap['members'], others: readonly MemberAnswer[]): boolean {
  const lost = voters.filter(({ peerURLs }) => others.some(({ url }) => peerURLs.includes(url)));
  return voters.length - lost.length < majoritySize(voters.length);
}

/**
 * Finds the cluster that this member was added to, and compares that cluster's member list with
 * `--initial-cluster`, as etcd does.
 */
function joinExisting({ answers, gaps }: Survey, initial: Bootstrap): JoiningDecision {
  if (initial.members.length === 1) {
    throw new ConfigError(
      '--initial-cluster-state is "existing", but --initial-cluster has no other member; ' +
        'use the --initial-cluster value that `raftkv member add` printed',
    );
  }
  const members = answers.filter(hasCluster);
  const matching = members.flatMap((answer) => {
    const own = withOwnUrls(answer.cluster, initial);
    return own && describeMismatch(answer, initial) === null ? { ...answer.cluster, own } : [];
  });
  // Each entry of `matching` comes from a peer that lists a member (`own`) with this process's
  // URLs. A lagging peer may still list a former member with the same URLs, so prefer a member that
  // has never started (its name is empty). If another peer reports that the chosen member has
  // already started, `requireUnstarted` below throws.
  const added = matching.find(({ own }) => !hasStarted(own)) ?? matching[0];
  if (added === undefined) {
    const reason =
      members.map((answer) => describeMismatch(answer, initial)).find(Boolean) ??
      'cannot fetch cluster info from peer urls: could not retrieve cluster information from the ' +
        `given URLs (${gaps.join('; ') || 'no member has data'}); ` +
        'check that the members at these URLs are running, ' +
        'and that this member has the same --peer-secret-file or TLS options';
    return { ...wait(reason), isLimited: true };
  }
  if (matching.some(({ clusterId }) => clusterId !== added.clusterId)) {
    const text = 'the members in --initial-cluster belong to different clusters';
    throw new MemberError('MEMBER_CANNOT_JOIN', text);
  }
  requireUpToDate(added.commandVersion);
  for (const { own } of matching) if (own.id === added.own.id) requireUnstarted(own);
  return { ...added, kind: 'join', memberId: added.own.id };
}

/** Describes how a member's cluster differs from `--initial-cluster`, using etcd's wording. */
function describeMismatch(answer: MemberAnswer, { members: listed }: Bootstrap): string | null {
  const { members } = answer.cluster;
  const named = members.map((member) => ({ ...member, name: shownName(member) }));
  const mismatch =
    `--initial-cluster does not match the cluster at ${answer.url}, ` +
    `whose members are ${initialClusterText(named)}`;
  if (members.length !== listed.length) return `${mismatch}: member count is unequal`;
  const unlisted = members
    .toSorted((a, b) => (primaryUrl(a) < primaryUrl(b) ? -1 : 1))
    .find(({ peerURLs }) => !listed.some((member) => hasSameUrls(member.peerURLs, peerURLs)));
  if (unlisted) {
    const member = `${formatId(unlisted.id)}, [${unlisted.peerURLs.join(' ')}]`;
    return `${mismatch}: PeerURLs: no match found for existing member (${member})`;
  }
  return isDirect(answer) ? null : `an unexpected member answers at ${answer.url}`;
}

function withOwnUrls(cluster: ClusterDescription, { members, memberId }: Bootstrap) {
  const ownUrls = members.find(({ id }) => id === memberId)?.peerURLs ?? [];
  return cluster.members.find(({ peerURLs }) => hasSameUrls(peerURLs, ownUrls));
}

function requireUnstarted({ id, name }: MemberRecord): void {
  if (!hasStarted({ name })) return;
  throw new MemberError(
    'MEMBER_DATA_LOST',
    `member ${formatId(id)} (${name}) has already been bootstrapped, ` +
      'but its data directory is empty. ' +
      'Restore its data directory, or remove the member and add a new one',
  );
}
