import { hasQuorum } from './configuration.js';
import type { Progress } from './leader-state.js';
import type { RaftLog } from './log.js';
import type { LogIndex, MemberId, Term } from './messages.js';

/*
 * Lets a follower commit entries by itself, which is an addition to Figure 2 of the Raft paper. If
 * the leader and one follower form a majority, the leader announces the last index that is on its
 * own disk. That follower then commits what both have stored, one round trip before the leader
 * could report the commit. README.md explains why this is safe.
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

/** Whether this leader and `peer` are a majority, as among three voters. */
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
  // Announcing an index has a cost, because linearizable reads must then wait for that index. So
  // the leader announces it only to a peer on which a request or a watch may be waiting for a
  // commit.
  if (isChanging || !progress.isAwaitingCommit || progress.mode !== 'replicate') return 0;
  if (!isMajorityWith(leader, peer)) return 0;
  // Announce only entries that were sent to the peer, to avoid flooding a peer that does not reply.
  return Math.min(disk.savedIndex, progress.nextIndex - 1);
}

/**
 * On a follower: the last entry that is on both its disk and the leader's, if that entry is from
 * the current term. Otherwise 0.
 */
export function committedWithLeader(follower: State): LogIndex {
  const { leaderSavedIndex, disk, log, currentTerm } = follower;
  const index = Math.min(leaderSavedIndex, disk.savedIndex);
  return log.termAt(index) === currentTerm ? index : 0;
}
