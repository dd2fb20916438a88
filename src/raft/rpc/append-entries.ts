import { formatId } from '../../lib/ids.js';
import { commitsAlone, quorumReached } from '../configuration.js';
import {
  findDivergence,
  findDivergentEntry,
  hasForgottenCommit,
  rejectsLeader,
} from '../divergence.js';
import { announceableIndex, committedWithLeader } from '../follower-commit.js';
import { isHigherTermOfRemovedPeer, type Progress } from '../leader-state.js';
import type {
  AppendEntriesArgs,
  AppendEntriesReply,
  LogEntry,
  LogIndex,
  MemberId,
} from '../messages.js';
import { checkLeader, checkNewEntries } from '../plausibility.js';
import type { Raft } from '../raft.js';
import {
  acceptance,
  asksForFirstSnapshot,
  type ConflictHint,
  conflictHintOf,
  firstSnapshotRequest,
  neededSnapshotOf,
  rejection,
} from './append-entries-reply.js';
import { isResponding, sendSnapshotTo } from './install-snapshot.js';

/** Sends `peer` the entries that it lacks, up to the limit on messages in flight. */
export function replicateTo(raft: Raft, peer: MemberId): void {
  const progress = raft.progress.get(peer);
  if (!progress) return;
  // A lone voter stores a membership change before it sends it. README.md explains why.
  if (commitsAlone(raft)) return;
  while (!progress.isPaused && progress.nextIndex <= raft.log.lastIndex) {
    const prevLogIndex = progress.nextIndex - 1;
    const prevLogTerm = raft.log.termAt(prevLogIndex);
    if (prevLogTerm === null) {
      // The entries that the peer needs were compacted, so it needs a snapshot. If the peer is
      // down, nothing is sent now. This code runs again when the peer next replies to a heartbeat.
      if (isResponding(raft, progress)) enterSnapshotMode(raft, peer, progress);
      return;
    }
    const entries = raft.log.slice(progress.nextIndex, raft.options.maxAppendBytes);
    progress.inflight++;
    // Optimistically assume that the message arrives.
    if (progress.mode === 'replicate') progress.nextIndex += entries.length;
    send(raft, peer, progress, prevLogIndex, prevLogTerm, entries);
  }
}

/**
 * Sends an AppendEntries without entries. It carries the commit index and the number of the current
 * read round. In a read round, the leader confirms that it is still the leader before it answers
 * reads.
 */
export function sendHeartbeatTo(raft: Raft, peer: MemberId): void {
  const progress = raft.progress.get(peer);
  if (!progress) return;
  // Use matchIndex as prevLogIndex. The peer already has that entry on disk, so it replies at once
  // even if its disk is busy.
  const term = raft.log.termAt(progress.matchIndex); // null when it was compacted
  progress.heartbeatAt = raft.ports.clock.now();
  send(raft, peer, progress, term === null ? 0 : progress.matchIndex, term ?? 0, []);
}

/**
 * How long (ms) the leader waits before it sends a new commit index, so that the index can be sent
 * along with new entries.
 */
const COMMIT_DELAY_MS = 10;

/**
 * Sends the commit index to a peer that lacks it. If a request or a watch on that peer is waiting
 * for a commit, the index is sent at once. Otherwise it is sent with the next entries, or in a
 * separate message after a short delay. In each case the message also carries `leaderSavedIndex`,
 * which lets the peer advance its commit index by itself (follower-commit.ts).
 */
export function announceCommitIndex(raft: Raft, peer: MemberId, progress: Progress): void {
  if (needsCommitIndex(raft, peer, progress)) {
    sendHeartbeatTo(raft, peer);
  } else if (!progress.knowsCommitIndex(raft.commitIndex) && !raft.isCommitMessageDue) {
    raft.spawn(() => announceLater(raft));
  }
}

/**
 * Whether a client of `peer` is waiting for a commit, and a message from the leader would let the
 * peer advance its commit index.
 */
export function needsCommitIndex(raft: Raft, peer: MemberId, progress: Progress): boolean {
  if (progress.isAwaitingCommit && !progress.knowsCommitIndex(raft.commitIndex)) return true;
  return progress.sentCommitIndex < announceableIndex(raft, peer, progress);
}

