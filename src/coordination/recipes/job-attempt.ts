import { ignoreReason } from '../../client/errors.js';
import { opDelete, opTxn } from '../../client/messages.js';
import type { KeyValue } from '../../client/types.js';
import { every } from '../../lib/clock.js';
import { asError, messageOf } from '../../lib/errors.js';
import { shortText } from '../../lib/logger.js';
import { onAbort } from '../../lib/on-abort.js';
import { toDate } from '../../lib/this-process.js';
import { runUntil, setTimer, type Task } from '../context.js';
import { isUnrecoverable, keyLost, timedOut } from '../errors.js';
import type { Lease } from '../lease.js';
import { ifCreatedAt, isCreatedAt, isModifiedAt, type Operations } from '../values.js';
import { failuresOf, type Policy } from './job-policy.js';
import { exists, type JobKeys, putFailure, putRecord, putSuccess, tickKey } from './job-state.js';
import { isSameKey } from './lock-queue.js';
import {
  type Claim,
  createClaim,
  isAbort,
  type Participant,
  supervise,
  WorkControl,
} from './work.js';

/** An attempt may hang, so it is logged each time that it has run for this much longer. */
const LONG_RUN_MS = 60 * 60_000;

/**
 * One attempt to do the work of a tick. If the work stops before it is complete, it must throw,
 * because returning counts as success.
 */
export interface JobRun extends Claim {
  /** The scheduled time, or the time of a call to {@link Job.runNow}. It can be far in the past. */
  readonly tick: Date;
  /**
   * The latest tick that has succeeded, or undefined if none has. Use it to cover the ticks that
   * were missed. It can be later than `tick`, for example after {@link Job.retry}.
   */
  readonly lastCompletedTick: Date | undefined;
  /** The number of this attempt, starting at 1. After handovers, it can exceed `maxAttempts`. */
  readonly attempt: number;
}

/** The job that an attempt belongs to. */
interface Owner extends Participant {
  readonly keys: JobKeys;
  readonly policy: Policy;
  readonly work: (run: JobRun) => unknown;
  onFailure(error: Error, tick?: Date, attempt?: number): void;
}

/**
 * An attempt to run a tick on this replica. By the time this object is created, the cluster has
 * counted the attempt and stored its run key.
 */
export class Attempt {
  readonly tick: number;
  readonly #control = new WorkControl();
  readonly startedAt: Date;
  #isWorking = true;
  /** Whether the work has thrown, whatever the error, after `close()` told it to stop. */
  #isHandedOver = false;

  constructor(
    private readonly job: Owner,
    private readonly lease: Lease,
    readonly fields: Omit<JobRun, 'signal' | 'throwIfLost'>,
    private readonly earlierHandovers: number,
  ) {
    this.tick = fields.tick.getTime();
    this.startedAt = toDate(job.context.process.unixMs());
  }

