import { formatId } from '../../lib/ids.js';
import { RoutineWarning } from '../../lib/logger.js';
import { TransferError } from '../errors.js';
import { judgeHealth } from '../health.js';
import type { Progress } from '../leader-state.js';
import type { MemberId, TimeoutNowArgs, TimeoutNowReply } from '../messages.js';
import type { Raft } from '../raft.js';
import { startElection } from './request-vote.js';

/**
 * Transfers leadership to `target` (thesis 3.10). The leader appends no proposals until `settle` is
 * called.
 */
export function transferLeadership(
  raft: Raft,
  target: MemberId,
  settle: (error: Error | null) => void,
): void {
  if (raft.role !== 'leader' || raft.stopped) {
    settle(new TransferError('this member is not the leader'));
  } else if (target === raft.id) {
    settle(null);
  } else if (!raft.configuration.voters.includes(target)) {
    settle(new TransferError(`member ${formatId(target)} is not a voter of this cluster`));
  } else if (raft.progress.get(target)?.isDamaged) {
    settle(
      new TransferError(`the data of member ${formatId(target)} is damaged and is being replaced`),
    );
  } else {
    raft.leadershipTransfer.begin(
      target,
      raft.ports.clock.now() + raft.options.electionTimeoutMs,
      settle,
    );
    raft.scheduleTurn();
  }
}

/**
 * Returns the voter with the highest matchIndex. If there is a tie, returns the one that replied
 * most recently. Never returns a voter that is about to be removed or demoted, or whose data is
 * damaged. Returns null if no other voter qualifies, or if this member is not the leader.
 *
 * @param isCandidate returns true for the voters that may be chosen
 */
export function bestSuccessor(
  raft: Raft,
  isCandidate: (voter: MemberId) => boolean = () => true,
): MemberId | null {
  let best: [MemberId, Progress] | null = null;
  for (const peer of raft.configuration.voters.filter(isCandidate)) {
    const progress = raft.progress.get(peer);
    if (!progress || progress.isDamaged) continue;
    if (!best || isBetter(progress, best[1])) best = [peer, progress];
  }
  return best?.[0] ?? null;
}

function isBetter(a: Progress, b: Progress): boolean {
  if (a.matchIndex !== b.matchIndex) return a.matchIndex > b.matchIndex;
  return a.liveness.lastAckAt > b.liveness.lastAckAt;
}

/**
 * Transfers leadership when this leader cannot apply entries and therefore cannot respond to its
 * clients. This function is called repeatedly until another member is the leader.
 */
export function transferToBestPeer(
  raft: Raft,
  reason: 'its disk does not respond' | 'its data is damaged',
): void {
  const target = bestSuccessor(raft);
  if (raft.leadershipTransfer.active || target === null || !judgeHealth(raft, target).isHealthy) {
    return;
  }
  raft.ports.logger.warn(
    { term: raft.currentTerm, peer: formatId(target) },
    `this member is transferring leadership because ${reason}`,
  );
  transferLeadership(raft, target, (error) => {
    if (error) {
      raft.ports.logger.warn(
        { err: error, term: raft.currentTerm },
        RoutineWarning.transferAbandoned,
      );
    }
  });
}

/** Sends TimeoutNow to the target of the leadership transfer once that member has the whole log. */
export function continueLeadershipTransfer(raft: Raft): void {
  const { active } = raft.leadershipTransfer;
  if (!active || active.isTimeoutNowSent) return;
  if (raft.progress.get(active.target)?.matchIndex !== raft.log.lastIndex) return;
  active.isTimeoutNowSent = true;
  sendTimeoutNow(raft, active.target);
}

/**
 * Asks the peer to start an election at once. The voters take part in that election even though
 * there is a working leader.
 */
export function sendTimeoutNow(raft: Raft, peer: MemberId): void {
  const args = { term: raft.currentTerm, leaderId: raft.id };
  raft.spawn(() => timeoutNowTo(raft, peer, args));
}

/**
 * Sends one TimeoutNow message. Each RPC runs in its own task. If the message is lost, the
 * leadership transfer fails when its deadline passes.
 */
async function timeoutNowTo(raft: Raft, peer: MemberId, args: TimeoutNowArgs): Promise<void> {
  const reply = await raft.ports.transport.timeoutNow(peer, args);
  if (reply && !raft.stopped) raft.observeTerm(reply.term);
}

/** Receiver: ignores the message unless it comes from the leader of the current term. */
export async function answerTimeoutNow(
  raft: Raft,
  args: TimeoutNowArgs,
): Promise<TimeoutNowReply | null> {
  raft.guard(() => handleTimeoutNow(raft, args));
  await raft.disk.untilHardStateSaved();
  return raft.stopped ? null : { term: raft.currentTerm };
}

function handleTimeoutNow(raft: Raft, args: TimeoutNowArgs): void {
  const isFromLeader =
    args.term === raft.currentTerm && raft.role === 'follower' && raft.leaderId === args.leaderId;
  if (!isFromLeader || !raft.mayCampaign || raft.pendingInstall) return;
  raft.ports.logger.info(
    { leaderId: formatId(args.leaderId) },
    'the leader is transferring leadership to this member',
  );
  startElection(raft, true);
}
