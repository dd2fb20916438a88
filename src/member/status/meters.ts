import { exponentialBounds, Histogram, type OutcomeHistograms } from '../../lib/histogram.js';
import type { Lessor } from '../leases/lessor.js';
import type { Member } from '../member.js';
import type { DiskSpaceStatus } from '../space/disk-space.js';

/** Durations of maintenance work, with the buckets of etcd's metrics. */
export class MaintenanceMeters {
  /** Seconds from 0.1 on. */
  readonly defragmentations = new Histogram(exponentialBounds(0.1, 2, 13));
  /** From the first step of a compaction to the last. Milliseconds from 100 on. */
  readonly compactions = new Histogram(exponentialBounds(100, 2, 14));
  #compactionBegunAt: number | null = null;

  /** Observes one step of a compaction. `isOver`: it was the last one. */
  onCompactionStep(begunAt: number, endedAt: number, isOver: boolean): void {
    this.#compactionBegunAt ??= begunAt;
    if (!isOver) return;
    this.compactions.observe(endedAt - this.#compactionBegunAt);
    this.#compactionBegunAt = null;
  }
}

/** What the metrics show of a member. Counters start at zero when the member starts. */
export type MemberMeters = ReturnType<typeof metersOf>;

export function metersOf(
  { node, applier, barrier, watches, maintenance, membership }: Member,
  own: {
    readonly pending: number;
    readonly failed: number;
    readonly durations: OutcomeHistograms;
    readonly leases: Readonly<Lessor['counts']>;
  },
) {
  const { raft } = node;
  const { kv } = applier;
  return {
    ...raft.counts,
    /** The key space is damaged, and no snapshot has replaced it yet. */
    isDamaged: applier.isDamaged,
    slowApplies: applier.slowApplies.count,
    applies: applier.slowApplies.durations,
    durations: own.durations,
    pendingProposals: own.pending,
    /** Writes that were rejected, lost or timed out. */
    failedProposals: own.failed,
    readIndexes: barrier.counts,
    keys: kv.liveKeys,
    /** -1 before the first compaction. */
    compactRevision: kv.compactRevision,
    /** Since the store was opened or a snapshot was installed. */
    kv: kv.counts,
    leases: {
      active: kv.leases.size,
      granted: kv.leases.granted,
      /** Revoked or expired. */
      removed: kv.leases.removed,
      ...own.leases,
    },
    watches: { open: watches.size, slow: watches.slowCount, sentEvents: watches.sentEvents },
    quotaBytes: maintenance.quotaBytes,
    disk: maintenance.disk as DiskSpaceStatus,
    maintenance: maintenance.meters,
    commandVersion: kv.commandVersion,
    isLearner: membership.isLearner,
    /** All members, with this one. */
    members: kv.members().map(({ id }) => id),
    /** On the leader: how many entries each follower lags behind. */
    followers: [...raft.progress].map(([id, { matchIndex }]) => ({
      id,
      lag: raft.log.lastIndex - matchIndex,
    })),
  };
}