/**
 * Whether any peer needs the commit index at once. If so, announceCommitIndex is about to send that
 * peer a message.
 */
export function isCommitAwaited(raft: Raft): boolean {
  for (const [peer, progress] of raft.progress) {
    if (needsCommitIndex(raft, peer, progress)) return true;
  }
  return false;
}

async function announceLater(raft: Raft): Promise<void> {
  raft.isCommitMessageDue = true;
  await raft.ports.clock.sleep(COMMIT_DELAY_MS);
  raft.isCommitMessageDue = false;
  if (raft.stopped || raft.role !== 'leader') return;
  for (const [peer, progress] of raft.progress) {
    if (!progress.knowsCommitIndex(raft.commitIndex)) sendHeartbeatTo(raft, peer);
  }
}

function send(
  raft: Raft,
  peer: MemberId,
  progress: Progress,
  prevLogIndex: LogIndex,
  prevLogTerm: number,
  entries: LogEntry[],
): void {
  const leaderSavedIndex = announceableIndex(raft, peer, progress);
  raft.announcedIndex = Math.max(raft.announcedIndex, leaderSavedIndex);
  progress.sentCommitIndex = Math.max(
    progress.sentCommitIndex,
    leaderSavedIndex,
    Math.min(raft.commitIndex, prevLogIndex + entries.length),
  );
  const args: AppendEntriesArgs = {
    term: raft.currentTerm,
    leaderId: raft.id,
    prevLogIndex,
    prevLogTerm,
    prevLogChecksum: raft.log.checksumAt(prevLogIndex),
    logSummary: progress.isLogCompared ? undefined : raft.log.summary(),
    entries,
    leaderCommit: raft.commitIndex,
    round: raft.readRounds.current,
    replicatedIndex: raft.replicatedIndex,
    leaderSavedIndex,
  };
  raft.spawn(() => appendEntriesTo(raft, peer, progress, args));
}

/** Sends one AppendEntries and handles the reply. Each RPC runs in its own task. */
async function appendEntriesTo(
  raft: Raft,
  peer: MemberId,
  progress: Progress,
  args: AppendEntriesArgs,
): Promise<void> {
  const sentAt = raft.ports.clock.now();
  const { matchIndex: acknowledged, liveness } = progress;
  const reply = await raft.ports.transport.appendEntries(peer, args);
  if (raft.stopped) return;
  if (args.entries.length > 0) progress.inflight--;
  // A diverged peer is treated as if it had not replied.
  if (reply?.hasDiverged) return raft.ports.onDivergence?.(peer);
  if (reply?.term === args.term) liveness.acceptedAt = Math.max(liveness.acceptedAt, sentAt);
  if (reply) onAppendEntriesReply(raft, peer, args, reply, acknowledged);
  else onAppendEntriesLost(raft, peer, progress, args);
}

/**
 * Implements the rules for leaders in Figure 2. `args` is the request that `reply` answers. The
 * leader's state may have changed since that request was sent.
 *
 * @param acknowledged the peer's matchIndex when the request was sent
 */
