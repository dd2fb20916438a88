import { hasQuorum } from './configuration.js';
import type { Progress } from './leader-state.js';
import type { RaftLog } from './log.js';
import type { LogIndex, MemberId, Term } from './messages.js';

/*
 * The follower commit, an addition to Figure 2. If the leader and one follower are a majority, the
 * leader announces how far its own disk has the log. That follower then commits what it has stored,
 * a round trip before the leader could tell it. README.md has the argument.
 */

/** What these rules read of class `Raft`. */
interface State {
  readonly id: MemberId;
  readonly currentTerm: Term;
  readonly log: RaftLog;
  readonly commitIndex: LogIndex;
  readonly disk: { readonly savedIndex: LogIndex };
  readonly leaderSavedIndex: LogIndex;
}

/** Whether this leader and `peer` are a majority, as among three voters. */
export function isMajorityWith({ id, log }: State, peer: MemberId): boolean {
  return hasQuorum(log.configuration, (voter) => voter === id || voter === peer);
}

/** On the leader: the index through which `peer` may commit what it has stored. 0: it may not. */
export function announceableIndex(leader: State, peer: MemberId, progress: Progress): LogIndex {
  const { log, commitIndex, disk } = leader;
  const isChanging = log.configurationIndex > commitIndex || log.configuration.outgoingVoters;
  // Reads wait for what was announced. So it is announced only to a peer that gains by it.
  if (isChanging || !progress.isAwaitingCommit || progress.mode !== 'replicate') return 0;
  if (!isMajorityWith(leader, peer)) return 0;
  // Only entries that were sent to the peer, so that one which does not reply is not flooded.
  return Math.min(disk.savedIndex, progress.nextIndex - 1);
}

/** On a follower: the last entry on both disks, if it is of the leader's own term. Otherwise 0. */
export function committedWithLeader(follower: State): LogIndex {
  const { leaderSavedIndex, disk, log, currentTerm } = follower;
  const index = Math.min(leaderSavedIndex, disk.savedIndex);
  return log.termAt(index) === currentTerm ? index : 0;
}
