import { formatId } from '../../lib/ids.js';
import { RoutineWarning } from '../../lib/logger.js';
import { findDivergence, rejectsLeader } from '../divergence.js';
import { SnapshotExpiredError, StorageError } from '../errors.js';
import type { PartialSnapshot } from '../incoming-snapshot.js';
import { isHigherTermOfRemovedPeer, type Progress } from '../leader-state.js';
import type {
  InstallSnapshotArgs,
  InstallSnapshotReply,
  MemberId,
  SnapshotMarker,
} from '../messages.js';
import { checkLeader } from '../plausibility.js';
import type { OutgoingSnapshot } from '../ports.js';
import type { Raft } from '../raft.js';

/**
 * The leader gives up when this many chunks in a row get no reply. The next time the leader
 * probes the peer, it begins a new attempt.
 */
const MAX_UNANSWERED_CHUNKS = 20;

/**
 * A peer is considered down if it has not replied to anything, not even to heartbeats, for this
 * many election timeouts.
 */
const TIMEOUTS_UNTIL_DOWN = 3;

/**
 * Whether the peer has replied recently. The leader sends no snapshot to a silent peer, because the
 * attempt would stall with the snapshot open. An open snapshot keeps the leader from freeing the
 * disk space of deleted data.
 */
export function isResponding({ ports, options }: Raft, { liveness }: Progress): boolean {
  return ports.clock.now() - liveness.lastAckAt < TIMEOUTS_UNTIL_DOWN * options.electionTimeoutMs;
}

/**
 * Sender: sends `peer` a copy of the state machine (Figure 13). Each attempt runs in its own task.
 */
export async function sendSnapshotTo(
  raft: Raft,
  peer: MemberId,
  progress: Progress,
): Promise<void> {
  const term = raft.currentTerm;
  const snapshot = await raft.ports.stateMachine.openSnapshot((index) =>
    raft.log.configurationAt(index),
  );
  raft.outgoingSnapshots.add(snapshot.marker);
  let installed = false;
  try {
    installed = await sendChunks(raft, peer, progress, snapshot, term);
    if (installed && isCurrent(raft, peer, progress, term)) {
      onInstalled(raft, progress, snapshot.marker);
    }
  } catch (error) {
    if (!(error instanceof SnapshotExpiredError)) throw error;
    raft.ports.logger.warn(
      { peer: formatId(peer), reason: error.message },
      RoutineWarning.snapshotAborted,
    );
  } finally {
    raft.counts.sentSnapshots[installed ? 'succeeded' : 'failed']++;
    raft.outgoingSnapshots.delete(snapshot.marker);
    await snapshot.close();
  }
  raft.ports.logger.info(
    { peer: formatId(peer), index: snapshot.marker.index, installed },
    'stopped sending a snapshot',
  );
  // Back off, because the next attempt may fail for the same reason.
  if (!installed && isCurrent(raft, peer, progress, term)) {
    await raft.ports.clock.sleep(raft.options.electionTimeoutMs);
  }
  if (!isCurrent(raft, peer, progress, term)) return;
  progress.isSendingSnapshot = false;
  progress.backToProbe(progress.matchIndex + 1);
  raft.scheduleTurn();
}

/** Whether this member is still the leader and is still in the term in which the attempt began. */
function isCurrent(raft: Raft, peer: MemberId, progress: Progress, term: number): boolean {
  return (
    !raft.stopped &&
    raft.role === 'leader' &&
    raft.currentTerm === term &&
    raft.progress.get(peer) === progress
  );
}

/** Resolves to whether the peer has installed the snapshot. */
async function sendChunks(
  raft: Raft,
  peer: MemberId,
  progress: Progress,
  snapshot: OutgoingSnapshot,
  term: number,
): Promise<boolean> {
  const { liveness } = progress;
  const attemptId = raft.ports.random.below(2 ** 32);
  const { termHistory } = raft.log.summary(snapshot.marker.index);
  const checksum = raft.log.checksumAt(snapshot.marker.index);
  let offset = 0;
  let data = await snapshot.nextChunk();
  let following = await snapshot.nextChunk();
  for (let unansweredChunks = 0; data && unansweredChunks < MAX_UNANSWERED_CHUNKS;) {
    if (!isCurrent(raft, peer, progress, term)) return false;
    const args: InstallSnapshotArgs = {
      term,
      leaderId: raft.id,
      snapshot: { ...snapshot.marker, termHistory, checksum },
      attemptId,
      offset,
      data,
      done: following === null,
    };
    const reply = await raft.ports.transport.installSnapshot(peer, args);
    if (!isCurrent(raft, peer, progress, term)) return false;
    if (!reply) {
      liveness.lostAt = raft.ports.clock.now();
      if (!isResponding(raft, progress)) return false;
      unansweredChunks++;
      // Give the connection to the peer time to reopen.
      await raft.ports.clock.sleep(raft.options.electionTimeoutMs);
      continue;
    }
    if (isHigherTermOfRemovedPeer(raft, peer, reply.term) || raft.observeTerm(reply.term)) {
      return false;
    }
    unansweredChunks = 0;
    liveness.lastAckAt = raft.ports.clock.now();
    if (reply.installed || reply.nextOffset > offset) liveness.advancedAt = liveness.lastAckAt;
    if (reply.installed) return true;
    if (reply.nextOffset === offset + data.length && following) {
      offset += data.length;
      data = following;
      following = await snapshot.nextChunk();
    } else if (reply.nextOffset !== offset) {
      return false; // the peer has discarded the earlier chunks
    } else {
      // The peer is still writing this chunk.
      await raft.ports.clock.sleep(raft.options.heartbeatIntervalMs);
    }
  }
  return false;
}

