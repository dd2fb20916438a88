/*
 * The rules for a process that has data. They decide whether the process's member may stay in its
 * cluster, and when the data may be set aside.
 */
import { formatId } from '../lib/ids.js';
import { majoritySize } from '../lib/voters.js';
import { MemberError } from '../member/errors.js';
import { isSameCluster, relate } from '../member/identity/cluster-identity.js';
import { REMOVED_TEXT } from '../member/membership/membership.js';
import type { PeerAddress } from '../raft/ports.js';
import type { Replica } from '../rpc/generated/raftkv.join.js';
import type { MemberMarker } from '../storage/member-store.js';
import {
  AbandonedClusterError,
  isSupersededError,
  type MemberDecision,
  type MemberState,
  type Policy,
  RemovedWithOwnLogError,
  type SelfManagedPolicy,
  type UnusableDecision,
  type UnusableState,
  wait,
} from './decision.js';
import { findStaticConflict } from './static-rules.js';
import {
  hasCluster,
  hasLeader,
  isEstablished,
  type MemberAnswer,
  type Survey,
  type SurveyAnswer,
} from './survey.js';

/**
 * Decides whether the member stays or leaves. If it has several reasons to leave, returns the
 * first.
 */
export function decideForMember(state: MemberState, all: Survey, policy: Policy): MemberDecision {
  const { own, unconfirmedPeers } = state;
  // If this member may be a clone (see PeerAddresses), use only the answers from discovered
  // addresses.
  const found = unconfirmedPeers.length > 0 ? { ...all, answers: all.discovered } : all;
  const members = found.answers.filter(hasCluster);
  const peers = peersIn(state, members);
  // The answers from clusters that were created by a repair of this cluster and that continue
  // without this member.
  const repairs = members
    .filter(({ cluster }) => relate(own.cluster, cluster) === 'successor')
    .filter(
      (repair) =>
        !repair.cluster.members.some(({ id }) => id === own.id) ||
        isRolledBack(state, found, repair),
    );
  // Skip clusters that were created by a repair of this cluster, because `whyReplaced` handles
  // them.
  const otherLeader = hasLostMajority(state, found)
    ? members.filter(hasLeader).find(({ cluster }) => relate(own.cluster, cluster) !== 'successor')
    : undefined;
  // Look for another process that runs with this member's ID and has a leader.
  const duplicate = found.withOwnId
    .filter(hasCluster)
    .filter(({ cluster }) => isSameCluster(own.cluster, cluster))
    .filter(hasLeader)
    .find(({ incarnationId }) => incarnationId !== own.incarnationId);

  const reason =
    whyReplaced(state, repairs, peers) ??
    (duplicate && whyCopy(state, duplicate)) ??
    whyRemoved(state, members) ??
    (policy.kind === 'static'
      ? findStaticConflict(state, members, policy)
      : (whyLeftOver(state, members, policy) ?? whyAbandoned(state, found, policy, otherLeader)));
  if (reason) return { kind: 'leave', reason };

  const discovered = peersIn(state, found.discovered).map(({ id }) => id);
  return {
    kind: 'stay',
    peers: peers.map(({ id, peerURLs }) => ({ id, peerURLs })),
    // This member may be running on a cloned data directory. A peer's answer shows that this member
    // has found its original cluster only if the peer was in the member list when this member
    // started, and still runs at its listed address. A peer that has moved may itself be a clone,
    // and a peer that was added later may have joined a cluster of clones.
    isConfirmed: peers.some(
      (peer) => unconfirmedPeers.includes(peer.id) && !hasMoved(peer, peer.cluster.members),
    ),
    undiscovered: peers.map(({ id }) => id).filter((id) => !discovered.includes(id)),
    removalKnownBy: peers.find(({ cluster }) => cluster.removedIds.includes(own.id))?.id,
    secondCluster: findSecondCluster(state, found) ?? duplicate,
    outdatedRepair: repairs.find((repair) => hasOutdatedUsers(state, repair)),
    otherLeader,
  };
}

