import { NotLeaderError, OverloadedError } from './errors.js';
import type { Raft } from './raft.js';

/** Returns the reason why this member cannot append proposals now, or null if it can. */
export function proposalRefusal(raft: Raft): Error | null {
  // A leader that is no longer a voter is about to step down. It accepts no proposals, because its
  // successor might not receive the resulting entries.
  if (raft.role !== 'leader' || raft.leadershipTransfer.active || !raft.isVoter) {
    return new NotLeaderError('this member does not accept proposals now');
  }
  const { maxLogBytes, maxUncommittedBytes } = raft.options;
  const unappliedBytes = raft.log.bytesBetween(raft.lastApplied, raft.log.lastIndex);
  if (unappliedBytes < maxLogBytes + maxUncommittedBytes) return null;
  return new OverloadedError(
    `${unappliedBytes} bytes of proposals are not applied yet; try again later`,
  );
}

/** On the leader: appends the waiting proposals to the log. */
export function appendWaiting(raft: Raft): void {
  for (const proposal of raft.waiting.takeProposals()) {
    const refusal = proposalRefusal(raft);
    // Proposals wait during a leadership transfer.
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
