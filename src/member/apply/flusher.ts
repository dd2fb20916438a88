import type { KvStateMachine } from '../../kv/state-machine.js';
import type { Clock } from '../../lib/clock.js';
import type { RaftStatus } from '../../raft/status.js';
import { MemberError } from '../errors.js';
import type { Tuning } from '../options.js';
import type { DiskUsage } from '../space/disk-usage.js';
import type { Applier } from './applier.js';

const FLUSH_POLL_MS = 100;
/**
 * Applied changes are written to disk after this time, in ms, or when they have reached
 * FLUSH_BYTES.
 */
export const FLUSH_INTERVAL_MS = 500;
const FLUSH_BYTES = 4 * 1024 * 1024;
const MEASURE_INTERVAL_MS = 5000;
/** Keys that one step of a compaction reads. */
const COMPACTION_STEP_KEYS = 1000;
/** Short, because a compaction must remove revisions faster than clients can write them. */
const COMPACTION_PAUSE_MS = 1;

export interface FlusherParts {
  readonly clock: Clock;
  readonly tuning: Pick<Tuning, 'flushIntervalMs' | 'compactionStepKeys'>;
  readonly consensus: Pick<RaftStatus, 'isStopped'>;
  readonly applier: Pick<Applier, 'isInstalling' | 'flush'>;
  readonly usage: Pick<DiskUsage, 'measure'>;
  readonly kv: () => Pick<
    KvStateMachine,
    'hasChanges' | 'pendingBytes' | 'compaction' | 'compactionStep'
  >;
  /** Receives the clock readings (ms) around each step. `isOver`: it was the last one. */
  readonly onCompactionStep: (begunAt: number, endedAt: number, isOver: boolean) => void;
}

/**
 * Writes applied changes to the store of the state machine in the background, and removes compacted
 * history in small steps.
 *
 * Invariant: it begins neither a flush nor a step of a compaction while a snapshot is being
 * installed, or before its own last flush has ended.
 */
export class Flusher {
  constructor(private readonly parts: FlusherParts) {}

  /** Runs until the member stops. */
  async run(): Promise<void> {
    const { clock, tuning, consensus, applier, usage, kv } = this.parts;
    const { flushIntervalMs = FLUSH_INTERVAL_MS } = tuning;
    let flushedAt = clock.now();
    let measuredAt = -Infinity;
    let hasHistoryLeft = false;
    while (!consensus.isStopped) {
      if (clock.now() - measuredAt >= MEASURE_INTERVAL_MS) {
        await usage.measure();
        measuredAt = clock.now();
      }
      await clock.sleep(hasHistoryLeft ? COMPACTION_PAUSE_MS : FLUSH_POLL_MS);
      if (consensus.isStopped) return;
      if (applier.isInstalling) continue;
      hasHistoryLeft = this.#compactionStep();
      const { hasChanges, pendingBytes, compaction } = kv();
      const isDue = hasChanges && clock.now() - flushedAt >= flushIntervalMs;
      // A compaction that removes nothing is also flushed, since its callers wait for that.
      const isCompacted = compaction.finished > compaction.flushed;
      if (!isDue && pendingBytes < FLUSH_BYTES && !isCompacted) continue;
      await applier.flush();
      flushedAt = clock.now();
    }
  }

  /**
   * Resolves when the compaction at `revision` has removed the old revisions from the disk. As in
   * etcd, this has no timeout.
   */
  async untilCompacted(revision: number): Promise<void> {
    const { clock, consensus, kv } = this.parts;
    while (kv().compaction.flushed < revision) {
      if (consensus.isStopped) {
        throw new MemberError(
          'MEMBER_STOPPED',
          'the history is compacted, but the member stopped before it was removed',
        );
      }
      await clock.sleep(FLUSH_POLL_MS);
    }
  }

  /** @returns whether work remains */
  #compactionStep(): boolean {
    const { clock, tuning, kv, onCompactionStep } = this.parts;
    if (!kv().compaction.hasWork) return false;
    const begunAt = clock.now();
    const hasHistoryLeft = kv().compactionStep(tuning.compactionStepKeys ?? COMPACTION_STEP_KEYS);
    onCompactionStep(begunAt, clock.now(), !hasHistoryLeft);
    return hasHistoryLeft;
  }
}
