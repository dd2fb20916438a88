import type { LogIndex } from './messages.js';
import type { Raft } from './raft.js';

/**
 * Starts a compaction when the log has grown enough since the last one (§7), unless peers need
 * almost all of it.
 */
export function compactIfDue(raft: Raft): void {
  if (raft.isCompacting || raft.neededSnapshot !== null) return;
  const { log, options } = raft;
  const gathered = raft.lastApplied - log.marker.index - options.snapshotCatchupEntries;
  if (gathered < options.snapshotCount && log.sizeBytes < options.maxLogBytes) return;
  const target = compactionTarget(raft, raft.lastApplied);
  const isWorthIt =
    target - log.marker.index >= options.snapshotCount ||
    log.bytesBetween(log.marker.index, target) >= options.maxLogBytes / 2;
  if (!isWorthIt) return;
  raft.isCompacting = true;
  raft.spawn(() => compact(raft));
}

/** The state machine first makes the entries durable that the log is about to delete. */
async function compact(raft: Raft): Promise<void> {
  const persisted = await raft.ports.stateMachine.persist();
  if (raft.stopped) return;
  // A snapshot that is being installed restarts the log, and the state machine may be at the new
  // position already.
  if (!raft.pendingInstall) await cutLog(raft, persisted.index);
  raft.isCompacting = false;
}

/** Deletes entries in memory at once, and on disk after all earlier writes. */
async function cutLog(raft: Raft, persistedIndex: LogIndex): Promise<void> {
  const index = compactionTarget(raft, persistedIndex);
  const term = raft.log.termAt(index);
  if (term === null || index <= raft.log.marker.index) return; // a snapshot was installed meanwhile
  const marker = { index, term, configuration: raft.log.configurationAt(index) };
  raft.log.compact(marker);
  await raft.ports.store.compact(marker);
  raft.ports.logger.debug({ index, term }, 'compacted log');
}

/**
 * The log keeps entries that a peer still needs, up to these multiples of maxLogBytes and
 * snapshotCount. Then the peer gets a snapshot.
 */
const MAX_BYTES_FOR_PEERS = 4;
const MAX_ENTRIES_FOR_PEERS = 50;

/** The last entry that may be deleted. At least the marker's index. */
function compactionTarget(raft: Raft, persistedIndex: LogIndex): LogIndex {
  const { log, options } = raft;
  // While the state machine writes a membership change it is ahead of lastApplied.
  const known = Math.min(persistedIndex, raft.lastApplied);
  // For peers that are down for a moment, and for those of the next leader.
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

/** For each peer that responds, the index after which it needs the log. */
function* neededByPeers(raft: Raft): Generator<LogIndex> {
  for (const marker of raft.outgoingSnapshots) yield marker.index;
  const oldest = raft.ports.clock.now() - raft.options.electionTimeoutMs;
  for (const { matchIndex, lastAckAt } of raft.progress.values()) {
    // A peer that needs deleted entries gets a snapshot in any case.
    if (lastAckAt >= oldest && matchIndex >= raft.log.marker.index) yield matchIndex;
  }
}
