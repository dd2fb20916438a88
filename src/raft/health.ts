import { hasQuorum } from './configuration.js';
import type { LogIndex, MemberId } from './messages.js';
import type { Raft } from './raft.js';

/** A member is not healthy if it has made no progress for this many election timeouts. */
export const STALLED_AFTER = 1;
/**
 * A member is not healthy if it lacks an entry that was committed at least this many election
 * timeouts ago.
 */
const BEHIND_AFTER = 2;
/**
 * If messages with entries are still being lost this many election timeouts after a member last
 * made progress, the leader concludes that its entries do not reach that member.
 */
const UNREACHED_AFTER = 5;

/** What a leader knows about a member of its cluster. */
export interface FollowerHealth {
  /** Whether the member keeps up with storing the entries that the leader sends it. */
  readonly isHealthy: boolean;
  /**
   * For how long (ms) the member has made no progress. A member makes no progress while it does not
   * reply, or while it lacks entries and stores none of them. The time before this leader's
   * election does not count.
   */
  readonly stalledMs: number;
  /** For how long (ms) the member has not replied at all. This never exceeds `stalledMs`. */
  readonly silentMs: number;
  /**
   * How far (ms) the member lags behind: it has stored every entry that was committed at least this
   * long ago. The value is Infinity if the leader does not know the lag yet.
   */
  readonly behindMs: number;
  /** The index through which the member's disk holds the leader's log. */
  readonly storedIndex: LogIndex;
}

const UNKNOWN: FollowerHealth = {
  isHealthy: false,
  stalledMs: 0,
  silentMs: 0,
  behindMs: 0,
  storedIndex: 0,
};

/**
 * This function is the only place that defines whether a member is healthy (docs/decisions/0034).
 * Only the leader can judge the health of a member, including its own health.
 *
 * Replies to heartbeats do not prove that a member is healthy, because a member whose disk hangs
 * sends them too. As long as no entries are written, such a member looks healthy. To rule out a
 * hung disk, call `appendEmptyEntry`, and wait until `storedIndex` has reached the new entry.
 */
export function judgeHealth(raft: Raft, id: MemberId): FollowerHealth {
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
  const { advancedAt, caughtUpAt, lastAckAt } = progress.liveness;
  const stalledMs = now - advancedAt;
  const behindMs = now - caughtUpAt;
  const isBehind = behindMs >= BEHIND_AFTER * electionTimeoutMs;
  return {
    isHealthy: progress.matchIndex > 0 && stalledMs < maxStalledMs && !isBehind,
    stalledMs,
    silentMs: now - lastAckAt,
    behindMs,
    storedIndex: progress.matchIndex,
  };
}

/**
 * Returns false if this leader's entries keep getting lost on the way to a majority, for example
 * because of a wrong MTU. The leader must then step down, because its heartbeats would prevent the
 * other members from electing a leader that can commit. Entries that are merely delayed by a slow
 * link or disk do not count as lost.
 */
export function reachesQuorum({ configuration, progress, options }: Raft): boolean {
  return hasQuorum(configuration, (voter) => {
    const { lostAt = -Infinity, advancedAt = 0 } = progress.get(voter)?.liveness ?? {};
    return lostAt - advancedAt < UNREACHED_AFTER * options.electionTimeoutMs;
  });
}

/** @returns the index of the entry, or null if this member is not accepting proposals */
export function appendEmptyEntry(raft: Raft): LogIndex | null {
  if (raft.stopped || raft.role !== 'leader' || raft.leadershipTransfer.active) return null;
  raft.scheduleTurn();
  return raft.appendToLog(Buffer.alloc(0)).index;
}
