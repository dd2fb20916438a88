import { isDate } from 'node:util/types';
import { compare, opDelete, opPut, opTxn } from '../../client/messages.js';
import { onAbort } from '../../lib/on-abort.js';
import { is, rule, type Rules } from '../../lib/options.js';
import { dateOf } from '../../lib/this-process.js';
import { CALL, checkArgument, checkOptions } from '../arguments.js';
import { text } from '../codecs.js';
import { type Context, type Operation, run, untilClosed } from '../context.js';
import { CoordinationError } from '../errors.js';
import type { Call } from '../types.js';
import { LiveMap } from './mirror.js';
import { DEFAULT_KEEP_MS, KEEP, runOnce } from './once.js';
import { DONE, requireUnreserved, reservedPrefix } from './own-keys.js';
import {
  callBack,
  type Claim,
  isAbort,
  retry,
  type RunStoppable,
  warningIfIgnored,
  warnOfFailure,
  writeAll,
} from './work.js';

/*
 * A job is `once` with a memory. Its keys, below `<name>/@raftkv/job/`:
 *
 *   pending/<tick>   the tick is not done. It has no lease, so it outlives every replica
 *   ticks/<tick>     the key of `once`. The pending key is deleted when it becomes `done`
 *   expected         the ticks that the schedule will trigger next
 *
 * Each replica follows the pending keys, and calls `once` for each.
 */

/** The longest pause of a replica between its attempts for one tick. */
const MAX_RETRY_PAUSE_MS = 10 * 60_000;
const MAX_EXPECTED_TICKS = 1_000;

/** The options of {@link Coordinator.job}. */
export interface JobOptions {
  /**
   * How long the cluster remembers that a tick is done, in milliseconds. A tick that is older is
   * not caught up, and not repeated after a failure. Default: 48 hours.
   */
  readonly keepMs?: number | undefined;
  /**
   * How long the others wait after the replica that runs a tick has died, in milliseconds. The work
   * itself can take any time. Default: 10,000.
   */
  readonly ttlMs?: number | undefined;
  /**
   * Called for each failed attempt of this replica, and without a tick if the cluster refuses to
   * let it follow the job. Default: emits a process warning.
   */
  readonly onError?: ((error: Error, tick: Date | undefined) => void) | undefined;
}

const JOB: Rules<JobOptions> = { keepMs: KEEP, ttlMs: is.positive, onError: is.function };

const TICK = rule('a valid Date', (value) => isDate(value) && !isNaN(value.getTime()));
const TICKS = rule(
  `an array of at most ${MAX_EXPECTED_TICKS} valid Dates`,
  (value) =>
    Array.isArray(value) && value.length <= MAX_EXPECTED_TICKS && value.every(TICK.accepts),
);

/** One attempt to do the work of a tick. Work that stops early must throw. */
export interface JobRun extends Claim {
  /** The scheduled time. It can be long ago. */
  readonly tick: Date;
}

export function tickKey(name: string, tick: string): string {
  return `${reservedPrefix(name, 'job/')}ticks/${tick}`;
}

/** This replica's part in a job. It runs pending ticks until it is closed. */
export class Job implements AsyncDisposable {
  readonly #context: Context;
  readonly #name: string;
  readonly #pendingPrefix: string;
  readonly #work: (run: JobRun) => unknown;
  readonly #runWork: RunStoppable;
  readonly #keepMs: number;
  readonly #ttlMs: number | undefined;
  readonly #onError: NonNullable<JobOptions['onError']>;
  readonly #closed = new AbortController();
  /** The ticks that this replica runs or waits for. */
  readonly #completing = new Set<Promise<void>>();
  readonly #following: Promise<void>;

  /** @internal */
  constructor(
    context: Context,
    name: string,
    work: (run: JobRun) => unknown,
    options: JobOptions = {},
  ) {
    checkArgument('the name of job', name, is.string);
    checkArgument('the work of job', work, is.function);
    checkOptions('job', options, JOB);
    requireUnreserved(context, name);
    context.signal.throwIfAborted();
    this.#context = context;
    this.#name = name;
    this.#pendingPrefix = `${reservedPrefix(name, 'job/')}pending/`;
    this.#runWork = warningIfIgnored(context);
    this.#work = work;
    this.#keepMs = options.keepMs ?? DEFAULT_KEEP_MS;
    this.#ttlMs = options.ttlMs;
    this.#onError = options.onError ?? ((error) => warnOfFailure(`job ${name}`, error));
    const removeListener = onAbort(context.signal, () => this.#closed.abort(context.signal.reason));
    this.#following = this.#retry(this.#closed.signal, undefined, () => this.#follow()).finally(
      removeListener,
    );
  }

  /**
   * Records that the tick is due, unless it is done. Resolves then, and does not wait for the work:
   * from now on some replica completes it. All replicas can call this for the same tick.
   *
   * @param tick the scheduled time, not that of the clock, which differs between replicas
   * @param call by default it waits for an unavailable cluster without a limit
   */
  async trigger(tick: Date, call: Call = {}): Promise<void> {
    checkArgument('the tick of trigger', tick, TICK);
    checkOptions('trigger', call, CALL);
    await this.#run(call, (operation) => this.#trigger(operation, [tick]));
  }

  /**
   * Announces the next ticks of the schedule, and triggers those of the previous announcement whose
   * time has passed. Call it at the start and after each tick, to catch up on ticks that no replica
   * has seen.
   *
   * @param ticks as many as you want to catch up on after an outage, at most 1000
   * @param call by default it waits for an unavailable cluster without a limit
   */
  async expect(ticks: readonly Date[], call: Call = {}): Promise<void> {
    checkArgument('the ticks of expect', ticks, TICKS);
    checkOptions('expect', call, CALL);
    const announced = ticks.map((tick) => tick.toISOString()).join(' ');
    await this.#run(call, (operation) => this.#announce(operation, announced));
  }

