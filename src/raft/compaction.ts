import type { LogIndex } from './messages.js';
import type { RaftOptions } from './options.js';
import type { Raft } from './raft.js';

/*
 * The log on disk is read only at startup, so it keeps few applied entries and is compacted often.
 * The log in memory keeps more applied entries while another member still needs them.
 */

/**
 * The log on disk is compacted if the size of its applied entries exceeds this fraction of
 * maxLogBytes, regardless of their number.
 */
const DISK_PART = 1 / 4;
/**
 * After a compaction, the log on disk keeps at most ENTRIES_KEPT_ON_DISK applied entries, with a
 * total size of at most `PART_KEPT_ON_DISK * maxLogBytes`. If all members restart, these entries
 * are enough for a slightly lagging member to catch up.
 */
const ENTRIES_KEPT_ON_DISK = 100;
const PART_KEPT_ON_DISK = 1 / 64;

/** Starts a compaction when the log has grown enough since the last one (§7). */
export function compactIfDue(raft: Raft): void {
  if (raft.isCompacting || raft.neededSnapshot !== null) return;
  if (!isDueOnDisk(raft) && !isDueInMemory(raft)) return;
  raft.isCompacting = true;
  raft.spawn(() => compact(raft));
}

function isDueOnDisk({ log, disk, lastApplied, options }: Raft): boolean {
  return (
    lastApplied - disk.markerIndex - entriesKeptOnDisk(options) >= options.snapshotCount ||
    log.bytesBetween(disk.markerIndex, lastApplied) > DISK_PART * options.maxLogBytes
  );
}

function entriesKeptOnDisk({ snapshotCatchupEntries }: RaftOptions): number {
  return Math.min(ENTRIES_KEPT_ON_DISK, snapshotCatchupEntries);
}

/** Whether the log in memory should be compacted. False if peers still need almost all of it. */
function isDueInMemory(raft: Raft): boolean {
  const { log, options } = raft;
  const gathered = raft.lastApplied - log.marker.index - options.snapshotCatchupEntries;
  if (gathered < options.snapshotCount && log.sizeBytes < options.maxLogBytes) return false;
  const target = compactionTarget(raft, raft.lastApplied);
  return (
    target - log.marker.index >= options.snapshotCount ||
    log.bytesBetween(log.marker.index, target) >= options.maxLogBytes / 2
  );
}

/** Makes the state machine persist the applied entries, and then deletes them from the log. */
async function compact(raft: Raft): Promise<void> {
  const persisted = await raft.ports.stateMachine.persist();
  if (raft.stopped) return;
  // Do not cut the log while a snapshot is being installed. The installation resets the log, and
  // the state machine may already be at the snapshot's position.
  if (!raft.pendingInstall) await cutLog(raft, persisted.index);
  raft.isCompacting = false;
}

/**
 * Deletes old entries from the log. They are removed from memory immediately, and from disk after
 * all earlier disk writes have finished.
 */
async function cutLog(raft: Raft, persistedIndex: LogIndex): Promise<void> {
  const { log, disk } = raft;
  if (isDueInMemory(raft)) log.compact(log.markerAt(compactionTarget(raft, persistedIndex)));
  const index = diskTarget(raft, persistedIndex);
  // There is nothing to delete on disk if a snapshot was installed meanwhile, or if only the log in
  // memory was due for compaction.
  if (index <= disk.markerIndex) return;
  const unneeded = Math.min(index, raft.replicatedIndex, ...neededByPeers(raft));
  if (unneeded > log.marker.index) log.compact(log.markerAt(unneeded));
  const marker = log.markerAt(index);
  await disk.compact(marker);
  raft.ports.logger.debug({ index, term: marker.term }, 'compacted log');
}

/**
 * Returns the index of the last entry that may be deleted from disk. The result is never below
 * `log.marker.index`.
 */
function diskTarget({ log, lastApplied, options }: Raft, persistedIndex: LogIndex): LogIndex {
  const known = Math.min(persistedIndex, lastApplied);
  const target = Math.max(
    known - entriesKeptOnDisk(options),
    log.indexBeforeLast(PART_KEPT_ON_DISK * options.maxLogBytes),
  );
  return Math.max(log.marker.index, Math.min(known, target));
}

/**
 * The log keeps entries that a peer still needs, but at most MAX_BYTES_FOR_PEERS * maxLogBytes
 * bytes and MAX_ENTRIES_FOR_PEERS * snapshotCount entries. A peer that lags further is sent a
 * snapshot.
 */
const MAX_BYTES_FOR_PEERS = 8;
const MAX_ENTRIES_FOR_PEERS = 50;

/**
 * Returns the index of the last entry that may be deleted from memory. The result is never below
 * `log.marker.index`.
 */
function compactionTarget(raft: Raft, persistedIndex: LogIndex): LogIndex {
  const { log, options } = raft;
  // `persistedIndex` can be ahead of lastApplied, because lastApplied advances only after a whole
  // batch of entries is applied. In the middle of a batch, for example while the state machine is
  // writing a membership change, the state machine is ahead of lastApplied. Use the lower index.
  const known = Math.min(persistedIndex, raft.lastApplied);
  // Keep some applied entries for peers that are briefly down. A follower keeps them too, because
  // it may become the leader.
  let target = Math.max(
    known - options.snapshotCatchupEntries,
    log.indexBeforeLast(options.maxLogBytes / 2),
  );
  const lowest = Math.max(
    log.indexBeforeLast(MAX_BYTES_FOR_PEERS * options.maxLogBytes),
    log.lastIndex - MAX_ENTRIES_FOR_PEERS * options.snapshotCount,
  );
  for (const needed of neededByPeers(raft)) target = Math.min(target, Math.max(needed, lowest));
  return Math.max(log.marker.index, Math.min(known, target));
}

/** Yields one index for each responsive peer. The peer still needs the entries after that index. */
function* neededByPeers(raft: Raft): Generator<LogIndex> {
  for (const marker of raft.outgoingSnapshots) yield marker.index;
  const oldest = raft.ports.clock.now() - raft.options.electionTimeoutMs;
  for (const { matchIndex, liveness } of raft.progress.values()) {
    // Skip a peer that needs entries which are already deleted, because it gets a snapshot anyway.
    if (liveness.lastAckAt >= oldest && matchIndex >= raft.log.marker.index) yield matchIndex;
  }
}
