import { mayFollow } from './configuration.js';
import { type Configuration, type LogEntry, withoutOutgoing } from './messages.js';
import type { Raft } from './raft.js';
import { sendHeartbeatTo } from './rpc/append-entries.js';
import { bestSuccessor, sendTimeoutNow } from './rpc/timeout-now.js';

/*
 * Membership changes. A configuration is a log entry, and takes effect as soon as it is appended.
 * This is safe because the quorums of two consecutive configurations overlap, provided that the
 * following rules are kept:
 *
 *   1. A configuration is appended only after the previous one was committed.
 *   2. A leader commits an entry of its own term before it appends a change. Otherwise two leaders
 *      could append different changes whose majorities do not overlap, and one leader could
 *      overwrite the other's change.
 *   3. A change either adds or removes at most one voter (thesis 4.1), or is a joint change (§6). A
 *      joint change takes two entries: one with the old and the new voters, and one with only the
 *      new voters.
 *   4. When an entry is deleted from the log, the configuration before it takes effect again.
 *
 * README.md explains these rules. The entry that adds the second voter of a cluster is committed
 * under a special rule: see configuration.ts.
 */

/** Why a change was not appended. */
export type ChangeRefusal = 'notLeader' | 'nothingCommittedInTerm' | 'changeInProgress';

/** Returns why a change cannot be appended now, or null if it can. */
export function changeRefusal(raft: Raft): ChangeRefusal | null {
  return entryRefusal(raft) ?? (raft.configuration.outgoingVoters ? 'changeInProgress' : null);
}

/** Checks rules 1 and 2 above. */
function entryRefusal(raft: Raft): ChangeRefusal | null {
  if (raft.stopped || raft.role !== 'leader' || !raft.isVoter || raft.leadershipTransfer.active) {
    return 'notLeader';
  }
  if (!raft.hasCommittedInTerm()) return 'nothingCommittedInTerm';
  return raft.log.configurationIndex > raft.commitIndex ? 'changeInProgress' : null;
}

/** Appends a membership change. @param payload the command for the state machine */
export function changeConfiguration(
  raft: Raft,
  next: Configuration,
  payload: Uint8Array,
): LogEntry | ChangeRefusal {
  const refusal = changeRefusal(raft);
  if (refusal) return refusal;
  return appendConfiguration(raft, next, payload);
}

/** Ends a joint change whose first entry is committed, even if a previous leader began it. */
export function completeJointChange(raft: Raft): void {
  if (!raft.configuration.outgoingVoters || entryRefusal(raft)) return;
  appendConfiguration(raft, withoutOutgoing(raft.configuration), Buffer.alloc(0));
}

function appendConfiguration(raft: Raft, next: Configuration, payload: Uint8Array): LogEntry {
  raft.check(
    mayFollow(raft.configuration, next),
    () => 'a configuration is invalid, or cannot follow the one before it',
  );
  raft.scheduleTurn();
  return raft.appendToLog(payload, next);
}

/**
 * Stops sending the log to removed peers that do not reply. Removed peers that do reply are dropped
 * once they know of their removal.
 */
export function dropRemovedPeers(raft: Raft): void {
  const now = raft.ports.clock.now();
  for (const [peer, { removal }] of raft.progress) {
    if (removal !== null && removal.index <= raft.commitIndex && removal.deadline <= now) {
      raft.progress.delete(peer);
    }
  }
}

/**
 * A leader that is removed or demoted to a learner remains leader until that change is committed,
 * but no longer counts itself towards a majority (thesis 4.2.2). Once the change is committed, the
 * leader sends the commit index to the peers, asks one of them to start an election, and steps
 * down.
 *
 * @returns whether this member has stepped down
 */
export function stepDownIfRemoved(raft: Raft): boolean {
  if (raft.isVoter || raft.log.configurationIndex > raft.commitIndex) return false;
  raft.ports.logger.info({ term: raft.currentTerm }, 'stepping down, this member is not a voter');
  for (const peer of raft.progress.keys()) sendHeartbeatTo(raft, peer);
  const successor = bestSuccessor(raft);
  if (successor !== null) sendTimeoutNow(raft, successor);
  raft.becomeFollower(raft.currentTerm, null);
  return true;
}
