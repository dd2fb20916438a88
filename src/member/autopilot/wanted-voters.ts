import { hasAnyPeerUrl, isVoter, type MemberRecord } from '../../kv/members.js';
import { groupBy } from '../../lib/group-by.js';
import { hasStarted } from '../../lib/ids.js';
import { failureDomain, failureTolerance, hostOf, majoritySize } from '../../lib/voters.js';
import { MAX_MANAGED_LEARNERS } from '../membership/reconfiguration.js';

/*
 * The rules by which a self-managed cluster chooses its voters and removes learners. These
 * functions use no clock, disk or network. The reasons for the rules are in docs/decisions/0033.
 * All durations are measured in election timeouts.
 */

/** A voter that is unhealthy for this long is demoted, if a learner can replace it. */
const REPLACE_AFTER = 5;
/** An unhealthy voter keeps its vote this long if replacing it would give one zone a majority. */
const ZONE_MAJORITY_AFTER = 600;
/**
 * A learner that has been silent for this long is removed if it is certain not to return. That is
 * the case if it has left, or if a new member has its name and address.
 */
const REMOVE_GONE_AFTER = 1;
const REMOVE_TEMPORARY_AFTER = 30;
/**
 * The delay before a learner with persistent data is removed. It is long enough for a machine to
 * restart.
 */
const REMOVE_PERSISTENT_AFTER = 600;

/** A member as the leader sees it. */
export interface ObservedMember extends MemberRecord {
  readonly isLeader: boolean;
  /**
   * Whether the member keeps up with storing new entries. To count as healthy, a learner must also
   * have started and must have intact data.
   */
  readonly isHealthy: boolean;
  /**
   * These three fields say how long the member has been unhealthy, how long it has made no
   * progress, and how long it has been silent.
   */
  readonly unhealthyFor: number;
  readonly stalledFor: number;
  readonly silentFor: number;
}

/**
 * Describes `member` as healthy. Code that also runs on followers has to make this assumption,
 * because only the leader knows which members really are healthy.
 */
export function assumeHealthy(member: MemberRecord, isLeader: boolean): ObservedMember {
  return { ...member, isLeader, isHealthy: true, unhealthyFor: 0, stalledFor: 0, silentFor: 0 };
}

export interface VoterSettings {
  /** How many members should vote. */
  readonly voters: number;
  /** False until the members have published their zones. */
  readonly knowsZones: boolean;
}

/** The voters that the cluster should have now. Empty if all members are leaving. */
export function wantedVoters(
  members: readonly ObservedMember[],
  settings: VoterSettings,
): ObservedMember[] {
  const present = members.filter(isVoter);
  const best = bestVoters(members, settings);
  // Wait longer before a change that gives one zone a majority of the votes. If that zone then
  // failed, the cluster would be down even with all other zones running.
  const concentratesVotes =
    settings.knowsZones && best.length > 1 && hasZoneMajority(best) && !hasZoneMajority(present);
  if (concentratesVotes && mustWait(members, best, ZONE_MAJORITY_AFTER)) return present;
  return best;
}

/** Chooses the voters. It prefers healthy members, and spreads the votes over zones and hosts. */
function bestVoters(
  members: readonly ObservedMember[],
  { voters, knowsZones }: VoterSettings,
): ObservedMember[] {
  const candidates = members.filter(isCandidate);
  const healthy = candidates.filter(isHealthy).length;
  // The healthy voters must form a majority.
  const maxVoters = Math.min(voters, candidates.length, 2 * healthy - 1);
  // Manually managed voters keep their votes.
  const wanted = candidates.filter(({ management }) => !management);
  /** The drawbacks of giving the next vote to `member`, starting with the most serious one. */
  const listDrawbacks = (member: ObservedMember) => {
    const inZone = knowsZones
      ? wanted.filter((other) => failureDomain(other) === failureDomain(member))
      : [];
    const onHost = inZone.filter((other) => hostOf(other) === hostOf(member));
    const { isHealthy, isLearner, isLeader } = member;
    return [!isHealthy, isStopping(member), inZone.length, onHost.length, isLearner, !isLeader];
  };
  // The number of voters should be odd. So once `wanted` has an odd length, add another voter only
  // if there is room for two more.
  while (wanted.length % 2 === 0 || wanted.length + 2 <= maxVoters) {
    const others = candidates.filter((member) => !wanted.includes(member));
    const [best] = others.sort((a, b) => compareLists(listDrawbacks(a), listDrawbacks(b)));
    if (best === undefined) break;
    wanted.push(best);
  }
  return wanted;
}