/** Whether `members` lists the given member with URLs that differ from its `peerURLs`. */
export function hasMoved({ id, peerURLs }: PeerAddress, members: readonly PeerAddress[]): boolean {
  return members.some((listed) => listed.id === id && listed.peerURLs.join() !== peerURLs.join());
}

/** The answers of the other current members of this cluster. */
export function peersIn({ own }: MemberState, answers: readonly SurveyAnswer[]): MemberAnswer[] {
  return answers
    .filter(hasCluster)
    .filter(({ cluster }) => isSameCluster(own.cluster, cluster))
    .filter(({ id }) => !own.cluster.removedIds.includes(id));
}

/**
 * A repaired cluster lists this member for one of two reasons: this member made the repair and its
 * disk has since returned to an earlier state, or a clone of this member made the repair. A clone
 * must not stop its original. The disk therefore counts as rolled back only if this member has
 * started in a cluster without a majority, and no process with its ID answers in the repaired one.
 */
function isRolledBack(state: MemberState, found: Survey, repair: MemberAnswer): boolean {
  // A clone can miss a survey, but its cluster still lists it at the clone's address.
  if (hasMoved(state.own, repair.cluster.members)) return false;
  const hasClone = found.withOwnId
    .filter(hasCluster)
    .some(({ cluster }) => isSameCluster(repair.cluster, cluster));
  const hasOtherLeader = hasLeader(repair) && repair.leaderId !== state.own.id;
  return hasOtherLeader && !hasClone && !state.hasHadLeader && hasLostMajority(state, found);
}

/**
 * Whether this member knows of changes to users and roles that the repairing member had missed when
 * it performed the repair. If so, the repair may have been unauthorized.
 */
function hasOutdatedUsers({ own, authVersion }: MemberState, { cluster }: MemberAnswer): boolean {
  const index = cluster.timeline?.ancestors.indexOf(own.cluster.timeline?.id ?? 0n) ?? -1;
  return authVersion > (cluster.ancestorAuthVersions[index] ?? 0);
}

/**
 * Returns a reason to leave if a repair has replaced this cluster and the new cluster has a leader,
 * even if this member has a leader too.
 *
 * A repair is ignored if the member that performed it is also running in this cluster. Such a
 * repair must have been made from a clone of that member's data directory, because a repair takes
 * the member out of its old cluster. A repair is also ignored if the repairing member had missed
 * changes to users and roles that this member has applied.
 */
function whyReplaced(state: MemberState, repairs: MemberAnswer[], peers: MemberAnswer[]) {
  const running = peers.map(({ id }) => id);
  const successor = repairs
    .filter((repair) => !repair.cluster.isLeaderless && !hasOutdatedUsers(state, repair))
    .find(({ cluster }) => !cluster.members.some(({ id }) => running.includes(id)));
  if (!successor) return null;
  const cause = successor.cluster.members.some(({ id }) => id === state.own.id)
    ? 'this member has returned to its data from before the repair of its cluster'
    : 'the cluster was repaired without this member';
  return new MemberError(
    'MEMBER_REPLACED',
    `${cause}. It can rejoin only as a new member with an ` +
      'empty data directory; see docs/how-to/restore.md, "When the majority is lost"',
  );
}

/**
 * Decides whether this process must leave because `other` runs with the same member ID and has a
 * leader. This process leaves if it has no leader itself. It also leaves if `other` runs at the URL
 * in the member list and this process does not.
 */
function whyCopy({ own }: MemberState, other: MemberAnswer) {
  const { members } = own.cluster;
  const isOtherListed = hasMoved(own, members) && !hasMoved(other, members);
  if (hasLeader(own) && !isOtherListed) return null;
  return new MemberError(
    'MEMBER_DATA_COPIED',
    `member ${formatId(own.id)} already runs at ${other.url}: ` +
      'one of the two data directories is a copy',
  );
}

/**
 * Returns a reason to leave if a peer reports that this member was removed. The report is ignored
 * if this member has a leader, because this member would then learn of a removal from its own log.
 * The report is also ignored if the peer has no leader, because the peer's log may have diverged
 * from the majority's log.
 */