function onInstalled(raft: Raft, progress: Progress, marker: SnapshotMarker): void {
  progress.raiseMatch(marker.index);
  raft.advanceCommitIndex();
}

/** Receiver (Figure 13). The state machine changes only when the snapshot is complete. */
export async function answerInstallSnapshot(
  raft: Raft,
  args: InstallSnapshotArgs,
): Promise<InstallSnapshotReply | null> {
  if (raft.guard(() => hasDivergedFrom(raft, args)) !== false) return null;
  checkLeader(raft, args.term, args.leaderId);
  const decided = raft.guard(() => handleInstallSnapshot(raft, args));
  if (decided === undefined || decided === 'ignore') return null;
  if (decided === 'write') {
    raft.chunkWrite = writeChunk(raft, args);
    await raft.chunkWrite;
    if (raft.stopped || raft.currentTerm !== args.term) return null;
  }
  const reply = decided === 'write' ? raft.guard(() => progressReply(raft, args)) : decided;
  // Before replying `installed`, wait until all log entries up to the snapshot's index are on disk.
  // This member may have committed those entries without having stored them yet, and the leader
  // never resends them after that reply.
  await (reply?.installed
    ? raft.disk.untilSaved(args.snapshot.index)
    : raft.disk.untilHardStateSaved());
  return raft.stopped ? null : (reply ?? null);
}

/**
 * Whether the sender's log has diverged from this member's log. This check precedes `checkLeader`,
 * because a rolled-back majority can elect a second leader in the same term.
 */
function hasDivergedFrom(raft: Raft, args: InstallSnapshotArgs): boolean {
  if (args.term < raft.currentTerm) return false;
  const { index: lastIndex, termHistory = [] } = args.snapshot;
  return rejectsLeader(raft, args, findDivergence(raft, { lastIndex, termHistory }));
}

/**
 * Decides what to do with a chunk. Returns one of these:
 * - a reply that can be sent without writing the chunk;
 * - `'write'` if this is the next expected chunk;
 * - `'ignore'` if no reply should be sent. The leader then eventually gives up.
 */
function handleInstallSnapshot(
  raft: Raft,
  args: InstallSnapshotArgs,
): InstallSnapshotReply | 'write' | 'ignore' {
  if (args.term < raft.currentTerm) {
    return { term: raft.currentTerm, nextOffset: 0, installed: false };
  }
  raft.followLeader(args.term, args.leaderId);
  if (raft.hasStateThrough(args.snapshot.index)) {
    return { term: raft.currentTerm, nextOffset: 0, installed: true };
  }
  // A snapshot that replaces damaged data must cover all entries that this member has applied.
  // Ignore an older snapshot, which can arrive if the leader opened it before the damage was found.
  if (raft.neededSnapshot !== null && args.snapshot.index < raft.neededSnapshot) return 'ignore';
  const partial = raft.partialSnapshot;
  const isCurrentAttempt = partial?.attemptId === args.attemptId && partial.term === args.term;
  if (isCurrentAttempt) {
    return raft.isReceivingSnapshot || args.offset !== partial.expectedOffset
      ? progressReply(raft, args)
      : 'write';
  }
  const mustWait = raft.isReceivingSnapshot || raft.pendingInstall !== null;
  return args.offset !== 0 || mustWait
    ? { term: raft.currentTerm, nextOffset: 0, installed: false }
    : 'write';
}

function progressReply(raft: Raft, args: InstallSnapshotArgs): InstallSnapshotReply {
  const isSame = raft.partialSnapshot?.attemptId === args.attemptId;
  return {
    term: raft.currentTerm,
    nextOffset: isSame ? (raft.partialSnapshot?.expectedOffset ?? 0) : 0,
    installed: raft.hasStateThrough(args.snapshot.index),
  };
}

