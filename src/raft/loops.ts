import { formatId } from '../lib/ids.js';
import { RoutineWarning } from '../lib/logger.js';
import { compactIfDue } from './compaction.js';
import { appendEmptyEntry, reachesQuorum, STALLED_AFTER } from './health.js';
import { completeJointChange, dropRemovedPeers, stepDownIfRemoved } from './membership.js';
import type { LogEntry, MemberId } from './messages.js';
import { appendWaiting } from './proposals.js';
import type { Raft } from './raft.js';
import {
  announceCommitIndex,
  isCommitAwaited,
  replicateTo,
  sendHeartbeatTo,
} from './rpc/append-entries.js';
import { forwardWaiting } from './rpc/forward-proposals.js';
import { dropObsoletePartialSnapshot } from './rpc/install-snapshot.js';
import { beginReadRound, requestReadIndex } from './rpc/read-index.js';
import { startElection } from './rpc/request-vote.js';
import { continueLeadershipTransfer, transferToBestPeer } from './rpc/timeout-now.js';

/*
 * This file contains the three long-running loops of consensus, and the work that is done at the
 * end of a turn of the event loop. All other work runs in tasks that each handle one RPC (see
 * rpc/).
 */

/**
 * When the leader measures how long it has waited for its disk, it subtracts this fraction of the
 * time during which the event loop was busy. A write cannot complete while the event loop is busy,
 * so without the discount a throttled CPU could be mistaken for a hung disk.
 */
const BUSY_DISCOUNT = 0.8;

/**
 * Starts an election when no message from a leader has arrived within the election timeout, or when
 * the leader's process has exited.
 */
export async function runElection(raft: Raft): Promise<void> {
  const { clock } = raft.ports;
  while (!raft.stopped) {
    const asleepSince = clock.now();
    await clock.sleep(raft.options.pollIntervalMs);
    // If this process was suspended, messages from the leader may still be waiting to be read. In
    // that case, skip this check, so that they are read before the leader counts as failed.
    const asleepMs = clock.now() - asleepSince;
    if (raft.stopped) return;
    if (asleepMs <= raft.options.electionTimeoutMs / 2) {
      raft.guard(() => checkElectionTimeout(raft));
    } else {
      raft.ports.logger.warn({ ms: Math.round(asleepMs) }, RoutineWarning.suspended);
    }
  }
}

function checkElectionTimeout(raft: Raft): void {
  if (raft.role === 'leader' || !raft.isParticipating || raft.pendingInstall) return;
  if (!raft.mayCampaign) {
    forgetSilentLeader(raft);
    return;
  }
  const { leaderId, lastHeardFromLeader } = raft;
  const { heartbeatIntervalMs } = raft.options;
  const now = raft.ports.clock.now();
  const silenceMs = now - lastHeardFromLeader;
  if (silenceMs >= raft.randomizedElectionTimeoutMs) {
    startElection(raft);
    return;
  }
  if (!raft.hasActiveLeader() || leaderId === null || silenceMs < 2 * heartbeatIntervalMs) return;
  if (now - raft.leaderCheckedAt < heartbeatIntervalMs) return;
  raft.leaderCheckedAt = now;
  raft.spawn(() => checkLeaderProcess(raft, leaderId));
}

/**
 * A member never starts an election if it is a learner or is still waiting for its first snapshot.
 * It must nevertheless forget a leader that has gone silent, so that clients and other replicas can
 * see that this member has no leader.
 */
function forgetSilentLeader(raft: Raft): void {
  if (raft.leaderId === null) return;
  const silenceMs = raft.ports.clock.now() - raft.lastHeardFromLeader;
  if (silenceMs >= raft.randomizedElectionTimeoutMs) raft.becomeFollower(raft.currentTerm, null);
}

/**
 * Checks whether the leader's process has exited. If so, this member treats the leader as timed
 * out: it no longer ignores requests for votes, and soon starts an election itself.
 */
