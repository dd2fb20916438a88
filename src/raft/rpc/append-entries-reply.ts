/*
 * Writes and reads the replies to AppendEntries. The fields `hintIndex` and `needsSnapshot` have
 * one meaning in a successful reply and another in a rejection, so only this file uses them.
 */
import type { AppendEntriesReply, LogIndex, Term } from '../messages.js';
import type { Raft } from '../raft.js';

/** The last index at which a follower's log may match the leader's, and the term at that index. */
export interface ConflictHint {
  readonly index: LogIndex;
  readonly term: Term;
}

const NO_HINT: ConflictHint = { index: 0, term: 0 };

export function acceptance(raft: Raft): AppendEntriesReply {
  return {
    term: raft.currentTerm,
    success: true,
    hintIndex: raft.neededSnapshot ?? 0,
    hintTerm: 0,
    needsSnapshot: raft.neededSnapshot !== null,
    isWatched: raft.ports.stateMachine.isWatched,
    hasDiverged: false,
    commitIndex: raft.commitIndex,
  };
}

/**
 * Reads a successful reply. If the follower's state machine is damaged, returns the index that a
 * snapshot must reach to replace it. Otherwise returns null.
 */
export function neededSnapshotOf(reply: AppendEntriesReply): LogIndex | null {
  return reply.needsSnapshot ? reply.hintIndex : null;
}

export function rejection(raft: Raft, hint = NO_HINT): AppendEntriesReply {
  return {
    term: raft.currentTerm,
    success: false,
    hintIndex: hint.index,
    hintTerm: hint.term,
    needsSnapshot: false,
    isWatched: false,
    hasDiverged: false,
    commitIndex: raft.commitIndex,
  };
}

export function conflictHintOf(rejected: AppendEntriesReply): ConflictHint {
  return { index: rejected.hintIndex, term: rejected.hintTerm };
}

/** The rejection of a follower that has joined with an empty log. */
export function firstSnapshotRequest(raft: Raft): AppendEntriesReply {
  return { ...rejection(raft), needsSnapshot: true };
}

export function asksForFirstSnapshot(rejected: AppendEntriesReply): boolean {
  return rejected.needsSnapshot;
}