function onAppendEntriesReply(
  raft: Raft,
  peer: MemberId,
  args: AppendEntriesArgs,
  reply: AppendEntriesReply,
  acknowledged: LogIndex,
): void {
  if (isHigherTermOfRemovedPeer(raft, peer, reply.term)) return;
  if (raft.observeTerm(reply.term)) return; // this member is a follower now
  // Ignore a stale reply.
  if (raft.role !== 'leader' || raft.currentTerm !== args.term || reply.term !== args.term) return;
  const progress = raft.progress.get(peer);
  if (!progress) return;
  if (hasForgottenCommit(raft, reply.commitIndex)) {
    // This leader has lost entries that the peer has committed. Step down, so that a member that
    // has them can be elected. If the next leader lacks them too, the peer will detect the
    // divergence and reject that leader.
    raft.ports.logger.error(
      { peer: formatId(peer), peerCommitIndex: reply.commitIndex, lastIndex: raft.log.lastIndex },
      'stepping down, this leader has lost entries that a peer has committed',
    );
    raft.becomeFollower(raft.currentTerm, null);
    return;
  }

  // The peer has checked its log for divergence against `logSummary`. If the peer has committed
  // entries beyond the end of that summary, they are still unchecked, so keep sending summaries.
  if (args.logSummary && reply.commitIndex <= args.logSummary.lastIndex) {
    progress.isLogCompared = true;
  }
  progress.liveness.lastAckAt = raft.ports.clock.now();
  confirmRound(raft, progress, args.round);
  if (reply.success) {
    progress.isWatched = reply.isWatched;
    onMatch(raft, progress, args);
    repairIfDamaged(raft, peer, progress, neededSnapshotOf(reply));
  } else {
    const hint = conflictHintOf(reply);
    if (lacksAcknowledged(raft, args, hint, acknowledged)) {
      onLostEntries(raft, peer, progress, acknowledged);
    }
    if (!asksForFirstSnapshot(reply)) onMismatch(raft, progress, args, hint);
    // If matchIndex is not 0, the peer has installed a snapshot since it asked for one.
    else if (progress.matchIndex === 0) enterSnapshotMode(raft, peer, progress);
  }
  if (knowsItsRemoval(raft, progress, args, reply)) raft.progress.delete(peer);
  else replicateTo(raft, peer);
}

/**
 * Whether the peer has stored the entry that removes it from the cluster, and knows that this entry
 * is committed.
 */
function knowsItsRemoval(
  { commitIndex }: Raft,
  { removal, matchIndex }: Progress,
  { leaderCommit }: AppendEntriesArgs,
  { success }: AppendEntriesReply,
): boolean {
  return (
    removal !== null && success && removal.index <= Math.min(commitIndex, matchIndex, leaderCommit)
  );
}

/**
 * Whether a rejection shows that the peer has lost an acknowledged entry from its disk. A delayed
 * message cannot cause such a rejection, because a leader never deletes entries from the end of its
 * log, and a follower never deletes entries that match the leader's log.
 */
function lacksAcknowledged(
  { log }: Raft,
  { prevLogIndex }: AppendEntriesArgs,
  hint: ConflictHint,
  acknowledged: LogIndex,
): boolean {
  return log.lastIndexWithTermAtMost(hint.index, hint.term) < Math.min(acknowledged, prevLogIndex);
}

/**
 * Discards the peer's earlier acknowledgements. The leader searches again for the point where the
 * logs match, and resends the entries after it.
 */
function onLostEntries(
  raft: Raft,
  peer: MemberId,
  progress: Progress,
  acknowledged: LogIndex,
): void {
  if (progress.matchIndex < acknowledged) return; // an earlier reply already revealed the loss
  raft.ports.logger.error(
    { peer: formatId(peer), acknowledgedIndex: acknowledged },
    'the disk of a peer has lost log entries that the peer had acknowledged; sending them again',
  );
  progress.matchIndex = 0;
}

/**
 * Sends a snapshot to a peer that reports a damaged state machine. Meanwhile the peer still
 * receives entries, and its acknowledgements still count toward a majority.
 */
function repairIfDamaged(
  raft: Raft,
  peer: MemberId,
  progress: Progress,
  neededSnapshot: LogIndex | null,
): void {
  progress.isDamaged = neededSnapshot !== null;
  if (neededSnapshot !== null && raft.lastApplied >= neededSnapshot) {
    startSendingSnapshot(raft, peer, progress);
  }
}

function enterSnapshotMode(raft: Raft, peer: MemberId, progress: Progress): void {
  progress.mode = 'snapshot';
  startSendingSnapshot(raft, peer, progress);
}

function startSendingSnapshot(raft: Raft, peer: MemberId, progress: Progress): void {
  if (progress.isSendingSnapshot || raft.neededSnapshot !== null) return;
  progress.isSendingSnapshot = true;
  raft.spawn(() => sendSnapshotTo(raft, peer, progress));
}

function onMatch(raft: Raft, progress: Progress, args: AppendEntriesArgs): void {
  const matched = args.prevLogIndex + args.entries.length;
  const hasAdvanced = matched > progress.matchIndex;
  progress.raiseMatch(matched);
  const { liveness } = progress;
  liveness.trackCatchUp(progress.matchIndex, raft.commitIndex);
  if (hasAdvanced || matched === raft.log.lastIndex) liveness.advancedAt = liveness.lastAckAt;
  if (progress.mode === 'probe' && args.entries.length > 0) progress.mode = 'replicate';
  if (!hasAdvanced) return;
  raft.advanceCommitIndex();
  if (raft.leadershipTransfer.active || !progress.knowsCommitIndex(raft.commitIndex)) {
    raft.scheduleTurn();
  }
}

