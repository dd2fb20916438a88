import { compare, opDelete, opTxn } from '../../client/messages.js';
import type { Txn } from '../../client/types.js';
import { asError } from '../../lib/errors.js';
import { shortText } from '../../lib/logger.js';
import { onAbort, onAnyAbort } from '../../lib/on-abort.js';
import { dateOf } from '../../lib/this-process.js';
import { type Context, run, within } from '../context.js';
import { leaseLost, timedOut } from '../errors.js';
import type { Lease } from '../lease.js';
import { isCreatedAt } from '../values.js';
import { type JobKeys, putRecord, tickKey } from './job-state.js';
import { type Claim, createClaim, isAbort, repeatUntilDone, supervise } from './work.js';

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
export interface RunSettings {
  /** A context whose requests continue while the coordinator is closing. */
  readonly context: Context;
  /** The name including the namespace, for log messages. */
  readonly name: string;
  readonly keys: JobKeys;
  readonly work: (run: JobRun) => unknown;
  readonly timeoutMs: number;
  /** Fires when the job or its coordinator is closed. */
  readonly closed: AbortSignal;
  readonly onFailure: (error: Error, tick?: Date, attempt?: number) => void;
}

/** An attempt on this replica. It has already been counted, and its run key exists. */
export class Attempt {
  /** Resolves when the work has ended or was abandoned. */
  readonly ended: Promise<unknown>;
  /** Resolves when the cluster has stored the result, or has refused to record a failure. */
  readonly recorded: Promise<void>;
  readonly #runKey: string;
  readonly #tickKey: string;
  readonly #lost = new AbortController();
  /** The write that removes this attempt from the attempt count. Set when `closed` fires. */
  #handover: Promise<void> | undefined;

  constructor(
    private readonly settings: RunSettings,
    private readonly lease: Lease,
    readonly tick: number,
    private readonly attempt: number,
    private readonly handovers: number,
    readonly token: number,
  ) {
    this.#runKey = tickKey(settings.keys.runs, tick);
    this.#tickKey = tickKey(settings.keys.ticks, tick);
    const working = this.#work();
    this.ended = working;
    this.recorded = working.then(async (record) => {
      await this.#handover;
      await record();
    });
  }

  onKeyDeleted(): void {
    this.#lost.abort(leaseLost(`key ${this.#runKey} was deleted`));
  }

  /** Runs the work, and returns a function that records the result. Never rejects. */
  async #work(): Promise<() => Promise<void>> {
    const { context, name, keys, closed, onFailure } = this.settings;
    const release = { compare: [this.#isOwn()], success: [opDelete(this.#runKey)] };
    const stop = new AbortController();
    // Names the tick in the log if its work outlasts closeGraceMs.
    const over = new AbortController();
    context.closing.waitFor({ name: tickKey(`${name}/`, this.tick) }, over.signal);
    const removeListeners = [
      onAbort(this.lease.signal, () => over.abort(null)),
      onAbort(this.lease.signal, () => this.#lost.abort(this.lease.signal.reason)),
      onAnyAbort([this.#lost.signal, closed], ({ reason }) => stop.abort(reason)),
      // Record the handover at once, because the process may be killed before the work stops.
      onAbort(closed, () => {
        if (this.#lost.signal.aborted || this.handovers >= MAX_FREE_HANDOVERS) return;
        this.#handover = this.#writeOnce(this.#update(this.attempt - 1, this.handovers + 1));
      }),
    ];
    try {
      await this.#callWork(stop.signal);
      // Record success even if the claim was lost. Otherwise work that blocks the event loop would
      // run on every replica.
      const done = [opDelete(this.#tickKey), opDelete(tickKey(keys.failed, this.tick))];
      const write = () => this.#write({ success: [...done, opTxn(release)] });
      // Retry while keeping the run key, because giving up would make the tick run again.
      return () => repeatUntilDone(context, context.signal, onFailure, write);
    } catch (thrown) {
      const error = asError(isAbort(thrown, stop.signal) ? stop.signal.reason : thrown);
      if (error !== closed.reason) onFailure(error, dateOf(this.tick), this.attempt);
      if (this.#handover !== undefined) return () => this.#writeOnce(release);
      const update = opTxn(this.#update(this.attempt, this.handovers, shortText(error.message)));
      return () => this.#writeOnce({ ...release, success: [update, ...release.success] });
    } finally {
      over.abort(null);
      for (const removeListener of removeListeners) removeListener();
    }
  }

  #callWork(stop: AbortSignal): Promise<unknown> {
    const { context, name, work, timeoutMs } = this.settings;
    const signals = { stop, lost: this.#lost.signal };
    const claim = createClaim(this.#runKey, this.token, this.lease, signals);
    const jobRun = Object.assign(claim, { tick: dateOf(this.tick), attempt: this.attempt });
    const timeout = () => timedOut(`the attempt has not ended within timeoutMs (${timeoutMs} ms)`);
    return within(context, timeoutMs, timeout, (late) => {
      onAbort(late, () => this.#lost.abort(late.reason));
      claim.signal.throwIfAborted();
      const subject = { job: name, tick: dateOf(this.tick) };
      return supervise(context, subject, signals, () => work(jobRun));
    });
  }

  #isOwn() {
    return isCreatedAt(this.#runKey, this.token);
  }

  /**
   * Returns a transaction that updates the tick's record. It does not recreate the record if the
   * tick is done or an operator has deleted its key.
   */
  #update(attempts: number, handovers: number, error?: string): Txn {
    const isHandedOver = handovers > this.handovers;
    const record = { attempts, handovers, isHandedOver, writer: this.lease.id, error };
    return {
      compare: [this.#isOwn(), compare(this.#tickKey, 'createRevision', '>', 0)],
      success: [putRecord(this.settings.keys.ticks, this.tick, record)],
    };
  }

  /** Sends a write. If the cluster is unavailable, it retries until the coordinator is closed. */
  async #write(txn: Txn): Promise<void> {
    const { context } = this.settings;
    await run(context, { timeoutMs: Infinity }, ({ repeatable }) =>
      context.client.txn(txn, repeatable),
    );
  }

  /** Like `#write`, but a refused write is reported and not retried. Never rejects. */
  #writeOnce(txn: Txn): Promise<void> {
    const { context, onFailure } = this.settings;
    return this.#write(txn).catch((thrown: unknown) => {
      if (!context.signal.aborted) onFailure(asError(thrown));
    });
  }
}
