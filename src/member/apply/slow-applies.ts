import { type Command, CommandKind } from '../../kv/commands.js';
import { KvError } from '../../kv/errors.js';
import type { ApplyOutcome } from '../../kv/results.js';
import { exponentialBounds, OutcomeHistograms } from '../../lib/histogram.js';
import { LimitedLog, RoutineWarning } from '../../lib/logger.js';
import type { LocalContext } from '../context.js';
import { requestMetricName } from '../requests/request-durations.js';

const NAMES: ReadonlyMap<number, string> = new Map(
  Object.entries(CommandKind).map(([name, kind]) => [kind, name]),
);

/** Measures how long commands take to apply. Counts and logs those that took too long. */
export class SlowApplies {
  /** The number of slow commands since the member started. */
  count = 0;
  /**
   * How long commands took to apply, in seconds, including the time to reply to the client and to
   * notify watches. The histograms have the same buckets as etcd's metric.
   */
  readonly durations = new OutcomeHistograms(exponentialBounds(0.0001, 2, 20));
  readonly #log: LimitedLog;
  #begunAt = 0;

  constructor(private readonly context: LocalContext) {
    this.#log = new LimitedLog(context.logger, () => context.clock.now());
  }

  /** Starts the timer. Called before a batch of commands is applied. */
  begin(): void {
    this.#begunAt = this.context.clock.now();
  }

  /** Called after each command. It reads the clock once per command. */
  onApplied(index: number, command: Command, outcome: ApplyOutcome): void {
    const now = this.context.clock.now();
    const durationMs = now - this.#begunAt;
    this.#begunAt = now;
    // As in etcd, the error KV_COMPACTED does not count as a failure.
    const hasSucceeded = !(outcome instanceof KvError) || outcome.code === 'KV_COMPACTED';
    this.durations.observe(
      requestMetricName(command.kind, command.request),
      hasSucceeded,
      durationMs / 1000,
    );
    if (durationMs > this.context.slowApplyMs) this.#report(index, durationMs, command, outcome);
  }

  #report(index: number, durationMs: number, command: Command, outcome: ApplyOutcome): void {
    this.count++;
    const name = NAMES.get(command.kind) ?? String(command.kind);
    const result =
      outcome instanceof KvError
        ? { error: outcome.message }
        : { responseBytes: outcome.body.length };
    const fields = {
      command: name,
      index,
      durationMs,
      expectedMs: this.context.slowApplyMs,
      requestBytes: command.request.length,
      ...result,
    };
    this.#log.warn(name, fields, RoutineWarning.slowApply);
  }
}
