import { formatId } from '../lib/ids.js';
import { DivergedError } from './errors.js';
import type {
  AppendEntriesArgs,
  EntryId,
  LogIndex,
  LogSummary,
  MemberId,
  Term,
} from './messages.js';
import type { Raft } from './raft.js';

/*
 * Raft assumes that a disk never loses data. If a majority of the voters is rolled back to disk
 * snapshots, that majority commits different entries at indexes that were already committed, and
 * may even reuse terms. The log of a member that kept its data has then diverged from the
 * majority's logs. The checks in this file keep members with diverged logs apart. They are an
 * addition to Figure 2 of the Raft paper, and README.md explains why they work.
 */

/**
 * After a member has rejected a leader because their logs have diverged, the member shuts down
 * unless it finds another leader within this many election timeouts.
 */
const DIVERGED_TIMEOUTS = 5;

/**
 * Compares the log of a leader or candidate with the log of this member, including their compacted
 * parts. Two different entries at the same index count as a divergence if they have the same term,
 * or if this member has committed that index.
 *
 * @returns the first index at which the logs are known to have diverged, or null
 */
export function findDivergence({ log, commitIndex }: Raft, other: LogSummary): LogIndex | null {
  // The logs have diverged if the other log has a later term at an index that this member has
  // committed. This check works even if the two term histories cover different ranges of indexes,
  // because terms never decrease along a log.
  const latest = other.termHistory.at(-1);
  if (latest && latest.index <= commitIndex && latest.term > log.termAt(commitIndex)!) {
    return latest.index;
  }
  const own = log.summary();
  const lastIndex = Math.min(own.lastIndex, other.lastIndex);
  const indexes = [...own.termHistory, ...other.termHistory]
    .map(({ index }) => index)
    .filter((index) => index <= lastIndex)
    .sort((a, b) => a - b);
  for (const index of indexes) {
    const ours = own.termHistory.findLast((entry) => entry.index <= index);
    const theirs = other.termHistory.findLast((entry) => entry.index <= index);
    if (ours && theirs && cannotReplace(ours, theirs, index <= commitIndex)) return index;
  }
  return null;
}

function cannotReplace(ours: EntryId, theirs: EntryId, isCommitted: boolean): boolean {
  return ours.term === theirs.term ? ours.checksum !== theirs.checksum : isCommitted;
}

/**
 * Like findDivergence, but checks the entries in an AppendEntries request and the entry at its
 * prevLogIndex. This also detects a leader whose machine was restored from a VM snapshot that
 * includes RAM. Such a leader continues in the same term.
 */
export function findDivergentEntry(raft: Raft, args: AppendEntriesArgs): LogIndex | null {
  const { prevLogIndex: index, prevLogTerm: term, prevLogChecksum: checksum } = args;
  if (checksum !== 0 && conflictsWithLog(raft, { index, term, checksum })) return index;
  for (const entry of args.entries) {
    if (entry.index > raft.log.lastIndex) break;
    if (conflictsWithLog(raft, entry)) return entry.index;
  }
  return null;
}

function conflictsWithLog({ log, commitIndex }: Raft, theirs: EntryId): boolean {
  const { index } = theirs;
  const term = log.termAt(index);
  if (term === null) return false;
  const checksum = log.checksumAt(index) || theirs.checksum;
  return cannotReplace({ index, term, checksum }, theirs, index <= commitIndex);
}

/**
 * Called on a leader. Returns true if a follower's commit index shows that this leader has lost
 * state. That is the case if the leader lacks the entry at that index. It is also the case if the
 * entry is from the current term, but the leader has neither committed the entry nor announced it
 * as saved.
 */
export function hasForgottenCommit(leader: Raft, followerCommit: LogIndex): boolean {
  if (followerCommit <= leader.readIndex) return false;
  const term = leader.log.termAt(followerCommit);
  return term === null || term === leader.currentTerm;
}

/**
 * Whether this member must ignore the leader of `term`. The caller ensures that `term` is at least
 * currentTerm. A rejected leader is remembered, because its later messages may not reveal the
 * divergence.
 *
 * @param divergedIndex the index at which the leader's message shows a divergence, or null
 * @throws DivergedError under the condition that is described at onDivergedCluster
 */
export function rejectsLeader(
  raft: Raft,
  { term, leaderId }: { readonly term: Term; readonly leaderId: MemberId },
  divergedIndex: LogIndex | null,
): boolean {
  const isKnown = raft.divergedLeader?.term === term && raft.divergedLeader.leaderId === leaderId;
  if (!isKnown) {
    if (divergedIndex === null) return false;
    raft.divergedLeader = { term, leaderId };
    raft.ports.logger.error(
      { leaderId: formatId(leaderId), term, index: divergedIndex, commitIndex: raft.commitIndex },
      'rejecting a leader whose log has diverged from the log of this member',
    );
  }
  onDivergedCluster(raft, leaderId);
  return true;
}

/**
 * Called whenever a message shows that `peer` belongs to a working cluster whose log has diverged
 * from this member's log. This member does not stop at once, because it may itself be part of a
 * majority that is still electing a leader.
 *
 * @throws DivergedError if this member has found no other leader within DIVERGED_TIMEOUTS election
 *   timeouts
 */
export function onDivergedCluster(raft: Raft, peer: MemberId): void {
  const now = raft.ports.clock.now();
  if (raft.leaderId === peer) raft.becomeFollower(raft.currentTerm, null);
  if (raft.hasActiveLeader()) return raft.ports.onDivergence?.(peer);
  raft.divergedSince ??= now;
  if (now - raft.divergedSince < DIVERGED_TIMEOUTS * raft.options.electionTimeoutMs) return;
  throw new DivergedError(peer, raft.commitIndex);
}