async function checkLeaderProcess(raft: Raft, leader: MemberId): Promise<void> {
  const { lastHeardFromLeader, options } = raft;
  const isDown = await raft.ports.transport.isDown(leader);
  if (!isDown || raft.stopped) return;
  if (raft.leaderId !== leader || raft.lastHeardFromLeader !== lastHeardFromLeader) return;
  raft.ports.logger.info({ leaderId: formatId(leader) }, 'the leader refuses connections');
  raft.lastHeardFromLeader = raft.ports.clock.now() - options.electionTimeoutMs;
  raft.drawElectionTimeout(2 * options.heartbeatIntervalMs);
}

/**
 * While this member is the leader, this loop sends heartbeats. It also makes the leader step down
 * when no majority replies (thesis 6.2), and transfers leadership when the local disk does not
 * respond. On every member, the loop fails the requests that have waited too long for a leader.
 */
export async function runHeartbeat(raft: Raft): Promise<void> {
  const { clock } = raft.ports;
  // How long the local disk has made no progress. The time counts only while this disk lacks
  // entries that are already committed.
  let diskWaitMs = 0;
  const probe = new PeerDiskProbe(raft);
  while (!raft.stopped) {
    const asleepSince = clock.now();
    const busyBefore = clock.busyMs?.() ?? 0;
    const { savedIndex } = raft.disk;
    const wasBehind = raft.commitIndex > savedIndex;
    await clock.sleep(raft.options.pollIntervalMs);
    const asleepMs = clock.now() - asleepSince;
    const busyMs = (clock.busyMs?.() ?? 0) - busyBefore;
    const wasSuspended = asleepMs > raft.options.electionTimeoutMs / 2;
    if (!wasBehind || raft.disk.savedIndex !== savedIndex) diskWaitMs = 0;
    else if (!wasSuspended) diskWaitMs += asleepMs - BUSY_DISCOUNT * busyMs;
    if (!raft.stopped) {
      raft.guard(() => checkHeartbeats(raft, wasSuspended, probe.shouldTransfer(diskWaitMs)));
    }
  }
}

/**
 * Tests the peers' disks with an empty entry while the leader's disk stalls. Earlier commits prove
 * nothing, because equally slow disks finish at different times. If the peers need more than an
 * election timeout to store an entry, they could not elect a new leader either.
 */
class PeerDiskProbe {
  #index = Infinity;
  #expiresAt = -Infinity;

  constructor(private readonly raft: Raft) {}

  shouldTransfer(diskWaitMs: number): boolean {
    const { raft } = this;
    const stalledMs = STALLED_AFTER * raft.options.electionTimeoutMs;
    if (diskWaitMs < stalledMs / 2) return false;
    const now = raft.ports.clock.now();
    if (now >= this.#expiresAt) {
      this.#index = appendEmptyEntry(raft) ?? Infinity;
      this.#expiresAt = now + raft.options.electionTimeoutMs;
    }
    return diskWaitMs >= stalledMs && raft.commitIndex >= this.#index;
  }
}

function checkHeartbeats(raft: Raft, wasSuspended: boolean, isDiskStalled: boolean): void {
  const now = raft.ports.clock.now();
  raft.waiting.expire(now);
  if (!raft.waiting.isEmpty) raft.scheduleTurn();
  if (raft.role !== 'leader') return;
  if (!wasSuspended && !raft.hasFreshQuorum()) {
    raft.ports.logger.warn({ term: raft.currentTerm }, 'stepping down, a quorum does not respond');
    raft.becomeFollower(raft.currentTerm, null);
    return;
  }
  if (!reachesQuorum(raft)) {
    raft.ports.logger.warn(
      { term: raft.currentTerm },
      'stepping down, entries do not reach a quorum',
    );
    raft.becomeFollower(raft.currentTerm, null);
    return;
  }
  raft.leadershipTransfer.expire(now);
  completeJointChange(raft); // the transfer may have delayed it
  dropRemovedPeers(raft);
  compactIfDue(raft); // a slow peer may have caught up, so the log can drop the entries kept for it
  if (isDiskStalled) transferToBestPeer(raft, 'its disk does not respond');
  if (raft.neededSnapshot !== null) transferToBestPeer(raft, 'its data is damaged');
  const { heartbeatIntervalMs, pollIntervalMs } = raft.options;
  for (const [peer, progress] of raft.progress) {
    const silentMs = now - progress.heartbeatAt;
    // Allow half a poll interval of tolerance, because the sleeps of this loop can end a few
    // milliseconds early or late.
    const isDue = silentMs >= heartbeatIntervalMs - pollIntervalMs / 2;
    if (silentMs > 2 * heartbeatIntervalMs) raft.counts.lateHeartbeats++;
    if (isDue) replicateTo(raft, peer); // resends entries whose message was lost
    if (isDue || !progress.knowsCommitIndex(raft.commitIndex)) sendHeartbeatTo(raft, peer);
  }
}

