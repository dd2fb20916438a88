import { isDate } from 'node:util/types';
import { opDelete } from '../../client/messages.js';
import { is, rule, type Rules } from '../../lib/options.js';
import { dateOf } from '../../lib/this-process.js';
import { checkArgument, checkCall } from '../arguments.js';
import { type Context, run } from '../context.js';
import { badArgument } from '../errors.js';
import type { Call } from '../types.js';
import { ifCreatedAt } from '../values.js';
import { dueTicks, type Schedule, tickAfter } from './job-policy.js';
import type { JobRun } from './job-run.js';
import { JobRunner } from './job-runner.js';
import { formatTime, putRecord, readFailed, readState, tickKey } from './job-state.js';

/*
 * The public interface of a job. job-state.ts defines its keys, job-policy.ts decides what happens
 * next, job-runner.ts carries that out, and job-run.ts runs one attempt.
 */

const DEFAULT_MAX_ATTEMPTS = 5;
const DEFAULT_BACKOFF_MS = 10_000;
const DEFAULT_RUN_TIMEOUT_MS = 60 * 60_000;
const DEFAULT_CATCH_UP_WINDOW_MS = 48 * 60 * 60_000;
/** A shorter window would skip ticks while the cluster elects a leader. */
const MIN_CATCH_UP_WINDOW_MS = 10_000;
/** Limited because each replica reads the keys of all running ticks after each change. */
const MAX_CONCURRENCY = 100;
const MAX_LISTED_TICKS = 1_000;

/** The options of {@link Coordinator.job}. All replicas should use the same options. */
export interface JobOptions {
  /**
   * What happens to ticks that are due while earlier ones run, or while no replica runs. `queue`
   * runs all of them, the oldest first. `latest` runs only the newest. Default: `queue`.
   */
  readonly overlap?: 'queue' | 'latest' | undefined;
  /** How many ticks can run at once on all replicas together, at most 100. Default: 1. */
  readonly concurrency?: number | undefined;
  /** A tick is given up after this number of attempts. A crash counts as one. Default: 5. */
  readonly maxAttempts?: number | undefined;
  /**
   * The backoff after the first failed attempt, in milliseconds. It doubles with each further
   * failure, up to 10 minutes. A value above 10 minutes is used unchanged. Default: 10,000.
   */
  readonly backoffMs?: number | undefined;
  /**
   * How long one attempt can run, in milliseconds. Then its signal fires with
   * `COORDINATION_TIMEOUT`. Default: one hour.
   */
  readonly timeoutMs?: number | undefined;
  /**
   * A tick that could not begin within this time is skipped, in milliseconds. At least 10,000.
   * Default: 48 hours.
   */
  readonly catchUpWindowMs?: number | undefined;
  /**
   * How long other replicas wait after the replica that runs a tick has died, in milliseconds.
   * Default: 10,000.
   */
  readonly ttlMs?: number | undefined;
  /**
   * Receives the same errors as the coordinator's logger:
   * - each failed attempt on this replica;
   * - `COORDINATION_GAVE_UP` for ticks that are given up or skipped, on one of the replicas;
   * - errors from the schedule and requests that the cluster refused, with `tick` undefined.
   */
  readonly onError?: ((error: Error, tick: Date | undefined) => void) | undefined;
}

const atLeast = (least: number) =>
  rule(`a number, at least ${least}`, (value) => typeof value === 'number' && value >= least);

const JOB: Rules<JobOptions> = {
  overlap: is.oneOf('queue', 'latest'),
  concurrency: rule(
    `a whole number from 1 to ${MAX_CONCURRENCY}`,
    (value) => is.integerFrom(1).accepts(value) && Number(value) <= MAX_CONCURRENCY,
  ),
  maxAttempts: is.integerFrom(1),
  backoffMs: is.positive,
  timeoutMs: atLeast(1),
  catchUpWindowMs: atLeast(MIN_CATCH_UP_WINDOW_MS),
  ttlMs: is.positive,
  onError: is.function,
};

const TICK = rule('a valid Date', (value) => isDate(value) && !isNaN(value.getTime()));

/** A tick that is not done. */
export interface TickStatus {
  /** The scheduled time. */
  readonly tick: Date;
  /** The number of attempts that have begun. */
  readonly attempts: number;
  /** Whether a replica is running the tick now. */
  readonly isRunning: boolean;
  /** Why its last attempt has failed, or why it was given up. */
  readonly error?: string | undefined;
}

