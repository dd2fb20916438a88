import { NotLeaderError, OverloadedError } from './errors.js';
import type { Raft } from './raft.js';

/** What the reserve adds to the limits, as a part of `maxUncommittedBytes`. */
const RESERVE_PART = 0.5;

/**
 * Why this member cannot append proposals now, or null.
 *
 * @param usesReserve they come from clients that have not caused the overload
 */
export function proposalRefusal(raft: Raft, usesReserve = false): Error | null {
  // A leader without a vote is about to step down, and its successor might lack further entries.
  if (raft.role !== 'leader' || raft.transfer.underWay || !raft.isVoter) {
    return new NotLeaderError('this member does not take proposals now');
  }
  if (usesReserve) {
    const { maxLogBytes, maxUncommittedBytes } = raft.options;
    const unappliedBytes = raft.log.bytesBetween(raft.lastApplied, raft.log.lastIndex);
    if (unappliedBytes < maxLogBytes + (1 + RESERVE_PART) * maxUncommittedBytes) return null;
  }
  if (raft.isApplyingTooSlowly) {
    return new OverloadedError('too much is committed and not applied yet; try again later');
  }
  if (raft.uncommittedBytes < raft.options.maxUncommittedBytes) return null;
  return new OverloadedError(
    `${raft.uncommittedBytes} bytes of proposals are not committed yet; try again later`,
  );
}

/** Leader: appends the waiting proposals. */
export function appendWaiting(raft: Raft): void {
  for (const proposal of raft.waiting.takeProposals()) {
    const refusal = proposalRefusal(raft, proposal.usesReserve);
    // While the leadership moves, proposals wait.
    if (refusal instanceof NotLeaderError) {
      raft.waiting.addProposal(proposal);
    } else if (refusal) {
      proposal.done({ kind: 'refused', error: refusal });
    } else {
      proposal.done({
        kind: 'appended',
        index: raft.appendToLog(proposal.payload).index,
        term: raft.currentTerm,
      });
    }
  }
}
