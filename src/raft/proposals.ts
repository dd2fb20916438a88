import { NotLeaderError, OverloadedError } from './errors.js';
import type { Raft } from './raft.js';

/** Why this member cannot append proposals now, or null. */
export function proposalRefusal(raft: Raft): Error | null {
  if (raft.role !== 'leader' || raft.transfer.underWay) {
    return new NotLeaderError('this member does not take proposals now');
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
    const refusal = proposalRefusal(raft);
    // During a leadership transfer, proposals wait for its end.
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
