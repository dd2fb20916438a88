import { majoritySize } from '../lib/voters.js';
import type { RaftLog } from './log.js';
import {
  type Configuration,
  isWellFormed,
  type LogIndex,
  type MemberId,
  type Role,
  type Term,
} from './messages.js';

/**
 * Returns the sets of voters. A decision needs a majority in each set. There are two sets during a
 * joint change (§6), and one set otherwise.
 */
export function voterSets({ voters, outgoingVoters }: Configuration): (readonly MemberId[])[] {
  return outgoingVoters ? [voters, outgoingVoters] : [voters];
}

/** Whether `id` counts towards a majority. */
export function hasVote({ voters, outgoingVoters }: Configuration, id: MemberId): boolean {
  return voters.includes(id) || outgoingVoters?.includes(id) === true;
}

/**
 * Whether `claim` holds for a majority of each set of voters. This is a hot path, so it does not
 * allocate.
 */
export function hasQuorum(
  { voters, outgoingVoters }: Configuration,
  claim: (voter: MemberId) => boolean,
): boolean {
  return hasMajority(voters, claim) && (!outgoingVoters || hasMajority(outgoingVoters, claim));
}

/**
 * Returns the highest value that a majority of each set of voters has reached. For example, if
 * `reached` returns the last index on a voter's disk, the result is the highest index that a quorum
 * has stored.
 */
export function quorumReached(
  { voters, outgoingVoters }: Configuration,
  reached: (voter: MemberId) => number,
): number {
  const value = majorityReached(voters, reached);
  return outgoingVoters ? Math.min(value, majorityReached(outgoingVoters, reached)) : value;
}

function hasMajority(voters: readonly MemberId[], claim: (voter: MemberId) => boolean): boolean {
  let agreeing = 0;
  for (const voter of voters) if (claim(voter)) agreeing++;
  return agreeing >= majoritySize(voters.length);
}

function majorityReached(
  voters: readonly MemberId[],
  reached: (voter: MemberId) => number,
): number {
  let highest = 0;
  for (const voter of voters) {
    const value = reached(voter);
    if (value > highest && hasMajority(voters, (other) => reached(other) >= value)) highest = value;
  }
  return highest;
}

/**
 * Whether the configuration `to` may follow the configuration `from` in a log. It may if it adds or
 * removes at most one voter, or if it begins or ends a joint change. Every quorum of `from` then
 * overlaps every quorum of `to` (§6, thesis 4.1).
 */
export function mayFollow(from: Configuration, to: Configuration): boolean {
  if (!isWellFormed(to)) return false;
  if (from.outgoingVoters) return !to.outgoingVoters && distance(from.voters, to.voters) === 0;
  if (to.outgoingVoters) return distance(from.voters, to.outgoingVoters) === 0;
  return distance(from.voters, to.voters) <= 1;
}

/** The number of members that are in only one of the lists. */
function distance(a: readonly MemberId[], b: readonly MemberId[]): number {
  return 2 * new Set([...a, ...b]).size - a.length - b.length;
}

/*
 * The lone voter rule: in a cluster with one voter, the entry that adds a second voter is committed
 * as soon as it is on the first voter's disk. According to the Raft thesis, both voters would have
 * to store the entry. That is impossible here, because the second voter can be started only after
 * it has been added.
 *
 * The rule is safe for two reasons. Before the entry, no other member can have been leader. After
 * the entry, another member can become leader only with the vote of the first voter, and the first
 * voter votes only for candidates that have the entry.
 * See README.md for details.
 */

interface Voter {
  readonly id: MemberId;
  readonly log: RaftLog;
  readonly role: Role;
  readonly commitIndex: LogIndex;
  readonly currentTerm: Term;
}

/**
 * Whether this leader was the only voter when it appended an entry that adds a second voter, and
 * that entry is still uncommitted. In that case, the leader's own disk counts as the majority.
 */
export function commitsAlone({ id, log, role, commitIndex, currentTerm }: Voter): boolean {
  const change = log.configurationIndex;
  return (
    role === 'leader' &&
    change > commitIndex &&
    log.termAt(change) === currentTerm &&
    wasAlone(log, change, id)
  );
}

/**
 * Called when a member starts. Returns the index through which the member's log is known to be
 * committed according to the lone voter rule.
 */
export function committedAlone(log: RaftLog, id: MemberId): LogIndex {
  const changes = log.changesAfter(log.marker.index);
  return changes.findLast(({ index }) => wasAlone(log, index, id))?.index ?? log.marker.index;
}

/**
 * Whether `id` was the only voter before the entry at `index`. False if that entry is part of a
 * joint change.
 */
function wasAlone(log: RaftLog, index: LogIndex, id: MemberId): boolean {
  const { voters, outgoingVoters } = log.configurationAt(index - 1);
  if (outgoingVoters || log.configurationAt(index).outgoingVoters) return false;
  return voters.length === 1 && voters[0] === id;
}
