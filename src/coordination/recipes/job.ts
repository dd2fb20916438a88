import { isDate } from 'node:util/types';
import { opDelete } from '../../client/messages.js';
import { rule } from '../../lib/options.js';
import { toDate } from '../../lib/this-process.js';
import { checkArgument, checkCall } from '../arguments.js';
import { type Context, run } from '../context.js';
import { badArgument } from '../errors.js';
import type { Call } from '../types.js';
import { ifCreatedAt } from '../values.js';
import {
  dueTicks,
  JOB,
  type JobOptions,
  type Schedule,
  tickAfter,
  toPolicy,
} from './job-policy.js';
import { type JobRun, JobRunner } from './job-runner.js';
import { formatTime, putRecord, readFailed, readState, tickKey } from './job-state.js';

/*
 * The public interface of a job. job-state.ts defines its keys, job-policy.ts decides what happens
 * next, and job-runner.ts carries that out.
 */

const MAX_LISTED_TICKS = 1_000;

const TICK = rule('a valid Date', (value) => isDate(value) && !isNaN(value.getTime()));

/** A tick that is not done. */
export interface TickStatus {
  /** The scheduled time. */
  readonly tick: Date;
  /** The number of attempts that have begun. */
  readonly attempts: number;
  /** Whether a replica is running the tick now. */
  readonly isRunning: boolean;
  /** Why the last attempt failed, or why the job gave up on the tick. */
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
    this.#runner = new JobRunner(context, name, work, toPolicy(schedule, options));
  }

  /** Reads the pending and failed ticks of the whole job, not only those of this replica. */
  async status(call: Call = {}): Promise<JobStatus> {
    checkCall('status', {}, call);
    const { context, keys, policy } = this.#runner;
    return run(context, call, async (operation) => {
      const { cursor, ticks, runs } = await readState(operation, keys);
      const failed = await readFailed(operation, keys);
      const now = context.process.unixMs();
      const due = cursor ? dueTicks(policy.schedule, cursor, now, MAX_LISTED_TICKS) : [];
      const describe = (tick: number, { attempts = 0, error }: Partial<TickStatus> = {}) => {
        const status = { tick: toDate(tick), attempts, isRunning: runs.has(tick) };
        return error === undefined ? status : { ...status, error };
      };
      return {
        pending: [...ticks.keys(), ...due].map((tick) => describe(tick, ticks.get(tick))),
        failed: [...failed].map(([tick, record]) => describe(tick, record)),
      };
    });
  }

  /**
   * Makes a past tick pending again and resets its attempt count. This works for ticks that were
   * given up, skipped or completed, and has no effect on a tick that is already pending. The call
   * does not wait for the tick to run.
   *
   * @throws {@link CoordinationError} `COORDINATION_BAD_ARGUMENT` for a tick that the job has not
   *   reached yet, and for a time that is neither on the schedule nor a failed tick
   */
  async retry(tick: Date, call: Call = {}): Promise<void> {
    checkArgument('the tick of retry', tick, TICK);
    checkCall('retry', {}, call);
    const { context, keys, name, policy } = this.#runner;
    const time = tick.getTime();
    await run(context, call, async (operation) => {
      const { cursor, ticks } = await readState(operation, keys);
      if (cursor === undefined || time > cursor.time) {
        throw badArgument(`job ${name} has not reached tick ${formatTime(time)} yet`);
      }
      const isKnown = ticks.has(time) || (await readFailed(operation, keys)).has(time);
      // To check that `time` is on the schedule, ask the schedule function for the first tick after
      // `time - 1`. A function that simply adds an interval to its argument fails this check even
      // for its real ticks. So skip the check for a tick that is stored as pending or failed.
      if (!isKnown && tickAfter(policy.schedule, time - 1) !== time) {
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

  /**
   * Aborts the work that this replica is running for the job, and waits for it to end. Other
   * replicas take over the interrupted ticks.
   */
  close(): Promise<void> {
    return this.#runner.close();
  }

  /** Calls {@link Job.close}. */
  [Symbol.asyncDispose](): Promise<void> {
    return this.close();
  }
}
