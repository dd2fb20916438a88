import { exponentialBounds, Histogram } from '../../lib/histogram.js';
import type { MemberContext } from '../context.js';
import { MemberError } from '../errors.js';
import { unlessOutOfDescriptors } from '../maintenance/periodic.js';
import type { DiskSpace } from '../space/disk-space.js';
import type { Applier } from './applier.js';

const FLUSH_POLL_MS = 100;
/**
 * Applied changes are written to disk at this interval, in ms, or earlier if their size reaches
 * FLUSH_BYTES.
 */
export const FLUSH_INTERVAL_MS = 500;
/**
 * A flush starts when the unflushed changes reach this size. The size is small, so that the records
 * are flushed and freed soon. Records that stay in memory for long move to V8's old generation,
 * where only a full garbage collection can free them.
 */
const FLUSH_BYTES = 512 * 1024;
/**
 * Replaces FLUSH_BYTES during a compaction. It is larger, because with small batches a compaction
 * would rewrite the same chunks more often.
 */
const COMPACTION_FLUSH_BYTES = 4 * 1024 * 1024;
const MEASURE_INTERVAL_MS = 5000;
/** The cache of listed records is emptied after this many of those intervals. */
const MEASUREMENTS_PER_CACHE = 2;
/** The maximum number of keys that one step of a compaction reads. */
const COMPACTION_STEP_KEYS = 1000;
/**
 * The pause between two steps of a compaction. It is short, because a compaction must remove
 * revisions faster than clients can write them.
 */
const COMPACTION_POLL_MS = 1;

/**
 * Writes applied changes to the store of the state machine in the background, and removes compacted
 * history in small steps.
 *
 * Invariant: the flusher starts no flush and no compaction step while a snapshot is being
 * installed, or while its previous flush is still running.
 */
export class Flusher {
  /**
   * How long compactions and their steps take, in ms. The histograms have the same buckets as
   * etcd's metrics.
   */
  readonly durations = {
    total: new Histogram(exponentialBounds(100, 2, 14)),
    steps: new Histogram(exponentialBounds(1, 2, 13)),
  };
  #compactionBegunAt: number | null = null;

  constructor(
    private readonly context: MemberContext,
    private readonly applier: Pick<Applier, 'isInstalling' | 'flush' | 'kv'>,
    private readonly disk: DiskSpace,
  ) {}

  /** Runs until the member stops. */
  async run(): Promise<void> {
    const { clock, logger, tuning, consensus, kv } = this.context;
    const { flushIntervalMs = FLUSH_INTERVAL_MS } = tuning;
    let flushedAt = clock.now();
    let measuredAt = -Infinity;
    let measurements = 0;
    let hasHistoryLeft = false;
    while (!consensus.isStopped) {
      if (clock.now() - measuredAt >= MEASURE_INTERVAL_MS) {
        const isMeasured = await unlessOutOfDescriptors(this.disk.measure());
        if (!isMeasured) logger.warn({}, 'the process has run out of file descriptors');
        measuredAt = clock.now();
        if (++measurements % MEASUREMENTS_PER_CACHE === 0) kv().forgetListed();
      }
      await clock.sleep(hasHistoryLeft ? COMPACTION_POLL_MS : FLUSH_POLL_MS);
      if (consensus.isStopped) return;
      if (this.applier.isInstalling) continue;
      hasHistoryLeft = this.#compactionStep();
      const { hasChanges, pendingBytes, compaction } = kv();
      const isDue = hasChanges && clock.now() - flushedAt >= flushIntervalMs;
      // Flush after every finished compaction, even if it removed nothing, because callers of
      // `untilCompacted` wait for that flush.
      const isCompacted = compaction.finished > compaction.flushed;
      const isFull = pendingBytes >= (hasHistoryLeft ? COMPACTION_FLUSH_BYTES : FLUSH_BYTES);
      if (!isDue && !isFull && !isCompacted) continue;
      await this.applier.flush();
      flushedAt = clock.now();
    }
  }

  /**
   * Resolves when the compaction at `revision` has removed the old revisions from the disk. As in
   * etcd, this has no timeout.
   */
  async untilCompacted(revision: number): Promise<void> {
    const { clock, consensus, kv } = this.context;
    while (kv().compaction.flushed < revision) {
      if (consensus.isStopped) {
        throw new MemberError(
          'MEMBER_STOPPED',
          'the history was compacted, ' +
            'but the member stopped before it had removed the old revisions from disk',
        );
      }
      await clock.sleep(FLUSH_POLL_MS);
    }
  }

  /** @returns whether work remains */
  #compactionStep(): boolean {
    const { clock, tuning, kv } = this.context;
    if (!kv().compaction.hasWork) return false;
    const begunAt = clock.now();
    const maxKeys = tuning.compactionStepKeys ?? COMPACTION_STEP_KEYS;
    const hasHistoryLeft = this.applier.kv.compactionStep(maxKeys);
    this.durations.steps.observe(clock.now() - begunAt);
    this.#compactionBegunAt ??= begunAt;
    if (hasHistoryLeft) return true;
    this.durations.total.observe(clock.now() - this.#compactionBegunAt);
    this.#compactionBegunAt = null;
    return false;
  }
}