  /** Aborts the runs of this replica, and waits until they have ended. Others complete them. */
  async close(): Promise<void> {
    this.#closed.abort(new CoordinationError('COORDINATION_CLOSED', `job ${this.#name} is closed`));
    await this.#following;
    await Promise.all(this.#completing);
  }

  /** Calls {@link Job.close}. */
  [Symbol.asyncDispose](): Promise<void> {
    return this.close();
  }

  #run<T>({ signal, timeoutMs = Infinity }: Call, work: (operation: Operation) => Promise<T>) {
    return run(untilClosed(this.#context), { signal, timeoutMs }, work);
  }

  async #trigger(operation: Operation, ticks: readonly Date[]): Promise<void> {
    const unlessDone = ticks.map((tick) =>
      opTxn({
        compare: [compare(this.#recordKey(tick), 'value', '=', DONE)],
        failure: [opPut(this.#pendingPrefix + tick.toISOString(), '')],
      }),
    );
    await writeAll(this.#context, operation, unlessDone);
  }

  /** Triggers before it replaces, so that a crash in between loses no tick. */
  async #announce(operation: Operation, announced: string): Promise<void> {
    const { client } = this.#context;
    const key = `${reservedPrefix(this.#name, 'job/')}expected`;
    const [kv] = (await client.get(key, {}, operation.request)).kvs;
    const previous = kv?.value.toString() ?? '';
    // An older tick may be done, although its record has expired.
    const isDue = (tick: Date) => this.#ageOf(tick) >= 0 && this.#ageOf(tick) < this.#keepMs;
    // A transaction cannot put a key twice.
    const ticks = [...new Set(previous.split(' '))].map(dateOf);
    await this.#trigger(operation, ticks.filter(isDue));
    // Usually another replica has announced the same.
    if (previous === announced) return;
    // An announcement that another replica has made meanwhile is at least as recent, and stays.
    const isUnchanged = compare(key, 'modRevision', '=', kv?.modRevision ?? 0);
    const replace = { compare: [isUnchanged], success: [opPut(key, announced)] };
    await client.txn(replace, operation.repeatable);
  }

  /** Completes each pending tick. Throws when the job is closed, or the watch is rejected. */
  async #follow(): Promise<void> {
    const pending = new LiveMap(this.#context, text, this.#pendingPrefix);
    const wanted = new Map<string, AbortController>();
    pending.onChange(({ type, key }) => {
      const tick = dateOf(key.slice(this.#pendingPrefix.length));
      if (type === 'delete') {
        wanted.get(key)?.abort();
        wanted.delete(key);
      } else if (!wanted.has(key) && TICK.accepts(tick) && key.endsWith(`/${tick.toISOString()}`)) {
        const over = new AbortController();
        wanted.set(key, over);
        const completing = this.#retry(over.signal, tick, () =>
          this.#attempt(key, tick, over.signal),
        );
        this.#completing.add(completing);
        void completing.then(() => this.#completing.delete(completing));
      }
    });
    const removeListener = onAbort(this.#closed.signal, () => void pending.close());
    await new Promise<void>((resolve) => onAbort(pending.signal, resolve));
    removeListener();
    for (const over of wanted.values()) over.abort(pending.signal.reason);
    throw pending.signal.reason;
  }

  /**
   * Runs the tick or waits for another replica. Throws if the tick is still pending afterwards.
   * @param signal ends the wait, but not the work
   */
  async #attempt(pendingKey: string, tick: Date, signal: AbortSignal): Promise<void> {
    let isFailed = false;
    const work = async (claim: Claim): Promise<void> => {
      claim.signal.throwIfAborted();
      try {
        await this.#runWork(`tick ${tick.toISOString()} of ${this.#name}`, claim.signal, () =>
          this.#work(Object.assign(claim, { tick: dateOf(tick.getTime()) })),
        );
      } catch (thrown) {
        isFailed = !isAbort(thrown, claim.signal);
        throw thrown;
      }
    };
    const options = { keepMs: this.#keepMs, ttlMs: this.#ttlMs, signal };
    const hooks = { stop: this.#closed.signal, onDone: [opDelete(pendingKey)] };
    try {
      const { ran } = await runOnce(this.#context, this.#recordKey(tick), work, options, hooks);
      if (ran) return;
    } catch (thrown) {
      if (!isFailed || this.#ageOf(tick) < this.#keepMs) throw thrown;
      const message = `tick ${tick.toISOString()} is older than keepMs, and is not repeated`;
      const error = new CoordinationError('COORDINATION_TIMEOUT', message, { cause: thrown });
      callBack(() => this.#onError(error, tick));
    }
    // The tick is given up, or was done already.
    await run(this.#context, { signal }, ({ repeatable }) =>
      this.#context.client.del(pendingKey, {}, repeatable),
    );
  }

  #retry(signal: AbortSignal, tick: Date | undefined, attempt: () => Promise<void>): Promise<void> {
    const onError = (error: Error): void => {
      if (!isAbort(error, this.#closed.signal)) this.#onError(error, tick);
    };
    return retry(this.#context, { signal, maxPauseMs: MAX_RETRY_PAUSE_MS, onError }, attempt);
  }

  #recordKey(tick: Date): string {
    return tickKey(this.#name, tick.toISOString());
  }

  #ageOf(tick: Date): number {
    return this.#context.process.unixMs() - tick.getTime();
  }
}