/** Writes a chunk. `isReceivingSnapshot` acts as a lock, so only one chunk is written at a time. */
async function writeChunk(raft: Raft, args: InstallSnapshotArgs): Promise<void> {
  raft.isReceivingSnapshot = true;
  try {
    const partial = await snapshotOfChunk(raft, args);
    if (partial === null) return;
    const isWritten = await writeTo(raft, partial, args);
    if (!isWritten || !args.done) return;
    // `isReceivingSnapshot` stays set during the installation. If the leader resends the last chunk
    // meanwhile, this member reports its progress and does not write the chunk again.
    await install(raft, partial);
    raft.partialSnapshot = null;
  } finally {
    raft.isReceivingSnapshot = false;
  }
}

/**
 * Frees the disk space of a partly received snapshot that is no longer needed. This happens when
 * the member has caught up in some other way, for example with entries from another leader.
 */
export function dropObsoletePartialSnapshot(raft: Raft): void {
  const partial = raft.partialSnapshot;
  if (partial === null || raft.isReceivingSnapshot || !raft.hasStateThrough(partial.marker.index)) {
    return;
  }
  raft.partialSnapshot = null;
  raft.isReceivingSnapshot = true;
  raft.chunkWrite = partial.incoming.abandon().finally(() => (raft.isReceivingSnapshot = false));
  raft.spawn(() => raft.chunkWrite);
}

/**
 * Called when the member stops. Waits until the current chunk has been written, and then discards
 * the partly received snapshot.
 */
export async function abandonPartialSnapshot(raft: Raft): Promise<void> {
  await raft.chunkWrite.catch(() => undefined); // answerInstallSnapshot handles the failure
  const partial = raft.partialSnapshot;
  raft.partialSnapshot = null;
  if (partial) await partial.incoming.abandon();
}

/**
 * Writes the chunk. If it is the last chunk, also verifies the snapshot. If the snapshot is damaged
 * or the disk is full, the snapshot is discarded and the leader begins a new attempt. Rejects with
 * StorageError if the disk fails.
 */
async function writeTo(
  raft: Raft,
  partial: PartialSnapshot,
  args: InstallSnapshotArgs,
): Promise<boolean> {
  try {
    await partial.incoming.write(args.data);
    if (args.done) await partial.incoming.finish();
    else partial.expectedOffset += args.data.length;
    return true;
  } catch (error) {
    logUnlessDiskFailed(raft, error, partial.marker);
    raft.partialSnapshot = null;
    await partial.incoming.abandon();
    return false;
  }
}

/**
 * Logs why a snapshot was discarded.
 *
 * @throws `error` itself if it means that the disk has failed. The member then stops.
 */
function logUnlessDiskFailed(raft: Raft, error: unknown, { index }: SnapshotMarker): void {
  if (error instanceof StorageError && !error.isFull) throw error;
  raft.ports.logger.warn(
    { err: error, index },
    'discarded a snapshot, the leader will send another one',
  );
}

/**
 * Returns the snapshot that the chunk belongs to, and begins a new one if necessary. Resolves to
 * null if the disk is full.
 */
async function snapshotOfChunk(
  raft: Raft,
  args: InstallSnapshotArgs,
): Promise<PartialSnapshot | null> {
  const current = raft.partialSnapshot;
  if (current?.attemptId === args.attemptId && current.term === args.term) return current;
  raft.partialSnapshot = null;
  if (current) await current.incoming.abandon();
  const incoming = await raft.ports.stateMachine
    .receiveSnapshot(args.snapshot)
    .catch((error: unknown) => {
      logUnlessDiskFailed(raft, error, args.snapshot);
      return null;
    });
  if (incoming === null) return null;
  raft.ports.logger.info(
    { index: args.snapshot.index, leaderId: formatId(args.leaderId) },
    'receiving snapshot',
  );
  const { attemptId, term, snapshot: marker } = args;
  raft.partialSnapshot = { attemptId, term, marker, incoming, expectedOffset: 0 };
  return raft.partialSnapshot;
}

/**
 * Resolves when the applier has installed the snapshot. Also resolves if the snapshot is abandoned
 * or Raft stops.
 */
async function install(raft: Raft, partial: PartialSnapshot): Promise<void> {
  // Only a follower installs the snapshot, because a candidate may become leader, and the log of a
  // leader must not be replaced.
  if (raft.stopped || raft.role !== 'follower' || raft.hasStateThrough(partial.marker.index)) {
    await partial.incoming.abandon();
    return;
  }
  await new Promise<void>((installed) => {
    raft.pendingInstall = { marker: partial.marker, incoming: partial.incoming, installed };
    raft.commitAdvanced.notifyAll();
  });
}
