import { compare, opDelete, opTxn } from '../../client/messages.js';
import type { Txn } from '../../client/types.js';
import { asError } from '../../lib/errors.js';
import { shortText } from '../../lib/logger.js';
import { onAbort } from '../../lib/on-abort.js';
import { dateOf } from '../../lib/this-process.js';
import { runUntil, setTimer } from '../context.js';
import { leaseLost, timedOut } from '../errors.js';
import type { Lease } from '../lease.js';
import { ifCreatedAt, isCreatedAt } from '../values.js';
import { type JobKeys, putRecord, tickKey } from './job-state.js';
import {
  type Claim,
  createClaim,
  isAbort,
  type Participant,
  supervise,
  WorkControl,
} from './work.js';

/**
 * The number of handovers of a tick that do not count as attempts. Without a limit, work that
 * crashes its process would be retried forever if the process calls `close()` when it crashes.
 */
const MAX_FREE_HANDOVERS = 10;

/** One attempt to do the work of a tick. Work that stops early must throw. */
export interface JobRun extends Claim {
  /** The scheduled time. It can be far in the past. */
  readonly tick: Date;
  /** 1 for the first attempt. The first 10 attempts that `close()` interrupts do not count. */
  readonly attempt: number;
}

/** What all attempts of a job on this replica share. */
interface JobReplica extends Participant {
  readonly keys: JobKeys;
  readonly work: (run: JobRun) => unknown;
  readonly settings: { readonly timeoutMs: number };
  onFailure(error: Error, tick?: Date, attempt?: number): void;
}

/** An attempt on this replica. It has already been counted, and its run key exists. */
export class Attempt {
  /** Resolves when the work has ended or was abandoned. */
  readonly ended: Promise<Error | null>;
  /** Resolves when the cluster has stored the result, or has refused to record a failure. */
  readonly recorded: Promise<void>;
  readonly #runKey: string;
  readonly #tickKey: string;
  readonly #control = new WorkControl();
  /** The write that removes this attempt from the attempt count. Set when the job is closed. */
  #handover: Promise<void> | undefined;

  constructor(
    private readonly job: JobReplica,
    private readonly lease: Lease,
    readonly tick: number,
    private readonly attempt: number,
    private readonly handovers: number,
    readonly token: number,
  ) {
    this.#runKey = tickKey(job.keys.runs, tick);
    this.#tickKey = tickKey(job.keys.ticks, tick);
    this.ended = this.#work();
    this.recorded = this.ended.then((error) => this.#record(error));
  }

  onKeyDeleted(): void {
    this.#control.lose(leaseLost(`key ${this.#runKey} was deleted`));
  }

  /** Runs the work. Returns its error, or null if it has returned. */
  async #work(): Promise<Error | null> {
    const { job, lease, attempt, handovers, token } = this;
    const { context, name, work, closed } = job;
    const { timeoutMs } = job.settings;
    const control = this.#control;
    const tick = dateOf(this.tick);
    const cleanUps = [
      // Names the tick in the log if its work outlasts closeGraceMs.
      context.closing.waitFor(tickKey(`${name}/`, this.tick), lease.signal),
      onAbort(lease.signal, () => control.lose(lease.signal.reason)),
      onAbort(closed, () => {
        control.abort(closed.reason);
        // Record the handover at once, because the process may be killed before the work stops.
        if (control.lost.aborted || handovers >= MAX_FREE_HANDOVERS) return;
        this.#handover = this.#writeOnce(this.#update(attempt - 1, handovers + 1));
      }),
      setTimer(context, timeoutMs, () =>
        control.lose(timedOut(`the attempt did not end within timeoutMs (${timeoutMs} ms)`)),
      ),
    ];
    try {
      const run = createClaim(lease, control, { key: this.#runKey, token, tick, attempt });
      run.signal.throwIfAborted();
      await supervise(context, { job: name, tick }, control, () => work(run));
      return null;
    } catch (thrown) {
      const error = asError(isAbort(thrown, control.stop) ? control.stop.reason : thrown);
      if (error !== closed.reason) job.onFailure(error, tick, attempt);
      return error;
    } finally {
      for (const cleanUp of cleanUps) cleanUp();
    }
  }

  async #record(error: Error | null): Promise<void> {
    const { job, token } = this;
    const release = opTxn(ifCreatedAt(this.#runKey, token, opDelete(this.#runKey)));
    await this.#handover;
    if (error === null) {
      // Record success even if the claim was lost. Otherwise work that blocks the event loop would
      // run on every replica.
      const failedKey = tickKey(job.keys.failed, this.tick);
      const success = [opDelete(this.#tickKey), opDelete(failedKey), release];
      // Retry while keeping the run key, because giving up would make the tick run again.
      return job.repeatUntilDone(job.context.signal, () => this.#write({ success }));
    }
    const update = this.#update(this.attempt, this.handovers, shortText(error.message));
    return this.#writeOnce({ success: this.#handover ? [release] : [opTxn(update), release] });
  }

  /**
   * Returns a transaction that updates the tick's record. It does not recreate the record if the
   * tick is done or an operator has deleted its key.
   */
  #update(attempts: number, handovers: number, error?: string): Txn {
    const isHandedOver = handovers > this.handovers;
    const record = { attempts, handovers, isHandedOver, writer: this.lease.id, error };
    return {
      compare: [
        isCreatedAt(this.#runKey, this.token),
        compare(this.#tickKey, 'createRevision', '>', 0),
      ],
      success: [putRecord(this.job.keys.ticks, this.tick, record)],
    };
  }

  /** Sends a write. If the cluster is unavailable, it retries until the coordinator is closed. */
  async #write(txn: Txn): Promise<void> {
    await runUntil(this.job.context, [], (operation) => operation.repeatableTxn(txn));
  }

  /** Like `#write`, but a refused write is reported and not retried. Never rejects. */
  #writeOnce(txn: Txn): Promise<void> {
    return this.#write(txn).catch((thrown) => {
      if (!this.job.context.signal.aborted) this.job.onFailure(asError(thrown));
    });
  }
}
