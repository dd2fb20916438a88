import { hasQuorum } from './configuration.js';
import type { Progress } from './leader-state.js';
import type { RaftLog } from './log.js';
import type { LogIndex, MemberId, Term } from './messages.js';

/*
 * The rules in this file let a follower commit entries by itself. They are an addition to Figure 2
 * of the Raft paper. If the leader and one follower form a majority, the leader announces the last
 * index that is on its own disk. That follower then commits the entries that both have stored, one
 * round trip before the leader could report the commit. README.md explains why this is safe.
 */

/** The fields of class `Raft` that these rules read. */
interface State {
  readonly id: MemberId;
  readonly currentTerm: Term;
  readonly log: RaftLog;
  readonly commitIndex: LogIndex;
  readonly disk: { readonly savedIndex: LogIndex };
  readonly leaderSavedIndex: LogIndex;
}

/**
 * Whether this leader and `peer` together form a majority, as they do if there are three voters.
 */
export function isMajorityWith({ id, log }: State, peer: MemberId): boolean {
  return hasQuorum(log.configuration, (voter) => voter === id || voter === peer);
}

/**
 * On the leader: the index through which `peer` may commit the entries that it has stored. Returns
 * 0 if the peer may not commit by itself.
 */
export function announceableIndex(leader: State, peer: MemberId, progress: Progress): LogIndex {
  const { log, commitIndex, disk } = leader;
  const isChanging = log.configurationIndex > commitIndex || log.configuration.outgoingVoters;
  // Announcing an index has a cost: linearizable reads must then wait until that index is applied.
  // The leader therefore announces an index only if a request or a watch on the peer may be waiting
  // for a commit.
  if (isChanging || !progress.isAwaitingCommit || progress.mode !== 'replicate') return 0;
  if (!isMajorityWith(leader, peer)) return 0;
  // The leader sends the peer a message whenever the result of this function rises. Limit the
  // result to the entries that were already sent to the peer. Otherwise a peer that has stopped
  // replying, and so gets no more entries, would still be sent a message after every disk write.
  return Math.min(disk.savedIndex, progress.nextIndex - 1);
}

/**
 * Called on a follower. Returns the index of the last entry that both the follower and the leader
 * have on disk. Returns 0 if that entry is not from the current term.
 */
export function committedWithLeader(follower: State): LogIndex {
  const { leaderSavedIndex, disk, log, currentTerm } = follower;
  const index = Math.min(leaderSavedIndex, disk.savedIndex);
  return log.termAt(index) === currentTerm ? index : 0;
}
