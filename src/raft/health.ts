import { hasQuorum } from './configuration.js';
import type { LogIndex, MemberId } from './messages.js';
import type { Raft } from './raft.js';

/** A member that stores nothing for this many election timeouts is not healthy. */
export const STALLED_AFTER = 1;
/** Nor is one that lacks what was committed this many election timeouts ago. */
const BEHIND_AFTER = 2;
/** Entries do not reach a member if they are still lost after it has stalled for so long. */
const UNREACHED_AFTER = 5;

/** What a leader knows about a member of its cluster. */
export interface Health {
  /** It stores the entries that it is sent, in time. */
  readonly isHealthy: boolean;
  /**
   * For how long (ms) it has made no progress: it has not replied, or it lacks entries and has
   * stored nothing. Counted from the election at most.
   */
  readonly stalledMs: number;
  /** For how long (ms) it has not replied at all. At most `stalledMs`. */
  readonly silentMs: number;
  /** It has stored all that was committed so long (ms) ago. Infinity: nothing is known. */
  readonly behindMs: number;
  /** It has the leader's log through this index on its disk. */
  readonly storedIndex: LogIndex;
}

const UNKNOWN: Health = {
  isHealthy: false,
  stalledMs: 0,
  silentMs: 0,
  behindMs: 0,
  storedIndex: 0,
};

/**
 * The only definition of health (docs/decisions/0034). Only a leader knows it, also for itself.
 *
 * Replies to heartbeats are not enough: a member whose disk hangs sends them too. While nothing is
 * written, such a member looks healthy. To be sure, call `appendEmptyEntry`, and wait until
 * `storedIndex` has reached that entry.
 */
export function healthOf(raft: Raft, id: MemberId): Health {
  if (raft.role !== 'leader') return UNKNOWN;
  const { electionTimeoutMs } = raft.options;
  const maxStalledMs = STALLED_AFTER * electionTimeoutMs;
  if (id === raft.id) {
    const { stallMs: stalledMs, savedIndex: storedIndex } = raft.disk;
    return {
      isHealthy: stalledMs < maxStalledMs,
      stalledMs,
      silentMs: 0,
      behindMs: 0,
      storedIndex,
    };
  }
  const progress = raft.progress.get(id);
  if (progress === undefined) return UNKNOWN;
  const now = raft.ports.clock.now();
  const stalledMs = now - progress.advancedAt;
  const behindMs = now - progress.caughtUpAt;
  const isBehind = behindMs >= BEHIND_AFTER * electionTimeoutMs;
  return {
    isHealthy: progress.matchIndex > 0 && stalledMs < maxStalledMs && !isBehind,
    stalledMs,
    silentMs: now - progress.lastAckAt,
    behindMs,
    storedIndex: progress.matchIndex,
  };
}

/**
 * Whether the disk of this leader has stalled while the others have committed entries without it.
 * If all members are slow, another leader would be no better.
 */
export function lagsBehindMajority(raft: Raft): boolean {
  if (healthOf(raft, raft.id).isHealthy) return false;
  const committedAt = raft.entryTimes.committed.timeOf(raft.disk.savedIndex + 1);
  return raft.ports.clock.now() - committedAt >= STALLED_AFTER * raft.options.electionTimeoutMs;
}

/**
 * False if the entries of this leader keep getting lost on the way to a majority, as with a wrong
 * MTU. Its heartbeats would then keep the others from electing a leader that can commit. Entries
 * that only wait for a slow link or disk are not lost.
 */
export function reachesQuorum({ configuration, progress, options }: Raft): boolean {
  return hasQuorum(configuration, (voter) => {
    const { lostAt = -Infinity, advancedAt = 0 } = progress.get(voter) ?? {};
    return lostAt - advancedAt < UNREACHED_AFTER * options.electionTimeoutMs;
  });
}

/** @returns the index of the entry, or null if this member takes no proposals now */
export function appendEmptyEntry(raft: Raft): LogIndex | null {
  if (raft.stopped || raft.role !== 'leader' || raft.transfer.underWay) return null;
  raft.scheduleTurn();
  return raft.appendToLog(Buffer.alloc(0)).index;
}
