import { TRUSTED } from '../../kv/auth/permissions.js';
import { CommandKind } from '../../kv/commands.js';
import { CompactionRequest } from '../../rpc/generated/etcdserverpb.js';
import type { Propose } from '../calls.js';
import type { MemberContext } from '../context.js';
import type { Environment } from '../environment.js';
import type { AutoCompaction } from '../options.js';
import { MAINTENANCE_POLL_MS } from './periodic.js';

const MINUTE_MS = 60_000;
const HOUR_MS = 3_600_000;
/** How often history is compacted by revision, in ms. As in etcd. */
const REVISION_INTERVAL_MS = 5 * MINUTE_MS;
/** The maximum number of RevisionSample records that are kept. */
const MAX_SAMPLES = 1000;
const SAMPLES_FILE = 'revision-times';

/** The revision at one point in time. */
interface RevisionSample {
  /** Clock reading (ms). */
  readonly at: number;
  readonly revision: number;
}

/** The contents of SAMPLES_FILE. Its samples have the time of the wall clock. */
interface StoredSamples {
  readonly timelineId: string;
  readonly samples: readonly RevisionSample[];
}

/**
 * Compacts history automatically (`--auto-compaction-mode`). Every member records revisions with
 * their times, so that a new leader knows the age of each revision. Only the leader compacts.
 *
 * A member may never run for a whole retention period, so it keeps the samples in a file. The wall
 * clock measures only the time between two runs.
 */
export class AutoCompactor {
  #samples: RevisionSample[] = [];
  readonly #intervalMs: number;
  #attemptedAt = -Infinity;
  #isCompacting = false;

  constructor(
    private readonly context: MemberContext,
    private readonly policy: AutoCompaction,
    private readonly environment: Environment,
    private readonly propose: Propose,
  ) {
    this.#intervalMs =
      policy.mode === 'periodic' ? intervalMs(policy.retentionMs) : REVISION_INTERVAL_MS;
  }

  /** Begins as soon as `started` resolves, because a script may close its member right after. */
  async run(started: Promise<void>): Promise<void> {
    const { clock, consensus, logger } = this.context;
    // Without the file, history is only kept longer.
    const onFileError = (err: unknown): void =>
      logger.debug({ err, file: SAMPLES_FILE }, 'failed to access the ages of revisions');
    await this.#load().catch(onFileError);
    await started;
    while (!consensus.isStopped) {
      this.#compact();
      await this.#takeSample().catch(onFileError);
      await clock.sleep(MAINTENANCE_POLL_MS);
    }
  }

  #compact(): void {
    const { clock, logger, consensus, kv } = this.context;
    const now = clock.now();
    const target = this.#target(now);
    const isDue = now - this.#attemptedAt >= this.#intervalMs && !this.#isCompacting;
    if (!isDue || target <= Math.max(kv().compactRevision, 0) || !consensus.isLeader) return;
    this.#attemptedAt = now;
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

  #target(now: number): number {
    const { policy } = this;
    if (policy.mode === 'revision') return this.context.kv().revision - policy.retainedRevisions;
    const since = now - policy.retentionMs;
    // Of the samples that are older than the retention period, keep only the latest.
    while ((this.#samples[1]?.at ?? Infinity) <= since) this.#samples.shift();
    const [first] = this.#samples;
    return first !== undefined && first.at <= since ? first.revision : 0;
  }

  async #takeSample(): Promise<void> {
    const { clock, kv } = this.context;
    const sample = { at: clock.now(), revision: kv().revision };
    const { at = -Infinity, revision = 1 } = this.#samples.at(-1) ?? {};
    const isDue = sample.at - at >= this.#intervalMs && sample.revision > revision;
    if (!isDue || this.policy.mode === 'revision') return;
    this.#samples.push(sample);
    const samples = shifted(this.#samples, this.#wallClockOffset);
    const stored: StoredSamples = { timelineId: this.#timelineId, samples };
    await this.environment.disk.writeFile(SAMPLES_FILE, Buffer.from(JSON.stringify(stored)));
  }

  async #load(): Promise<void> {
    const bytes = await this.environment.disk.readFile(SAMPLES_FILE);
    const stored = bytes && (JSON.parse(bytes.toString()) as StoredSamples);
    if (stored?.timelineId !== this.#timelineId) return;
    // If the wall clock was set back, the latest sample still cannot be from the future.
    const latest = (stored.samples.at(-1)?.at ?? 0) - this.context.clock.now();
    this.#samples = shifted(stored.samples, -Math.max(this.#wallClockOffset, latest));
  }

  get #timelineId(): string {
    return String(this.context.kv().timeline.id);
  }

  get #wallClockOffset(): number {
    const { clock, wallClock } = this.environment;
    return wallClock ? wallClock() - clock.now() : 0;
  }
}

function shifted(samples: readonly RevisionSample[], byMs: number): RevisionSample[] {
  return samples.map(({ at, revision }) => ({ at: at + byMs, revision }));
}

/**
 * The interval between two samples: a tenth of the retention, but at most six minutes. The interval
 * is longer if the retention would otherwise need more than MAX_SAMPLES samples.
 */
function intervalMs(retentionMs: number): number {
  return Math.max(Math.min(retentionMs, HOUR_MS) / 10, retentionMs / MAX_SAMPLES);
}