  /** Stops the work unless `kv` is the run key as this attempt has created it. */
  checkKey(kv: KeyValue | undefined): void {
    if (isSameKey(kv, { createRevision: this.fields.token, lease: this.lease.leaseId })) return;
    // This attempt deletes the key itself after its work has ended.
    if (this.#isWorking) this.#control.lose(keyLost(this.fields.key));
  }

  /** Runs the work, records its result, and releases the lease. Never rejects. */
  async run(): Promise<void> {
    const { job, lease } = this;
    const { context } = job;
    const error = await this.#work();
    // If the cluster keeps refusing the result, a job that is closing gives up after the TTL.
    const removeListener = onAbort(job.closed, () => {
      void context.clock.sleep(lease.ttlMs, lease.signal).then(() => lease.close());
    });
    // Keep the run key until the result is recorded. Otherwise a tick that is done would run again.
    await this.#record(error);
    removeListener();
    await lease.release(() => Promise.resolve(!context.signal.aborted));
  }

  /** Runs the work. Returns the error that the work threw, or null if it succeeded. */
  async #work(): Promise<Error | null> {
    const { job, lease, fields } = this;
    const { context, name, work } = job;
    const { maxRunMs } = job.policy;
    const { attempt, token } = fields;
    const control = this.#control;
    const tick = toDate(this.tick);
    const cleanUps = [
      onAbort(lease.signal, () => control.lose(lease.signal.reason)),
      context.closing.afterGrace((reason) => control.abort(reason)),
      setTimer(context, maxRunMs, () =>
        control.lose(timedOut(`the attempt did not end within maxRunMs (${maxRunMs} ms)`)),
      ),
      every(context.clock, LONG_RUN_MS, () =>
        context.logger.warn(
          { job: name, tick, attempt },
          'a tick has been running for over an hour',
        ),
      ),
    ];
    try {
      const run = createClaim(lease, control, fields);
      run.signal.throwIfAborted();
      await supervise(context, { kind: 'job', name, token, tick, attempt }, control, async () => {
        await work(run);
        // Work that outlasts an outage is abandoned, but its success can still prevent a retry.
        if (!this.#isWorking) void this.#record(null);
      });
      return null;
    } catch (thrown) {
      const error = asError(isAbort(thrown, control.stop) ? control.stop.reason : thrown);
      const isClosed = job.closed.aborted && control.stop.reason === job.closed.reason;
      this.#isHandedOver = isClosed && !isUnrecoverable(error);
      if (error !== job.closed.reason) job.onFailure(error, tick, attempt);
      return error;
    } finally {
      this.#isWorking = false;
      for (const cleanUp of cleanUps) cleanUp();
    }
  }

  /** Stores the result and deletes the run key. It keeps trying until closing has ended. */
  async #record(error: Error | null): Promise<void> {
    const { job, tick } = this;
    const { context, keys, policy } = job;
    const { key, token, attempt } = this.fields;
    const { process } = context;
    const outcome = {
      tick: toDate(tick),
      attempts: attempt,
      host: process.host,
      pid: process.pid,
      startedAt: this.startedAt,
      endedAt: toDate(process.unixMs()),
    };
    const recordKey = tickKey(keys.ticks, tick);
    const deletions = [opTxn(ifCreatedAt(key, token, opDelete(key)))];
    let puts: Operations;
    if (error === null) {
      // Record success even if the claim was lost. If the work blocks the event loop for too long,
      // every replica that runs it loses its lease. Ignoring such a success would make one replica
      // after another repeat the tick.
      deletions.push(opDelete(recordKey), opDelete(tickKey(keys.failed, tick)));
      puts = [putSuccess(keys, outcome, this.fields)];
    } else {
      const text = shortText(messageOf(error));
      const record = {
        attempts: attempt,
        isHandedOver: this.#isHandedOver,
        earlierHandovers: this.earlierHandovers,
        isUnrecoverable: isUnrecoverable(error),
        writer: this.lease.id,
        error: text,
      };
      const success = [putRecord(keys.ticks, tick, record)];
      if (!record.isHandedOver || failuresOf(policy, record) >= policy.maxAttempts) {
        success.push(putFailure(keys, { ...outcome, error: text }));
      }
      // The record is gone if an earlier attempt has succeeded late, or if the job was removed.
      const isClaimed = [isCreatedAt(key, token), exists(recordKey)];
      // A retry can be prevented even after the claim was lost, unless it has begun.
      const compare = record.isUnrecoverable ? [isModifiedAt(recordKey, token)] : isClaimed;
      puts = [opTxn({ compare, success })];
    }
    let isRecorded = false;
    const write: Task<void> = async (operation) => {
      const writing = operation.urgentTxn({ success: [...puts, ...deletions] });
      // The deletions alone keep a tick that is done from running twice, and they need no space.
      // But they would let a tick be retried that must not be.
      const written = await (isUnrecoverable(error)
        ? writing
        : writing.catch(ignoreReason('NO_SPACE')));
      if (!written) await operation.urgentTxn({ success: deletions });
      isRecorded = true;
    };
    await job.repeatUntilDone(context.signal, () => runUntil(context, [], write));
    if (isRecorded || error !== null) return;
    const fields = { job: job.name, tick: outcome.tick };
    context.logger.error(fields, 'a tick is done, but may run again because that was not recorded');
  }
}
