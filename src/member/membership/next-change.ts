import { hasAnyOf, type MemberRecord } from '../../kv/members.js';
import { checkReconfiguration, type ClusterView, MAX_MANAGED_LEARNERS } from './reconfiguration.js';

/*
 * The rules of a self-managed cluster. They have no clock, disk or network. docs/decisions/0023
 * gives their reasons. All times are in election timeouts.
 */

/** A member that is silent for this long does not answer. A new leader needs as long to know. */
export const UNREACHABLE_AFTER = 1;
/** A silent voter then loses its vote, if a learner can take it. */
const REPLACE_AFTER = 5;
/** A silent learner is then removed. */
const REMOVE_TEMPORARY_AFTER = 30;
/** Long enough for a machine to restart. */
const REMOVE_PERSISTENT_AFTER = 600;

/** A member as the leader sees it. */
export interface MemberHealth extends MemberRecord {
  readonly isLeader: boolean;
  /** Election timeouts since its last reply, or since the leader began to watch it. */
  readonly silence: number;
  /** It has replied to this leader within UNREACHABLE_AFTER. */
  readonly isAnswering: boolean;
  /** It has started, and has kept up with the log for some time. */
  readonly isReady: boolean;
}

export interface Change {
  readonly kind: 'promote' | 'demote' | 'remove' | 'transferLeadership';
  readonly id: bigint;
  readonly reason: string;
}

/** The next change that the leader should make, if any. It keeps a majority that answers. */
export function nextChange(members: readonly MemberHealth[], voters: number): Change | undefined {
  const view: ClusterView = {
    members,
    lastIndex: 0,
    matchIndexOf: () => null,
    isHealthy: (id) => members.some((member) => member.id === id && member.isAnswering),
  };
  return [...changesOfVotes(members, voters), ...removals(members)].find(
    ({ kind, id }) =>
      kind === 'transferLeadership' || checkReconfiguration({ kind, id }, view, true) === null,
  );
}

/** Whether a learner may get a vote soon. Also true until a new leader knows who answers. */
export function hasVacancy(members: readonly MemberHealth[], voters: number): boolean {
  const staying = members.filter(keepsItsVote);
  return (
    staying.filter(({ isAnswering, management }) => isAnswering || !management).length < voters
  );
}

/** The most urgent first. */
function* changesOfVotes(members: readonly MemberHealth[], wanted: number): Generator<Change> {
  const voters = members.filter(({ isLearner }) => !isLearner);
  const staying = voters.filter(keepsItsVote);
  const followers = voters.filter(({ management, isLeader }) => management && !isLeader);
  const spare = members.find((member) => member.isLearner && member.management && isFit(member));
  const canReplace = spare !== undefined || staying.length >= wanted;

  if (spare && voters.length < wanted) {
    yield change('promote', spare, `the cluster has ${voters.length} of ${wanted} voters`);
  }

  // A voter that is about to stop has no time to wait for a silent one.
  const isUrgent = voters.some((voter) => isStopping(voter) && voter.isAnswering);
  const silent = followers.filter(isUnreachable);
  for (const voter of silent) {
    const isGone = voter.silence >= REPLACE_AFTER || hasReturned(voter, members);
    if (canReplace && (isGone || isUrgent)) yield change('demote', voter, 'it does not answer');
  }
  // The other order would leave too few voters for a moment, and a crash then costs the majority.
  if (spare && isUrgent && voters.length === wanted) {
    yield change('promote', spare, 'a voter stops');
  }
  for (const voter of followers.filter(isStopping)) {
    if (canReplace || isLeaving(voter)) yield change('demote', voter, 'it stops');
  }

  const leader = voters.find(({ isLeader }) => isLeader);
  if (leader && isStopping(leader)) {
    const [successor] = voters.filter(isFit).sort((a, b) => a.silence - b.silence);
    if (successor) yield change('transferLeadership', successor, 'the leader stops');
    else if (spare) yield change('promote', spare, 'the leader stops, and no voter can lead');
  }

  // Reached only if the voter that leaves could not be demoted: the majority would go with it.
  if (followers.some((voter) => isLeaving(voter) && voter.isAnswering)) {
    for (const voter of silent) {
      yield change('demote', voter, 'it does not answer, and another voter leaves');
    }
  }

  if (staying.length > wanted) {
    for (const voter of followers) {
      yield change('demote', voter, `the cluster has ${voters.length} of ${wanted} voters`);
    }
  }
}

function* removals(members: readonly MemberHealth[]): Generator<Change> {
  const learners = members.filter(({ isLearner, management }) => isLearner && management);
  for (const learner of learners.filter(isUnreachable)) {
    const limit = learner.management?.isTemporary
      ? REMOVE_TEMPORARY_AFTER
      : REMOVE_PERSISTENT_AFTER;
    if (isLeaving(learner)) {
      yield change('remove', learner, 'it has left');
    } else if (hasReturned(learner, members)) {
      yield change('remove', learner, 'a new member has its name and address');
    } else if (learner.silence >= limit) {
      yield change('remove', learner, 'it has not answered for a long time');
    } else if (learner.silence >= REPLACE_AFTER && learners.length >= MAX_MANAGED_LEARNERS) {
      yield change('remove', learner, 'it does not answer, and no further replica could join');
    }
  }
}

/** A voter that is managed by hand always does. */
function keepsItsVote(member: MemberHealth): boolean {
  if (member.isLearner) return false;
  return !member.management || !(isStopping(member) || isUnreachable(member));
}

/** Whether it can take a vote or the leadership. */
function isFit(member: MemberHealth): boolean {
  return member.isReady && !isStopping(member);
}

function isUnreachable({ silence }: MemberHealth): boolean {
  return silence >= UNREACHABLE_AFTER;
}

function isStopping({ management }: MemberRecord): boolean {
  return management?.isStopping === true;
}

/** It stops, and will not start again. */
function isLeaving(member: MemberRecord): boolean {
  return isStopping(member) && member.management?.isTemporary === true;
}

/** Whether its replica has joined again with a new id. The address alone may have been reused. */
function hasReturned({ name, peerURLs }: MemberHealth, members: readonly MemberHealth[]): boolean {
  const namesakes = members.filter((other) => other.isAnswering && other.name === name);
  return name !== '' && hasAnyOf(namesakes, peerURLs);
}

function change(kind: Change['kind'], { id }: MemberRecord, reason: string): Change {
  return { kind, id, reason };
}