function whyRemoved({ own }: MemberState, members: MemberAnswer[]) {
  const witness = members
    .filter(({ cluster }) => relate(own.cluster, cluster) === 'same' && !cluster.isLeaderless)
    .find(({ cluster }) => cluster.removedIds.includes(own.id));
  if (!witness || hasLeader(own)) return null;
  const Removal = hasLogOf(witness, own) ? MemberError : RemovedWithOwnLogError;
  return new Removal('MEMBER_REMOVED', REMOVED_TEXT);
}

/**
 * Whether `peer` has the last entry of the log of `own`, and therefore all of its entries (Log
 * Matching, Figure 3). The checksums distinguish terms that were used again after a rollback.
 */
function hasLogOf({ log: peer }: Replica, { log: own }: Replica): boolean {
  if (!peer || !own || peer.lastIndex < own.lastIndex) return false;
  const theirs = peer.termHistory.findLast(({ index }) => index <= own.lastIndex);
  const ours = own.termHistory.at(-1);
  return (['index', 'term', 'checksum'] as const).every((name) => theirs?.[name] === ours?.[name]);
}

/**
 * Returns a reason to leave if the member's temporary directory is left over from a cluster that
 * has ended. The directory counts as left over if the member has had no leader since it started, no
 * peer in its cluster reports a leader, and a newer cluster has a leader.
 *
 * The cluster with the higher revision is the newer one, because a cluster that runs without
 * `dataDir` derives its first revision from the clock. Having a leader does not show that a cluster
 * is newer, because a left-over cluster with a single voter also elects a leader at once.
 */
function whyLeftOver(
  { own, hasHadLeader }: MemberState,
  members: MemberAnswer[],
  { leavesOnStop }: SelfManagedPolicy,
) {
  if (!leavesOnStop || hasHadLeader) return null;
  const led = members.filter(hasLeader);
  const newer = led.find(({ revision }) => revision > own.revision);
  if (!newer || led.some(({ cluster }) => isSameCluster(own.cluster, cluster))) return null;
  return new MemberError(
    'MEMBER_REPLACED',
    `the temporary files of this replica belong to cluster ${formatId(own.cluster.clusterId)}, ` +
      `which has no leader, while ${newer.url} runs in the newer cluster ` +
      formatId(newer.cluster.clusterId),
  );
}

/**
 * Returns a reason to leave if the member has no data to lose and the voters of its cluster are
 * gone, for example after a crash in the middle of a bootstrap. The member leaves only when this
 * process has an alternative: either another cluster has a leader, or enough replicas answer to
 * bootstrap a new cluster.
 */
function whyAbandoned(
  state: MemberState,
  found: Survey,
  { voters }: SelfManagedPolicy,
  otherLeader: SurveyAnswer | undefined,
) {
  if (!state.hasNothingToLose || !hasLostMajority(state, found)) return null;
  const canBootstrap = found.gaps.length === 0 && found.answers.length + 1 >= voters;
  if (!canBootstrap && !otherLeader) return null;
  return new AbandonedClusterError(
    'MEMBER_CANNOT_JOIN',
    `the voters of cluster ${formatId(state.own.cluster.clusterId)} are gone, ` +
      'and this member has received nothing from them',
  );
}

/**
 * Whether this cluster has lost its majority: none of the members that answered has a leader, and
 * together they cannot elect one. This member counts as having answered.
 */
function hasLostMajority({ own }: MemberState, { answers }: Survey): boolean {
  // Ignore an answer from another cluster even if it carries the ID of a member of this cluster,
  // because a repair or a restore creates a new cluster in which a member can have its old ID.
  const present = [own, ...answers].filter(
    ({ cluster }) => cluster === undefined || isSameCluster(own.cluster, cluster),
  );
  if (present.some(hasLeader)) return false;
  const voters = own.cluster.members.filter(({ isLearner }) => !isLearner);
  const presentVoters = voters.filter(({ id }) => present.some((answer) => answer.id === id));
  // The cluster also cannot elect a leader if none of the members in `present` has data. This can
  // happen after a restore, because at first only the member that performed the restore has the
  // data.
  return !present.some(hasData) || presentVoters.length < majoritySize(voters.length);
}

