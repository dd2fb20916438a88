import { AlarmType } from '../../kv/alarms.js';
import { exponentialBounds, Histogram, type OutcomeHistograms } from '../../lib/histogram.js';
import type { MaintenanceApi, MembershipApi } from '../api.js';
import type { Applier } from '../apply/applier.js';
import type { MemberContext } from '../context.js';
import type { Lessor } from '../leases/lessor.js';
import type { ChangeReporter } from '../membership/change-reporter.js';
import type { Proposer } from '../requests/proposer.js';
import type { ReadBarrier } from '../requests/reads.js';
import type { WatchHub } from '../watches/hub.js';
import type { StatusReporter } from './cluster-status.js';
import { clusterHealthOf } from './health-check.js';

/** Durations of maintenance work, with the buckets of etcd's metrics. */
export class MaintenanceMeters {
  /** In seconds. The buckets start at 0.1. */
  readonly defragmentations = new Histogram(exponentialBounds(0.1, 2, 13));
  /** From the first step of a compaction to the last. In milliseconds. The buckets start at 100. */
  readonly compactions = new Histogram(exponentialBounds(100, 2, 14));
  /** In milliseconds. The buckets start at 1. */
  readonly compactionSteps = new Histogram(exponentialBounds(1, 2, 13));
  #compactionBegunAt: number | null = null;

  /** Records one step of a compaction. `isOver` is true for the last step. */
  onCompactionStep(begunAt: number, endedAt: number, isOver: boolean): void {
    this.compactionSteps.observe(endedAt - begunAt);
    this.#compactionBegunAt ??= begunAt;
    if (!isOver) return;
    this.compactions.observe(endedAt - this.#compactionBegunAt);
    this.#compactionBegunAt = null;
  }
}

/** The parts that count something. */
interface CountingParts {
  readonly applier: Applier;
  readonly proposer: Proposer;
  readonly barrier: ReadBarrier;
  readonly durations: OutcomeHistograms;
  readonly lessor: Lessor;
  readonly watches: WatchHub;
  readonly maintenance: MaintenanceApi;
  readonly maintenanceMeters: MaintenanceMeters;
  readonly membership: MembershipApi;
  readonly changes: ChangeReporter;
  readonly reporter: StatusReporter;
}

/** What the metrics show of a member. Counters start at zero when the member starts. */
export type MemberMeters = ReturnType<typeof metersOf>;

/** src/metrics/metrics.ts gives these values their names. */
export function metersOf(context: MemberContext, parts: CountingParts) {
  const { consensus } = context;
  const { applier, proposer, barrier, lessor, watches } = parts;
  const { durations, maintenance, maintenanceMeters, membership } = parts;
  const kv = context.kv();
  return {
    ...consensus.counts,
    /** The key space is damaged, and no snapshot has replaced it yet. */
    isDamaged: applier.isDamaged,
    slowApplies: applier.slowApplies.count,
    applies: applier.slowApplies.durations,
    durations,
    pendingProposals: proposer.pendingCount,
    /** Writes that were rejected, lost or timed out. */
    failedProposals: proposer.failedCount,
    readIndexes: barrier.counts,
    shedRequests: context.admission.refusedCount,
    shedCaller: context.admission.shedCaller,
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
      ...lessor.counts,
    },
    watches: { open: watches.size, slow: watches.slowCount, sentEvents: watches.sentEvents },
    quotaBytes: maintenance.quotaBytes,
    disk: maintenance.disk,
    /** The memory of keys and leases. */
    memory: maintenance.memory,
    alarms: [...maintenance.alarms(), ...maintenance.alarms(AlarmType.diverged)],
    automaticRestore: maintenance.automaticRestore,
    maintenance: maintenanceMeters,
    commandVersion: kv.commandVersion,
    isLearner: membership.isLearner,
    /** Membership changes that the cluster has made automatically. */
    automaticChanges: parts.changes.counts,
    findings: parts.reporter.findings(),
    /** Null unless this member leads. See `ClusterHealth` in proto/status.proto. */
    failureTolerance: clusterHealthOf(consensus)?.tolerance ?? null,
    /** All members, including this one. */
    members: kv.members().map(({ id }) => id),
    /** On the leader: how many entries each follower lags behind. */
    followers: [...consensus.followers].map(([id, { matchIndex }]) => ({
      id,
      lag: consensus.log.lastIndex - matchIndex,
      isHealthy: consensus.healthOf(id).isHealthy,
    })),
  };
}
