import { isDate } from 'node:util/types';
import { rule } from '../../lib/options.js';
import { toDate } from '../../lib/this-process.js';
import { checkArgument, checkCall } from '../arguments.js';
import type { CloseOptions } from '../closing.js';
import { type Context, type Operation, run, untilClosed } from '../context.js';
import { badArgument } from '../errors.js';
import type { Call } from '../types.js';
import type { JobRun } from './job-attempt.js';
import { JOB, type JobOptions, toPolicy } from './job-policy.js';
import { JobRunner } from './job-runner.js';
import type { Schedule } from './job-schedule.js';
import {
  deleteAll,
  formatTime,
  type JobState,
  readFailed,
  readState,
  requestTick,
} from './job-state.js';
import { type JobStatus, readJobStatus } from './job-status.js';

/*
 * The public interface of a job. job-state.ts defines its keys, job-policy.ts decides what happens
 * next, job-runner.ts carries that out, and job-attempt.ts calls the application's work.
 */

const TICK = rule('a valid Date', (value) => isDate(value) && !isNaN(value.getTime()));

/** This replica's participation in a job. It runs ticks until it is closed. */
export class Job implements AsyncDisposable {
  readonly #runner: JobRunner;
  /** The context of the coordinator, so that the methods also work after the job is closed. */
  readonly #context: Context;

  /** @internal */
  constructor(
    context: Context,
    name: string,
    schedule: Schedule,
    work: (run: JobRun) => unknown,
    options: JobOptions = {},
  ) {
    checkCall('job', { name, work }, options, JOB);
    this.#runner = new JobRunner(context, name, work, toPolicy(schedule, options));
    this.#context = untilClosed(context);
  }

  /** Reads the status of the whole job, not only what this replica has done. */
  async status(call: Call = {}): Promise<JobStatus> {
    checkCall('status', {}, call);
    const { client, process } = this.#context;
    const { localName, policy, closed } = this.#runner;
    const stored = await run(this.#context, call, ({ request }) =>
      readJobStatus(client, localName, request),
    );
    if (stored) return stored;
    // The job is new and has not written its keys yet, or it was removed.
    const first = closed.aborted ? Infinity : policy.ticks.after(process.unixMs());
    return {
      nextTick: first < Infinity ? toDate(first) : undefined,
      lastSuccess: undefined,
      lastFailure: undefined,
      running: [],
      pending: [],
      failed: [],
    };
  }

  /**
   * Adds a tick at the current time, and returns that time. The tick runs on one of the replicas
   * like any other, as soon as `concurrency` allows. The call does not wait for the tick to run.
   *
   * @throws {@link CoordinationError} `COORDINATION_CONFLICT` if 1,000 ticks are pending
   */
  async runNow(call: Call = {}): Promise<Date> {
    checkCall('runNow', {}, call);
    const now = toDate(this.#context.process.unixMs());
    await run(this.#context, call, async (operation) => {
      const state = await readState(operation, this.#runner.keys);
      await this.#makePending(operation, state, now.getTime());
    });
    return now;
  }

  /**
   * Makes a past tick pending again and resets its attempt count. This works for ticks that were
   * given up, skipped or completed, and has no effect on a tick that is already pending. The call
   * does not wait for the tick to run.
   *
   * @throws {@link CoordinationError} `COORDINATION_BAD_ARGUMENT` for a tick that the job has not
   *   reached yet, and for a time that is neither on the schedule nor a failed tick;
   *   `COORDINATION_CONFLICT` if 1,000 ticks are pending
   */
  async retry(tick: Date, call: Call = {}): Promise<void> {
    checkArgument('the tick of retry', tick, TICK);
    checkCall('retry', {}, call);
    const { keys, name, policy } = this.#runner;
    const time = tick.getTime();
    await run(this.#context, call, async (operation) => {
      // In this order, the reads find a tick that a concurrent retry moves from failed to pending.
      const isFailed = (await readFailed(operation, keys)).has(time);
      const state = await readState(operation, keys);
      // A write could arrive after the tick has succeeded, which would run it again.
      if (state.ticks.has(time)) return;
      if (!isFailed && time > (state.cursor?.time ?? -Infinity)) {
        throw badArgument(`job ${name} has not reached tick ${formatTime(time)} yet`);
      }
      if (!isFailed && !policy.ticks.includes(time)) {
        throw badArgument(
          `${formatTime(time)} is not on the schedule of job ${name}: ` +
            'pass a time that the schedule returns, or a failed tick from status()',
        );
      }
      await this.#makePending(operation, state, time, isFailed);
    });
  }

  /**
   * Closes the job and deletes its keys. The other replicas stop the job too, and abort its work.
   * The call does not wait for running work. A later call of `job` starts a new job.
   */
  async remove(call: Call = {}): Promise<void> {
    checkCall('remove', {}, call);
    const { keys } = this.#runner;
    void this.close();
    await run(this.#context, call, async (operation) => {
      await this.#context.client.put(keys.removed, '', {}, operation.request);
      await operation.txn({ success: [deleteAll(keys.all)] });
    });
  }

  /**
   * Stops the job on this replica, and waits for its running work as {@link Coordinator.close}
   * does. The job continues on the other replicas.
   */
  close(options?: CloseOptions): Promise<void> {
    return this.#runner.close(options);
  }

  /** Calls {@link Job.close}. */
  [Symbol.asyncDispose](): Promise<void> {
    return this.close();
  }

  async #makePending(operation: Operation, state: JobState, time: number, isFailed?: boolean) {
    const { localName, closed } = this.#runner;
    if (state.cursor === undefined) closed.throwIfAborted();
    await operation.txn(requestTick(localName, state, time, isFailed));
  }
}
