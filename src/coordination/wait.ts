import { noAnswer } from '../client/errors.js';
import { is, type Rules } from '../lib/options.js';
import { CALL } from './arguments.js';
import { type Context, run, setTimer, type Task } from './context.js';
import { timedOut } from './errors.js';
import { type LocalQueue, QUEUE_CAPACITY } from './local-queues.js';
import type { Call, Key } from './types.js';
import { keyText } from './values.js';

/* How calls wait for other calls, both of this coordinator and of other clients. */

/** The number of calls per coordinator that wait in the cluster for a lock with one owner. */
const MAX_CONTENDERS = 8;
/**
 * A compare-and-swap waits for its turn for at most this fraction of its timeout. If it began with
 * less time left, it would often end with an unknown outcome.
 */
const QUEUE_FRACTION = 0.9;
/** Writes that run one at a time share no sync, so each takes as long as this many other calls. */
const CALLS_PER_SERIAL_WRITE = 10;

/** Like `run`, but the calls of one coordinator for the same key run one at a time. */
export function runSerially<T>(
  context: Context,
  key: Key,
  call: Call,
  work: Task<T>,
  ...signals: AbortSignal[]
): Promise<T> {
  const { queues, prefix, timeoutClock } = context;
  const name = `key ${prefix}${keyText(key)}`;
  const weight = queues.has(name) ? CALLS_PER_SERIAL_WRITE : 1;
  const { signal, timeoutMs = context.defaultTimeoutMs(weight) } = call;
  const beginBy = timeoutClock.now() + timeoutMs * QUEUE_FRACTION;
  const inTurn: Task<T> = (operation) =>
    queues.use(name, async (queue) => {
      if (!(await queue.enter(QUEUE_CAPACITY, beginBy, operation.signal))) {
        throw timedOut(
          `earlier updates of ${name} did not end within the timeout of ${timeoutMs} ms: ` +
            'make fewer calls at once, or raise timeoutMs',
        );
      }
      try {
        return await work(operation);
      } finally {
        queue.leave(QUEUE_CAPACITY);
      }
    });
  return run(context, { signal, timeoutMs }, inTurn, ...signals);
}

/** The options of a call that waits for other clients. */
interface WaitOptions extends Call {
  readonly waitMs?: number | undefined;
}

export const WAIT: Rules<WaitOptions> = { waitMs: is.number, ...CALL };

/**
 * The time limits of a call that waits for other clients. `waitMs` limits the wait for them, and
 * `timeoutMs` limits the wait for the cluster.
 */
export class Wait {
  readonly #startedAt: number;
  readonly #timeoutMs: number;
  /** The deadline of requests, on the timeout clock. It is renewed after each wait for others. */
  #deadline: number;
  #queue: LocalQueue | undefined;

  /**
   * @param what the start of the error message that is used when `waitMs` has passed, such as
   *   "invoices was not free"
   */
  constructor(
    private readonly context: Context,
    private readonly options: WaitOptions,
    private readonly what: string,
  ) {
    this.#startedAt = context.clock.now();
    this.#timeoutMs = options.timeoutMs ?? context.defaultTimeoutMs();
    this.#deadline = this.#deadlineFrom(context.timeoutClock.now());
  }

  get #leftMs(): number {
    return this.#startedAt + (this.options.waitMs ?? Infinity) - this.context.clock.now();
  }

  /** Whether `waitMs` has passed. */
  get isOver(): boolean {
    return this.#leftMs <= 0;
  }

  /** A caller that passes only `waitMs` is prepared to wait that long for the cluster, too. */
  #deadlineFrom(time: number): number {
    const { timeoutMs, waitMs } = this.options;
    const deadline = time + this.#timeoutMs;
    if (timeoutMs !== undefined || waitMs === undefined) return deadline;
    return Math.max(deadline, this.context.timeoutClock.now() + this.#leftMs);
  }

  /**
   * Runs `contend` when few of this coordinator's earlier calls still contend for `name`.
   * @param owners how many calls like this one can succeed at the same time
   */
  inTurn<T>(name: string, owners: number, contend: () => Promise<T>): Promise<T> {
    // A single attempt does not stay in the cluster's queue.
    if (this.isOver) return contend();
    const weight = Math.max(1, Math.floor(QUEUE_CAPACITY / Math.max(owners, MAX_CONTENDERS)));
    return this.context.queues.use(name, async (queue) => {
      if (!queue.tryEnter(weight)) await this.#enter(queue, weight);
      this.#queue = queue;
      try {
        return await contend();
      } finally {
        queue.leave(weight);
      }
    });
  }

  /** While the earlier calls wait for the cluster, this call's timeout is running too. */
  async #enter(queue: LocalQueue, weight: number): Promise<void> {
    const { timeouts, timeoutClock } = this.context;
    const first = this.#deadline;
    const deadline = () =>
      Math.max(first, this.#deadlineFrom(queue.unansweredSince ?? timeoutClock.now()));
    const late = new AbortController();
    const timer = timeouts.add({
      get deadline() {
        return deadline();
      },
      onDeadline: () => late.abort(noAnswer()),
    });
    try {
      await this.forOthers(async ({ signal }) => {
        if (!(await queue.enter(weight, Infinity, signal))) throw signal.reason;
      }, late.signal);
      this.#deadline = deadline();
    } finally {
      timeouts.delete(timer);
    }
  }

  /** Runs `work`, a function that sends requests to the cluster. */
  request<T>(work: Task<T>): Promise<T> {
    const { context, options } = this;
    const now = context.timeoutClock.now();
    const call = { signal: options.signal, timeoutMs: this.#deadline - now };
    const requests = run(context, call, work);
    return this.#queue?.track(requests) ?? requests;
  }

  /** Runs `work`, which waits for other clients, and aborts it when `waitMs` has passed. */
  async forOthers<T>(work: Task<T>, ...signals: AbortSignal[]): Promise<T> {
    const { context, options, what } = this;
    const error = () => timedOut(`${what} within ${options.waitMs} ms`);
    if (this.isOver) throw error();
    const late = new AbortController();
    const cancelTimer = setTimer(context, this.#leftMs, () => late.abort(error()));
    const call = { signal: options.signal, timeoutMs: Infinity };
    try {
      return await run(context, call, work, ...signals, late.signal);
    } finally {
      cancelTimer();
      this.#deadline = this.#deadlineFrom(context.timeoutClock.now());
    }
  }
}
