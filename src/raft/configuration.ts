import type { RaftLog } from './log.js';
import type { Configuration, LogIndex, MemberId, Role, Term } from './messages.js';

/** The size of a majority of `voters` members. */
export function majorityOf(voters: number): number {
  return Math.floor(voters / 2) + 1;
}

/** Whether `claim` holds for a majority of `voters`. */
export function hasQuorum(
  voters: readonly MemberId[],
  claim: (voter: MemberId) => boolean,
): boolean {
  let agreeing = 0;
  for (const voter of voters) if (claim(voter)) agreeing++;
  return agreeing >= majorityOf(voters.length);
}

/**
 * The highest value that a majority of `voters` has reached, such as the highest index that is on a
 * majority's disks.
 */
export function quorumReached(
  voters: readonly MemberId[],
  reached: (voter: MemberId) => number,
): number {
  let highest = 0;
  for (const voter of voters) {
    const value = reached(voter);
    if (value > highest && hasQuorum(voters, (other) => reached(other) >= value)) highest = value;
  }
  return highest;
}

/**
 * Whether the configurations differ by at most one voter, so that each majority of one has a member
 * in common with each majority of the other (thesis 4.1). Also checks that `to` is well-formed.
 */
export function isOneStep(from: Configuration, to: Configuration): boolean {
  const changed =
    difference(from.voters, to.voters).length + difference(to.voters, from.voters).length;
  const isOrdered = [to.voters, to.learners].every((ids) =>
    ids.every((id, at) => at === 0 || id > ids[at - 1]!),
  );
  return (
    changed <= 1 &&
    to.voters.length > 0 &&
    isOrdered &&
    !to.learners.some((id) => to.voters.includes(id))
  );
}

function difference(a: readonly MemberId[], b: readonly MemberId[]): MemberId[] {
  return a.filter((id) => !b.includes(id));
}

/*
 * The rule of the lone voter. In a cluster with one voter, the entry that adds a second voter is
 * committed by the first one alone, as soon as it is on its disk. By the thesis the entry would
 * need both voters, but the second one can only be started after it was added. This is safe: no
 * other member can have been leader before, and none can become leader afterwards without the vote
 * of the first, which it gives only to candidates that have the entry. README.md says more.
 */

interface Voter {
  readonly id: MemberId;
  readonly log: RaftLog;
  readonly role: Role;
  readonly commitIndex: LogIndex;
  readonly currentTerm: Term;
}

/**
 * Whether this leader is a lone voter that adds a second one, and the entry is not committed yet:
 * its own disk is the majority.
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

/** The index through which a starting member knows its log to be committed by the rule above. */
export function committedAlone(log: RaftLog, id: MemberId): LogIndex {
  const changes = log.changesAfter(log.marker.index);
  return changes.findLast(({ index }) => wasAlone(log, index, id))?.index ?? log.marker.index;
}

/** Whether `id` was the only voter before the entry at `index`. */
function wasAlone(log: RaftLog, index: LogIndex, id: MemberId): boolean {
  const { voters } = log.configurationAt(index - 1);
  return voters.length === 1 && voters[0] === id;
}