/**
 * Handles a reply that says that the logs differ at prevLogIndex. To find the last matching entry
 * quickly, leader and follower both skip whole terms that cannot match (§5.3, README.md).
 */
function onMismatch(
  raft: Raft,
  progress: Progress,
  args: AppendEntriesArgs,
  hint: ConflictHint,
): void {
  if (progress.mode === 'snapshot') return;
  if (args.prevLogIndex <= progress.matchIndex) {
    sendAgain(progress, args); // a stale reply, because the logs are known to match there
    return;
  }
  // The reply is stale if the leader is now probing a different index.
  if (progress.mode === 'probe' && progress.nextIndex !== args.prevLogIndex + 1) return;
  const shared = raft.log.lastIndexWithTermAtMost(
    Math.min(hint.index, args.prevLogIndex - 1),
    hint.term,
  );
  progress.backToProbe(shared + 1);
}

/**
 * Handles an AppendEntries that got no reply. Its entries are sent again with the next heartbeat.
 */
function onAppendEntriesLost(
  raft: Raft,
  peer: MemberId,
  progress: Progress,
  args: AppendEntriesArgs,
): void {
  progress.isLogCompared = false;
  if (args.entries.length > 0) progress.liveness.lostAt = raft.ports.clock.now();
  if (raft.progress.get(peer) === progress) sendAgain(progress, args);
}

/**
 * Goes back to sending from matchIndex + 1, unless the peer is known to have stored the entries of
 * `args`.
 */
function sendAgain(progress: Progress, args: AppendEntriesArgs): void {
  const isStored = args.prevLogIndex + args.entries.length <= progress.matchIndex;
  if (progress.mode === 'replicate' && !isStored) progress.backToProbe(progress.matchIndex + 1);
}

/**
 * Records that the peer still accepted this member as leader after the read confirmation round
 * `round` had begun (thesis 6.4).
 */
function confirmRound(raft: Raft, progress: Progress, round: number): void {
  if (round <= progress.ackedRound) return;
  progress.ackedRound = round;
  raft.readRounds.confirm(confirmedRound(raft));
  // Another round can begin now.
  if (!raft.waiting.isEmpty) raft.scheduleTurn();
}

/**
 * The latest read confirmation round that a majority has replied to. The leader counts itself as
 * having replied.
 */
export function confirmedRound(raft: Raft): number {
  return quorumReached(raft.configuration, (voter) =>
    voter === raft.id ? raft.readRounds.current : (raft.progress.get(voter)?.ackedRound ?? 0),
  );
}

/**
 * Handles an AppendEntries on the receiving member. Replies once the term, the vote and the entries
 * that the reply acknowledges are on disk.
 */
export async function answerAppendEntries(
  raft: Raft,
  args: AppendEntriesArgs,
): Promise<AppendEntriesReply | null> {
  // Delaying the reply applies backpressure: the leader soon stops sending entries.
  while (args.entries.length > 0 && raft.isApplyingTooSlowly && !raft.stopped) {
    await raft.applied.wait();
  }
  if (raft.guard(() => hasDivergedFrom(raft, args)) !== false) {
    await raft.disk.untilHardStateSaved();
    return { ...rejection(raft), hasDiverged: true };
  }
  checkLeader(raft, args.term, args.leaderId);
  if (wouldAppend(raft, args)) checkNewEntries(raft, args);
  const decision = raft.guard(() => handleAppendEntries(raft, args));
  if (!decision) return null;
  await decision.saved;
  // If the term has changed, the acknowledged entries may have been replaced, so send no reply.
  return raft.stopped || raft.currentTerm !== decision.reply.term ? null : decision.reply;
}

/**
 * Whether the sender's log has diverged from this member's log. The log of a leader from an earlier
 * term is not compared, because it may legitimately lack committed entries.
 */