/** The result of {@link Job.status}. Both lists begin with the oldest tick. */
export interface JobStatus {
  /** The ticks that are running, waiting for a retry, or due. At most 1000 due ticks are listed. */
  readonly pending: readonly TickStatus[];
  /** The latest 100 ticks that were given up. */
  readonly failed: readonly TickStatus[];
}

/** This replica's participation in a job. It runs ticks until it is closed. */
export class Job implements AsyncDisposable {
  readonly #runner: JobRunner;

  /** @internal */
  constructor(
    context: Context,
    name: string,
    schedule: Schedule,
    work: (run: JobRun) => unknown,
    options: JobOptions = {},
  ) {
    checkCall('job', { name, schedule, work }, options, JOB);
    const {
      overlap = 'queue',
      concurrency = 1,
      maxAttempts = DEFAULT_MAX_ATTEMPTS,
      backoffMs = DEFAULT_BACKOFF_MS,
      timeoutMs = DEFAULT_RUN_TIMEOUT_MS,
      catchUpWindowMs = DEFAULT_CATCH_UP_WINDOW_MS,
    } = options;
    this.#runner = new JobRunner(context, name, work, {
      ...options,
      schedule,
      overlap,
      concurrency,
      maxAttempts,
      backoffMs,
      timeoutMs,
      catchUpWindowMs,
    });
  }

  /** Reads the ticks that are pending or have failed, on all replicas together. */
  async status(call: Call = {}): Promise<JobStatus> {
    checkCall('status', {}, call);
    const { context, keys, settings } = this.#runner;
    return run(context, call, async (operation) => {
      const { cursor, ticks, runs } = await readState(operation, keys);
      const failed = await readFailed(operation, keys);
      const now = context.process.unixMs();
      const due = cursor ? dueTicks(settings.schedule, cursor, now, MAX_LISTED_TICKS) : [];
      const describe = (tick: number, attempts = 0, error?: string): TickStatus => {
        const status = { tick: dateOf(tick), attempts, isRunning: runs.has(tick) };
        return error === undefined ? status : { ...status, error };
      };
      const describeAll = (records: typeof ticks) =>
        [...records].map(([tick, { attempts, error }]) => describe(tick, attempts, error));
      return {
        pending: [...describeAll(ticks), ...due.map((tick) => describe(tick))],
        failed: describeAll(failed),
      };
    });
  }

  /**
   * Makes a past tick pending again and resets its attempt count. The tick may have been given up,
   * skipped or completed. Does not wait for the work, and has no effect on a tick that is pending.
   *
   * @throws {@link CoordinationError} `COORDINATION_BAD_ARGUMENT` for a tick that the job has not
   *   reached yet, and for a time that is neither on the schedule nor a failed tick
   */
  async retry(tick: Date, call: Call = {}): Promise<void> {
    checkArgument('the tick of retry', tick, TICK);
    checkCall('retry', {}, call);
    const { context, keys, name, settings } = this.#runner;
    const time = tick.getTime();
    await run(context, call, async (operation) => {
      const { cursor, ticks } = await readState(operation, keys);
      if (cursor === undefined || time > cursor.time) {
        throw badArgument(`job ${name} has not reached tick ${formatTime(time)} yet`);
      }
      const isKnown = ticks.has(time) || (await readFailed(operation, keys)).has(time);
      // A schedule that counts from the previous tick never confirms a tick.
      if (!isKnown && tickAfter(settings.schedule, time - 1) !== time) {
        throw badArgument(
          `${formatTime(time)} is not on the schedule of job ${name}: ` +
            'pass a time that the schedule returns, or a failed tick from status()',
        );
      }
      const record = putRecord(keys.ticks, time, { attempts: 0, writer: '' });
      const deletion = opDelete(tickKey(keys.failed, time));
      await operation.txn(ifCreatedAt(tickKey(keys.ticks, time), 0, record, deletion));
    });
  }

  /** Aborts this replica's runs and waits for them to end. Other replicas complete the ticks. */
  close(): Promise<void> {
    return this.#runner.close();
  }

  /** Calls {@link Job.close}. */
  [Symbol.asyncDispose](): Promise<void> {
    return this.close();
  }
}
