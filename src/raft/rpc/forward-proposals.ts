import { NotLeaderError, OverloadedError } from '../errors.js';
import type { ForwardProposalsArgs, ForwardProposalsReply, MemberId } from '../messages.js';
import { proposalRefusal } from '../proposals.js';
import type { Raft } from '../raft.js';
import type { WaitingProposal } from '../waiting-requests.js';

const LEADER_OVERLOADED =
  'the leader has too many proposals that are not applied yet; try again later';

/** Follower: forwards the waiting proposals to the leader, in as few messages as possible. */
export function forwardWaiting(raft: Raft, leader: MemberId): void {
  const proposals = raft.waiting.takeProposals();
  for (let from = 0; from < proposals.length;) {
    const batch = takeBatch(proposals, from, raft.options.maxAppendBytes);
    from += batch.length;
    raft.spawn(() => forwardProposalsTo(raft, leader, batch));
  }
}

function takeBatch(
  proposals: readonly WaitingProposal[],
  from: number,
  maxBytes: number,
): WaitingProposal[] {
  const batch: WaitingProposal[] = [];
  let bytes = 0;
  for (const proposal of proposals.slice(from)) {
    if (batch.length > 0 && bytes + proposal.payload.length > maxBytes) break;
    batch.push(proposal);
    bytes += proposal.payload.length;
  }
  return batch;
}

/**
 * Sends one batch of proposals to the leader. Each RPC runs in its own task. If the term ends
 * before the reply arrives, this function stops waiting, because the old leader may never reply. It
 * then reports the outcome as unknown: only the next leader's log can show whether the proposals
 * were appended.
 */
async function forwardProposalsTo(
  raft: Raft,
  leader: MemberId,
  batch: readonly WaitingProposal[],
): Promise<void> {
  const term = raft.currentTerm;
  const proposals = batch.map(({ payload }) => payload);
  const args: ForwardProposalsArgs = { term, originId: raft.id, proposals };
  const reply = await raft.replyInTerm(raft.ports.transport.forwardProposals(leader, args));
  if (reply && !raft.stopped) raft.observeTerm(reply.term);
  for (const [position, proposal] of batch.entries()) {
    if (!reply) {
      proposal.done({ kind: 'unknown', term });
    } else if (reply.firstIndex > 0) {
      proposal.done({ kind: 'appended', index: reply.firstIndex + position, term });
    } else if (reply.notLeader) {
      waitForLeader(raft, proposal);
    } else {
      proposal.done({ kind: 'refused', error: new OverloadedError(LEADER_OVERLOADED) });
    }
  }
}

/**
 * Queues a proposal again, to be resent after a short backoff. This is safe because the proposal
 * was certainly not appended.
 */
function waitForLeader(raft: Raft, proposal: WaitingProposal): void {
  raft.waiting.backoffUntil = raft.ports.clock.now() + raft.options.heartbeatIntervalMs;
  raft.waiting.addProposal(proposal);
  if (raft.stopped) raft.waiting.failAll();
}

/**
 * Receiver: appends the proposals and replies with the index of the first one, without waiting for
 * the commit. The member that forwarded them learns of the commit from a later AppendEntries.
 * Rejects with MalformedMessageError, and appends nothing, when a proposal cannot be decoded.
 */
export async function answerForwardProposals(
  raft: Raft,
  args: ForwardProposalsArgs,
): Promise<ForwardProposalsReply | null> {
  const proposals = args.proposals.map((payload) =>
    raft.ports.stateMachine.admitProposal(payload, args.originId),
  );
  return raft.guard(() => handleForwardProposals(raft, { ...args, proposals })) ?? null;
}

/**
 * Appends all proposals or none. They must have been forwarded in the current term. Proposals from
 * an earlier term could be duplicates, because the follower may have resent them after the leader
 * changed.
 */
function handleForwardProposals(raft: Raft, args: ForwardProposalsArgs): ForwardProposalsReply {
  const term = raft.currentTerm;
  if (args.term !== term) return { term, firstIndex: 0, notLeader: true };
  const refusal = proposalRefusal(raft);
  if (refusal) return { term, firstIndex: 0, notLeader: refusal instanceof NotLeaderError };
  const firstIndex = raft.log.lastIndex + 1;
  for (const payload of args.proposals) raft.appendToLog(payload);
  raft.scheduleTurn();
  raft.progress.get(args.originId)?.awaitCommit(raft.log.lastIndex);
  return { term, firstIndex, notLeader: false };
}
