import { TRUSTED } from '../../kv/auth/permissions.js';
import { CommandKind } from '../../kv/commands.js';
import { CompactionRequest } from '../../rpc/generated/etcdserverpb.js';
import type { Propose } from '../calls.js';
import type { MemberContext } from '../context.js';
import type { AutoCompaction } from '../options.js';

const MINUTE_MS = 60_000;
const HOUR_MS = 3_600_000;
/** How often history is compacted by revision, in ms. As in etcd. */
const REVISION_INTERVAL_MS = 5 * MINUTE_MS;
/** The maximum number of RevisionSample records that are kept. */
const MAX_SAMPLES = 1000;

/** The revision at one point in time. */
interface RevisionSample {
  /** Clock reading (ms). */
  readonly at: number;
  readonly revision: number;
}

/**
 * Compacts history automatically (`--auto-compaction-mode`). Every member records revisions with
 * their times, so that a new leader knows the age of each revision. Only the leader compacts. A
 * member does not know the age of revisions that were created before it started, so it cannot
 * compact by age until it has been recording for a whole retention period.
 */
export class AutoCompactor {
  readonly #samples: RevisionSample[] = [];
  readonly #intervalMs: number;
  #checkedAt = -Infinity;
  #isCompacting = false;

  constructor(
    private readonly context: MemberContext,
    private readonly policy: AutoCompaction,
    private readonly propose: Propose,
  ) {
    this.#intervalMs =
      policy.mode === 'periodic' ? intervalMs(policy.retentionMs) : REVISION_INTERVAL_MS;
  }

  /** Compacts history if it is time. Called every MAINTENANCE_POLL_MS. */
  step(): void {
    const { clock, logger, consensus, kv } = this.context;
    const now = clock.now();
    if (now - this.#checkedAt < this.#intervalMs) return;
    this.#checkedAt = now;
    const { revision, compactRevision } = kv();
    const target = this.#target(now, revision);
    if (target <= Math.max(compactRevision, 0) || !consensus.isLeader || this.#isCompacting) return;
    this.#isCompacting = true;
    const request = CompactionRequest.encode({ revision: target });
    this.propose(CommandKind.compact, request, { caller: TRUSTED }, (error) => {
      this.#isCompacting = false;
      if (error) {
        logger.debug(
          { err: error, revision: target },
          'automatic compaction failed, trying again later',
        );
      } else {
        logger.info({ revision: target }, 'compacted history automatically');
      }
    });
  }

  #target(now: number, revision: number): number {
    const { policy } = this;
    if (policy.mode === 'revision') return revision - policy.retainedRevisions;
    this.#samples.push({ at: now, revision });
    const since = now - policy.retentionMs;
    // Of the samples that are older than the retention period, keep only the latest.
    while ((this.#samples[1]?.at ?? Infinity) <= since) this.#samples.shift();
    const [first] = this.#samples;
    return first !== undefined && first.at <= since ? first.revision : 0;
  }
}

/**
 * The interval between two samples: a tenth of the retention, but at most six minutes. The interval
 * is longer if the retention would otherwise need more than MAX_SAMPLES samples.
 */
function intervalMs(retentionMs: number): number {
  return Math.max(Math.min(retentionMs, HOUR_MS) / 10, retentionMs / MAX_SAMPLES);
}
