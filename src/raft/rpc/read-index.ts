import { isMajorityWith } from '../follower-commit.js';
import { MAX_READ_ROUNDS, MAX_READS_PER_ROUND, type ReadIndexDone } from '../leader-state.js';
import type { LogIndex, MemberId, ReadIndexArgs, ReadIndexReply } from '../messages.js';
import type { Raft } from '../raft.js';
import type { WaitingRead } from '../waiting-requests.js';
import { confirmedRound, needsCommitIndex, sendHeartbeatTo } from './append-entries.js';

/**
 * Leader: begins a confirmation round for the waiting reads. Until the leader has committed an
 * entry of its own term (§8), the reads stay in `raft.waiting`. A read that is still there at its
 * deadline fails.
 */
export function beginReadRound(raft: Raft): void {
  // Check again whether the pending rounds are confirmed. A round may have been waiting for the
  // reply of a member that has since been removed from the cluster.
  if (raft.readRounds.areInFlight) raft.readRounds.confirm(confirmedRound(raft));
  if (!raft.readRounds.hasRoom || !raft.hasCommittedInTerm()) return;
  const reads = raft.waiting.takeReads(MAX_READS_PER_ROUND);
  if (reads.length === 0) return;
  raft.readRounds.begin(raft.readIndex, confirmOrWaitOn(raft, reads));
  for (const peer of raft.peers) sendHeartbeatTo(raft, peer);
  raft.readRounds.confirm(confirmedRound(raft)); // a single voter confirms itself
  // More reads may be waiting, so schedule the next round now. Normally a reply from a peer
  // triggers the next round, but a leader that is the only voter gets no such reply.
  if (reads.length === MAX_READS_PER_ROUND) raft.scheduleTurn();
}

/**
 * Returns the callback that finishes `reads` when their round is confirmed. If leadership is lost
 * before that, the reads are queued again for the next leader.
 */
function confirmOrWaitOn(raft: Raft, reads: readonly WaitingRead[]): ReadIndexDone {
  return (readIndex) => {
    if (readIndex === null) for (const read of reads) raft.waiting.addRead(read);
    else confirm(raft, reads, readIndex);
  };
}

function confirm(raft: Raft, reads: readonly WaitingRead[], readIndex: LogIndex): void {
  const now = raft.ports.clock.now();
  for (const read of reads) read.done(readIndex, now);
}

/**
 * Follower: sends one request to the leader for all waiting reads. While too many requests are in
 * flight, new reads wait for the next request.
 */
export function requestReadIndex(raft: Raft, leader: MemberId): void {
  if (raft.openReadIndexRequests >= MAX_READ_ROUNDS) return;
  const reads = raft.waiting.takeReads();
  if (reads.length > 0) raft.spawn(() => readIndexFrom(raft, leader, reads));
}

/**
 * Asks the leader for a read index. Each RPC runs in its own task. The reply is valid only for
 * reads that arrived before the request was sent.
 */
async function readIndexFrom(
  raft: Raft,
  leader: MemberId,
  reads: readonly WaitingRead[],
): Promise<void> {
  const args: ReadIndexArgs = { term: raft.currentTerm, originId: raft.id };
  raft.openReadIndexRequests++;
  const reply = await raft.replyInTerm(raft.ports.transport.readIndex(leader, args));
  raft.openReadIndexRequests--;
  if (!raft.waiting.isEmpty) raft.scheduleTurn();
  if (reply && !raft.stopped) raft.observeTerm(reply.term);
  if (reply && reply.readIndex > 0) {
    confirm(raft, reads, reply.readIndex);
    return;
  }
  for (const read of reads) raft.waiting.addRead(read);
  // If the term has changed, ask the new leader at once. Otherwise back off.
  if (raft.currentTerm > args.term) raft.scheduleTurn();
  else raft.waiting.backoffUntil = raft.ports.clock.now() + raft.options.heartbeatIntervalMs;
  if (raft.stopped) raft.waiting.failAll();
}

/**
 * Receiver: replies when a majority has confirmed that this member is still the leader, or when the
 * confirmation has failed.
 */
export async function answerReadIndex(
  raft: Raft,
  args: ReadIndexArgs,
): Promise<ReadIndexReply | null> {
  if (raft.stopped) return null;
  const readIndex = await new Promise<number | null>((done) => {
    addForwardedRead(raft, args, done);
  });
  return raft.stopped ? null : { term: raft.currentTerm, readIndex: readIndex ?? 0 };
}

function addForwardedRead(raft: Raft, args: ReadIndexArgs, done: ReadIndexDone): void {
  if (raft.role !== 'leader' || raft.currentTerm !== args.term) {
    done(null);
    return;
  }
  // The requesting member asks again if this leader cannot confirm the read in time.
  const deadline = raft.ports.clock.now() + raft.options.electionTimeoutMs;
  const onRead: ReadIndexDone = (readIndex) => {
    awaitCommitAt(raft, args.originId, readIndex ?? 0);
    done(readIndex);
  };
  if (isConfirmedBy(raft, args.originId)) {
    onRead(raft.readIndex);
    return;
  }
  raft.waiting.addRead({ deadline, done: onRead });
  raft.scheduleTurn();
}

/**
 * Whether a ReadIndex request from `origin` in the current term can be answered without a
 * confirmation round. That is the case if `origin` and this leader form a majority, as they do
 * in a cluster with three voters.
 *
 * Both members were still in this term after the reads began: `origin` was in it when it sent the
 * request, and this leader is in it now. A leader of a later term needs the vote of one of them, so
 * no such leader existed when the reads began.
 */
function isConfirmedBy(raft: Raft, origin: MemberId): boolean {
  return raft.hasCommittedInTerm() && isMajorityWith(raft, origin);
}

/**
 * Records that a client of `peer` is waiting for the peer to apply the entry at `index`. The leader
 * then notifies the peer as soon as that entry is committed.
 */
function awaitCommitAt(raft: Raft, peer: MemberId, index: number): void {
  const progress = raft.progress.get(peer);
  if (!progress) return;
  progress.awaitCommit(index);
  if (needsCommitIndex(raft, peer, progress)) raft.scheduleTurn();
}