/**
 * Applies committed entries that are on this member's disk, in order, and installs snapshots.
 * Nothing else calls stateMachine.apply. Consensus never waits for this loop, so a slow state
 * machine delays responses to clients but never elections.
 */
export async function runApplier(raft: Raft): Promise<void> {
  while (!raft.stopped) {
    if (raft.pendingInstall) {
      await installPending(raft);
      continue;
    }
    const entries = nextBatch(raft);
    if (entries.length === 0) {
      await raft.commitAdvanced.wait();
      // Let the leader send the commit index first, so that all members apply the entries in
      // parallel.
      if (isCommitAwaited(raft)) await endOfTurn(raft);
      continue;
    }
    await raft.ports.stateMachine.apply(entries);
    onApplied(raft, entries);
    if (entries.length >= raft.options.maxApplyBatch) await endOfTurn(raft);
  }
}

function endOfTurn(raft: Raft): Promise<void> {
  return new Promise((resume) => raft.ports.clock.defer(resume));
}

function nextBatch(raft: Raft): LogEntry[] {
  if (raft.neededSnapshot !== null) return [];
  const through = Math.min(
    raft.commitIndex,
    raft.disk.savedIndex,
    raft.lastApplied + raft.options.maxApplyBatch,
  );
  return through > raft.lastApplied ? raft.log.between(raft.lastApplied + 1, through) : [];
}

function onApplied(raft: Raft, entries: readonly LogEntry[]): void {
  raft.lastApplied += entries.length;
  raft.applied.notifyAll();
  compactIfDue(raft);
  dropObsoletePartialSnapshot(raft);
}

async function installPending(raft: Raft): Promise<void> {
  const install = raft.pendingInstall;
  if (!install) return;
  const { marker, incoming } = install;
  // The log cannot change during the awaits below, because a member with a pending installation
  // appends nothing.
  const keepFollowing = raft.log.termAt(marker.index) === marker.term;
  await raft.ports.store.install(marker, keepFollowing);
  await raft.ports.stateMachine.installSnapshot(marker, incoming);
  raft.neededSnapshot = null;
  raft.restartLogAt(marker, keepFollowing);
  raft.pendingInstall = null;
  raft.ports.logger.info({ index: marker.index, term: marker.term }, 'installed snapshot');
  install.installed();
}

/**
 * Implements group commit. This function runs once at the end of each turn of the event loop in
 * which requests arrived. On the leader, those requests share one log write, one AppendEntries per
 * peer and one confirmation round. On a follower, they are sent to the leader in batches.
 */
export function endTurn(raft: Raft): void {
  if (raft.role === 'leader') {
    endLeaderTurn(raft);
  } else if (raft.leaderId !== null && raft.ports.clock.now() >= raft.waiting.backoffUntil) {
    forwardWaiting(raft, raft.leaderId);
    requestReadIndex(raft, raft.leaderId);
  }
}

function endLeaderTurn(raft: Raft): void {
  if (stepDownIfRemoved(raft)) return;
  completeJointChange(raft);
  appendWaiting(raft);
  // Send the entries to the peers before writing them locally, because a commit has to wait for the
  // peers' disks. The leader counts itself towards the majority once its own write is complete.
  for (const peer of raft.progress.keys()) replicateTo(raft, peer);
  raft.disk.saveLog();
  beginReadRound(raft);
  for (const [peer, progress] of raft.progress) announceCommitIndex(raft, peer, progress);
  continueLeadershipTransfer(raft);
}
