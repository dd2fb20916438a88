import { formatId } from '../../lib/ids.js';
import { hasQuorum } from '../configuration.js';
import { findDivergence } from '../divergence.js';
import type { MemberId, RequestVoteArgs, RequestVoteReply } from '../messages.js';
import type { Raft } from '../raft.js';

/**
 * Starts an election (§5.2). If pre-vote is enabled, a pre-vote comes first, except in a leadership
 * transfer.
 */
export function startElection(raft: Raft, leadershipTransfer = false): void {
  if (raft.options.preVote && !leadershipTransfer) {
    raft.becomePreCandidate();
    countVote(raft, raft.id);
    askForVotes(raft, raft.currentTerm + 1, true, false);
    return;
  }
  campaign(raft, leadershipTransfer);
}

/**
 * Begins a new term. Once the new term and this member's vote for itself are on disk, the member
 * counts that vote and requests votes from the others.
 */
function campaign(raft: Raft, leadershipTransfer: boolean): void {
  raft.becomeCandidate();
  const term = raft.currentTerm;
  raft.spawn(async () => {
    await raft.disk.untilHardStateSaved();
    onOwnVoteSaved(raft, term, leadershipTransfer);
  });
}

function onOwnVoteSaved(raft: Raft, term: number, leadershipTransfer: boolean): void {
  // Do nothing if this election has ended while the vote was being written.
  if (raft.stopped || raft.role !== 'candidate' || raft.currentTerm !== term) return;
  countVote(raft, raft.id);
  if (raft.role === 'candidate') askForVotes(raft, term, false, leadershipTransfer);
}

function askForVotes(
  raft: Raft,
  term: number,
  preVote: boolean,
  leadershipTransfer: boolean,
): void {
  const { lastIndex, lastTerm } = raft.log;
  const args = {
    term,
    candidateId: raft.id,
    lastLogIndex: lastIndex,
    lastLogTerm: lastTerm,
    preVote,
    leadershipTransfer,
    logSummary: raft.log.summary(),
  };
  for (const peer of raft.peers) raft.spawn(() => requestVoteFrom(raft, peer, args));
}

/** Sends one RequestVote and handles the reply. Each RPC runs in its own task. */
async function requestVoteFrom(raft: Raft, peer: MemberId, args: RequestVoteArgs): Promise<void> {
  const reply = await raft.ports.transport.requestVote(peer, args);
  if (reply && !raft.stopped) onRequestVoteReply(raft, peer, args, reply);
}

export function onRequestVoteReply(
  raft: Raft,
  peer: MemberId,
  args: RequestVoteArgs,
  reply: RequestVoteReply,
): void {
  if (raft.observeTerm(reply.term)) return;
  if (!reply.voteGranted) return;
  if (args.preVote) {
    // Ignore the reply if it belongs to an earlier election.
    if (raft.role !== 'preCandidate' || raft.currentTerm + 1 !== args.term) return;
  } else if (raft.role !== 'candidate' || raft.currentTerm !== args.term) {
    return;
  }
  countVote(raft, peer);
}

/**
 * Counts a vote, and advances the election if there is a majority. A duplicate reply from the same
 * voter is not counted twice.
 */
function countVote(raft: Raft, voter: MemberId): void {
  raft.votes.add(voter);
  if (!hasQuorum(raft.configuration, (member) => raft.votes.has(member))) return;
  if (raft.role === 'preCandidate') campaign(raft, false);
  else raft.becomeLeader();
}

/** Receiver: replies once this member's current term and its vote are on disk. */
export async function answerRequestVote(
  raft: Raft,
  args: RequestVoteArgs,
): Promise<RequestVoteReply | null> {
  const reply = raft.guard(() => handleRequestVote(raft, args));
  if (!reply) return null;
  await raft.disk.untilHardStateSaved();
  // If this member has moved on to a later term during the write, do not send the vote. A candidate
  // that won the old term with this vote would have to step down immediately.
  return raft.stopped || (reply.voteGranted && !args.preVote && raft.currentTerm !== args.term)
    ? null
    : reply;
}

/**
 * Implements the RequestVote box of Figure 2, with pre-vote (thesis 9.6). Ignores candidates while
 * there is a working leader (thesis 4.2.3).
 *
 * This member does not consult its own configuration before it votes (thesis 4.1), because the
 * candidate's configuration decides which votes count. A member that has just joined can therefore
 * vote before it has received its first snapshot, and the cluster may need that vote for a
 * majority.
 *
 * The vote of a newly joined member is safe, because that member is simply a voter with an empty
 * log. It has acknowledged no entries, and it cannot have voted before, because each added member
 * gets a new id. A candidate that lacks committed entries still cannot win, because every majority
 * includes a voter that has those entries.
 */
function handleRequestVote(raft: Raft, args: RequestVoteArgs): RequestVoteReply {
  const refusal = () => ({ term: raft.currentTerm, voteGranted: false });
  if (args.term < raft.currentTerm) return refusal();
  if (raft.hasActiveLeader() && !args.leadershipTransfer && args.candidateId !== raft.leaderId) {
    return refusal();
  }
  if (args.preVote) {
    // A pre-vote does not change the term, the vote or the election timeout.
    const couldVote =
      args.term > raft.currentTerm || raft.votedFor === null || raft.votedFor === args.candidateId;
    return { term: raft.currentTerm, voteGranted: couldVote && isElectable(raft, args) };
  }
  raft.observeTerm(args.term);
  // If this term already has a leader, the request is stale, because no other member can be elected
  // in that term.
  const isFree =
    raft.votedFor === args.candidateId || (raft.votedFor === null && raft.leaderId === null);
  if (!isFree || !isElectable(raft, args)) return refusal();
  if (raft.votedFor === null) {
    raft.votedFor = args.candidateId;
    raft.disk.saveHardState();
  }
  // Granting a vote restarts the election timeout.
  if (raft.leaderId === null) raft.lastHeardFromLeader = raft.ports.clock.now();
  return { term: raft.currentTerm, voteGranted: true };
}

/**
 * Whether this member may vote for the candidate. The candidate must have all committed entries
 * (§5.4.1). While this member is installing a snapshot, it votes for nobody.
 */
function isElectable(raft: Raft, args: RequestVoteArgs): boolean {
  const { lastLogTerm, lastLogIndex, logSummary, candidateId } = args;
  if (raft.pendingInstall !== null || !raft.log.isUpToDate(lastLogTerm, lastLogIndex)) return false;
  const index = logSummary ? findDivergence(raft, logSummary) : null;
  if (index === null) return true;
  raft.ports.logger.warn(
    { candidateId: formatId(candidateId), index },
    'refusing to vote for a candidate whose log has diverged from the log of this member',
  );
  return false;
}