/** Whether the leader should replace the current voters with `wanted` now. */
export function isChangeDue(members: readonly ObservedMember[], wanted: ObservedMember[]): boolean {
  const voters = members.filter(isVoter);
  const canCommit = failureTolerance([voters, wanted], isHealthy) >= 0;
  const isChange = movedVotes(members, wanted).length > 0;
  return isChange && canCommit && !mustWait(members, wanted, REPLACE_AFTER);
}

/**
 * Whether the change should wait because it would demote a failed voter that may still return. A
 * voter may still return if it has been unhealthy for less than `limit`.
 */
function mustWait(
  members: readonly ObservedMember[],
  wanted: readonly ObservedMember[],
  limit: number,
): boolean {
  const voters = members.filter(isVoter);
  // If a voter is about to stop, there is no time to wait for a failed voter to return.
  if (voters.some(isStopping)) return false;
  const mayReturn = (voter: ObservedMember) =>
    !voter.isHealthy && voter.unhealthyFor < limit && !hasReturned(voter, members);
  return voters.some((voter) => !wanted.includes(voter) && mayReturn(voter));
}

function hasZoneMajority(voters: readonly ObservedMember[]): boolean {
  // Two members cannot run at one address. If the member list says so, one of them has moved to an
  // unknown host, so they count as one member of the listed host.
  const placeOf = ({ id, zone, peerURLs }: ObservedMember) => (zone ? id : peerURLs.join());
  const zones = [...groupBy(voters, failureDomain).values()];
  return zones.some((zone) => new Set(zone.map(placeOf)).size >= majoritySize(voters.length));
}

/** The members that must be promoted or demoted so that the voters are those in `wanted`. */
export function movedVotes(
  members: readonly ObservedMember[],
  wanted: readonly ObservedMember[],
): ObservedMember[] {
  const promoted = members.filter((member) => member.isLearner && wanted.includes(member));
  const demoted = members.filter((member) => !member.isLearner && !wanted.includes(member));
  return [...promoted, ...demoted];
}

/** The reason to remove `member` now, or null if it should stay. */
export function removalReason(
  member: ObservedMember,
  members: readonly ObservedMember[],
): string | null {
  const { isLearner, management, silentFor, stalledFor } = member;
  if (!isLearner || !management) return null;
  // A learner that makes no progress but still replies may be installing a large snapshot. Such a
  // learner gets the longer timeout, REMOVE_PERSISTENT_AFTER, even if it is a temporary member.
  const isOverdue = management.isTemporary && silentFor >= REMOVE_TEMPORARY_AFTER;
  if (isOverdue || stalledFor >= REMOVE_PERSISTENT_AFTER) {
    return 'it has made no progress for a long time';
  }
  if (silentFor < REMOVE_GONE_AFTER) return null;
  if (isLeaving(member)) return 'it has left';
  if (hasReturned(member, members)) return 'a new member has the same name and address';
  const learners = members.filter((other) => other.isLearner && other.management);
  const blocksJoining = silentFor >= REPLACE_AFTER && learners.length >= MAX_MANAGED_LEARNERS;
  return blocksJoining ? 'it does not answer, and the cluster is at its learner limit' : null;
}

export function isStopping({ management }: MemberRecord): boolean {
  return management?.isStopping === true;
}

/**
 * Whether the member may be chosen as a voter. A voter remains eligible even while it is down. A
 * manually managed learner is never eligible.
 */
function isCandidate(member: ObservedMember): boolean {
  if (!member.isLearner) return !isLeaving(member);
  return member.management !== undefined && member.isHealthy && !isStopping(member);
}

/** Whether the member is stopping and will not start again. */
function isLeaving(member: MemberRecord): boolean {
  return isStopping(member) && member.management?.isTemporary === true;
}

/**
 * Whether the replica that ran this member has rejoined at the same address with a new member id.
 * The name must match too, because a different replica may have reused the address.
 */
function hasReturned(
  { name, peerURLs }: ObservedMember,
  members: readonly ObservedMember[],
): boolean {
  const namesakes = members.filter((other) => other.isHealthy && other.name === name);
  return hasStarted({ name }) && hasAnyPeerUrl(namesakes, peerURLs);
}

function isHealthy(member: ObservedMember): boolean {
  return member.isHealthy;
}

/** Compares two lists by the first element in which they differ. False sorts before true. */
function compareLists(a: readonly (number | boolean)[], b: typeof a): number {
  const index = a.findIndex((element, at) => element !== b[at]);
  return index < 0 ? 0 : Number(a[index]) - Number(b[index]);
}