function hasData({ cluster, firstRevision }: Replica): boolean {
  return cluster !== undefined && (cluster.timeline?.isOpen !== true || firstRevision !== 0);
}

/**
 * Detects a split brain by looking for a member of another cluster. A cluster counts only if it has
 * committed entries.
 */
function findSecondCluster({ own }: MemberState, { discovered, withOwnId }: Survey) {
  return (
    [...discovered, ...withOwnId]
      .filter(hasCluster)
      // If this cluster was created by a repair, ignore leaderless members of the old cluster,
      // because they may not have noticed the repair yet, and will leave the old cluster when they
      // do.
      .filter((other) => hasLeader(other) || relate(own.cluster, other.cluster) !== 'predecessor')
      .find(({ cluster }) => isEstablished(cluster) && !isSameCluster(own.cluster, cluster))
  );
}

/**
 * Decides what to do with damaged or superseded files. They may be the last copy of some entries,
 * so they are kept until a survey shows that their cluster has a leader. A cluster with a leader
 * does not need these files.
 */
export function decideForUnusableData(
  { marker, memberName, error }: UnusableState,
  { answers, withOwnId, gaps }: Survey,
  policy: Policy,
): UnusableDecision {
  const isOwnCluster = ({ leaderId, cluster }: MemberAnswer): boolean => {
    const { members, removedIds } = cluster;
    if (!marker) return members.some(({ id, name }) => name === memberName && id !== leaderId);
    // Include the removed IDs, because a cluster that was repaired without this member lists this
    // member as removed.
    const ids = [...members.map(({ id }) => id), ...removedIds];
    if (!ids.includes(marker.memberId)) return false;
    // If this member has repaired its cluster, accept only the cluster that the repair created, and
    // that cluster's descendants. The old cluster lists this member's ID too, but lacks the entries
    // written since the repair.
    //
    // `ancestors` holds timeline IDs, but it can be searched for `marker.clusterId`, because a
    // repair gives the new cluster and its timeline the same ID.
    const lineage = [cluster.clusterId, ...(cluster.timeline?.ancestors ?? [])];
    return !hasRepaired(marker) || lineage.includes(marker.clusterId);
  };
  // Also consider answers from processes with the same ID as this replica, because the leader may
  // be the member from which this replica's data was copied.
  const members = [...answers, ...withOwnId].filter(hasCluster).filter(isOwnCluster);
  // A follower may name a leader that has just failed, so the leader itself must answer.
  if (members.some(({ id, leaderId }) => id === leaderId)) return { kind: 'setAside' };

  const isDamaged = !isSupersededError(error);
  // Allow one address without an answer (a gap). That address may be this replica's own, because
  // this replica answers no surveys while its data is unusable.
  const isAlone = answers.length === 0 && gaps.length <= 1;
  const wantsOneVoter = policy.kind === 'selfManaged' && policy.voters === 1;
  const isCopy = error instanceof MemberError && error.code === 'MEMBER_DATA_COPIED';
  if (!isCopy && isAlone && wantsOneVoter) return { kind: 'fail' };
  const problem = isDamaged ? 'is damaged' : 'is superseded';
  const kept = 'the data is kept until the replicas in --join have a leader';
  return {
    ...wait(
      `the data of this member ${problem} (${error.message}); ${kept}. ` +
        'This replica then moves the data aside and rejoins as a new member',
    ),
    leaderUrls: members.flatMap(
      ({ leaderId, cluster }) => cluster.members.find(({ id }) => id === leaderId)?.peerURLs ?? [],
    ),
  };
}

/** Whether the member has completed a repair, and that repair created its current cluster. */
function hasRepaired({ forced, clusterId }: MemberMarker): boolean {
  return forced !== undefined && forced.stage !== 'begun' && forced.formerClusterId !== clusterId;
}