function hasDivergedFrom(raft: Raft, args: AppendEntriesArgs): boolean {
  if (args.term < raft.currentTerm) return false;
  const inHistory = args.logSummary ? findDivergence(raft, args.logSummary) : null;
  return rejectsLeader(raft, args, inHistory ?? findDivergentEntry(raft, args));
}

/** Whether handleAppendEntries would accept the entries. */
function wouldAppend(raft: Raft, args: AppendEntriesArgs): boolean {
  if (args.entries.length === 0 || args.term < raft.currentTerm) return false;
  return (
    raft.pendingInstall === null &&
    !raft.isAwaitingFirstSnapshot &&
    findMismatch(raft, args) === null
  );
}

interface Decision {
  readonly reply: AppendEntriesReply;
  /** Settles when the reply may be sent. */
  readonly saved: Promise<void> | null;
}

/** Implements the AppendEntries box of Figure 2. Returns null to send no reply. */
export function handleAppendEntries(raft: Raft, args: AppendEntriesArgs): Decision | null {
  if (args.term < raft.currentTerm) return replyAfterSave(raft, rejection(raft));
  raft.followLeader(args.term, args.leaderId);
  if (raft.pendingInstall) return handleWhileInstalling(raft, args);

  // A member that has just joined cannot accept entries until a snapshot has given it the state
  // machine's data and the configuration.
  if (raft.isAwaitingFirstSnapshot) return replyAfterSave(raft, firstSnapshotRequest(raft));
  const mismatch = findMismatch(raft, args);
  if (mismatch) return replyAfterSave(raft, rejection(raft, mismatch));
  appendNew(raft, args.entries);
  const matching = args.prevLogIndex + args.entries.length;
  raft.disk.saveLog(); // the leader waits for this write, so start it before the applier runs
  raft.raiseCommitIndex(Math.min(args.leaderCommit, matching));
  raft.leaderSavedIndex = Math.max(raft.leaderSavedIndex, args.leaderSavedIndex);
  raft.raiseCommitIndex(committedWithLeader(raft));
  raft.leaderReplicatedIndex = args.replicatedIndex;
  return { reply: acceptance(raft), saved: raft.disk.untilSaved(matching) };
}

/**
 * Handles AppendEntries while a snapshot is being installed. The log is about to be replaced, so
 * entries are ignored. Heartbeats still get a reply, because the leader's quorum check depends on
 * replies.
 */
function handleWhileInstalling(raft: Raft, args: AppendEntriesArgs): Decision | null {
  if (args.entries.length > 0) return null;
  // Echo prevLogIndex and prevLogTerm as the conflict hint, so that the leader does not conclude
  // that this member has lost acknowledged entries.
  return replyAfterSave(
    raft,
    rejection(raft, { index: args.prevLogIndex, term: args.prevLogTerm }),
  );
}

/** Holds back a reply until the term and the vote are on disk. */
function replyAfterSave(raft: Raft, reply: AppendEntriesReply): Decision {
  return { reply, saved: raft.disk.untilHardStateSaved() };
}

/** Returns null if the log has an entry with prevLogTerm at prevLogIndex. */
function findMismatch(raft: Raft, args: AppendEntriesArgs): ConflictHint | null {
  const { log } = raft;
  // A compacted entry counts as a match, because it is committed, and hasDivergedFrom has already
  // checked the leader's log for conflicts with committed entries.
  if (args.prevLogIndex <= log.marker.index) return null;
  if (log.termAt(args.prevLogIndex) === args.prevLogTerm) return null;
  const index = log.lastIndexWithTermAtMost(args.prevLogIndex, args.prevLogTerm);
  return { index, term: log.termAt(index) ?? 0 };
}

/**
 * Appends new entries. If an existing entry conflicts with a new one, the log is truncated at that
 * index. Without a conflict nothing is deleted, so that a delayed message cannot undo a newer
 * message.
 */
function appendNew(raft: Raft, entries: readonly LogEntry[]): void {
  const { log } = raft;
  for (const entry of entries) {
    if (entry.index <= log.marker.index) continue;
    const term = log.termAt(entry.index);
    if (term === entry.term) continue;
    if (term !== null) raft.truncateFrom(entry.index);
    log.append(entry);
  }
}
