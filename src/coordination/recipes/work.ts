import { backoffMs } from '../../lib/backoff.js';
import { asError } from '../../lib/errors.js';
import { onAbort } from '../../lib/on-abort.js';
import { type Context, Operation, runUntil, setTimer, type Task, untilClosed } from '../context.js';
import { badArgument, closed, CoordinationError } from '../errors.js';
import { Lease } from '../lease.js';
import { RESERVED } from './own-keys.js';

/* Code shared by the recipes that call the application's functions. */

const MAX_BACKOFF_MS = 60_000;
const BACKOFF = { firstMs: 1_000, maxMs: MAX_BACKOFF_MS };
/** How long work may take to stop after its abort signal has fired. */
const SLOW_STOP_MS = 10_000;

/**
 * The exclusive right to run a piece of work. A piece of work is the function passed to
 * {@link Coordinator.once}, one scheduled run (tick) of a job, or the handling of one item that
 * `assign` has given to this replica.
 */
export interface Claim {
  /** The key that represents the claim, relative to the namespace in which the claim was made. */
  readonly key: string;
  /** The fencing token. It is greater than the token of every earlier claim for the same work. */
  readonly token: number;
  /**
   * Fires when the work must stop. If the claim is about to be lost, the signal fires with
   * `COORDINATION_LEASE_LOST` before another client can take the work over. If the coordinator is
   * closing, the signal fires with `COORDINATION_CLOSED`.
   */
  readonly signal: AbortSignal;
  /**
   * Throws if the claim may have been lost, in which case another client could be running the work.
   * See {@link Lease.throwIfLost}.
   */
  throwIfLost(): void;
}

/** The abort signals that stop a piece of work. */
interface WorkSignals {
  /** Tells the work to stop. It must also fire when the lease is lost. */
  readonly stop: AbortSignal;
  /**
   * Fires when the work has lost its right to run. If this signal is not given, `supervise` waits
   * for the work however long it takes.
   */
  readonly lost?: AbortSignal;
}

/** Owns and fires the abort signals for one tick of a job or for one assigned item. */
export class WorkControl {
  readonly #stop = new AbortController();
  readonly #lost = new AbortController();
  readonly stop: AbortSignal = this.#stop.signal;
  readonly lost: AbortSignal = this.#lost.signal;

  abort(reason: unknown): void {
    this.#stop.abort(reason);
  }

  lose(reason: unknown): void {
    this.#lost.abort(reason);
    this.abort(reason);
  }
}

/** @param fields the claim's `key` and `token`, and any properties specific to the recipe */
export function createClaim<Fields>(lease: Lease, signals: WorkSignals, fields: Fields) {
  return {
    ...fields,
    get signal() {
      // Read the lease's signal for its side effect. Its getter checks the lease's deadline. If
      // the deadline has passed, the lease counts as lost, and `signals.stop` fires.
      void lease.signal;
      return signals.stop;
    },
    throwIfLost() {
      lease.throwIfLost();
      signals.lost?.throwIfAborted();
    },
  };
}

/**
 * Whether `thrown` was caused by the signal. Aborted work can throw the signal's reason, or an
 * AbortError (which is what Node's APIs throw), or the error of a call that failed because the
 * coordinator is closing.
 */
export function isAbort(thrown: unknown, { aborted, reason }: AbortSignal): boolean {
  if (!aborted) return false;
  if (thrown === reason) return true;
  if (thrown instanceof CoordinationError) return thrown.code === 'COORDINATION_CLOSED';
  // Libraries wrap the reason in errors of their own.
  const { name, cause } = Object(thrown) as Partial<Error>;
  return name === 'AbortError' || cause === reason;
}

/**
 * Runs the application's work, and logs a warning if the work is still running SLOW_STOP_MS after
 * the `stop` signal has fired. If the work is still running SLOW_STOP_MS after the `lost` signal
 * has fired, this function abandons the work and rejects with that signal's reason. If abandoned
 * work ends later, this function logs a warning and discards the result.
 *
 * @param subject the fields that identify the work in log messages
 */
export async function supervise<R>(
  context: Context,
  subject: object,
  { stop, lost }: WorkSignals,
  work: () => R | Promise<R>,
): Promise<R> {
  const { logger } = context;
  const cleanUps: (() => void)[] = [];
  const afterGrace = (signal: AbortSignal, onDeadline: () => void) =>
    cleanUps.push(
      onAbort(signal, () => cleanUps.push(setTimer(context, SLOW_STOP_MS, onDeadline))),
    );
  afterGrace(stop, () => {
    const fields = { ...subject, reason: asError(stop.reason).message, afterMs: SLOW_STOP_MS };
    logger.warn(fields, 'work is still running after its abort signal has fired');
  });
  const working = (async () => work())();
  try {
    return await new Promise((resolve, reject) => {
      working.then(resolve, reject);
      if (lost === undefined) return;
      afterGrace(lost, () => {
        reject(asError(lost.reason));
        void working
          .then(() => undefined, asError)
          .then((err) => logger.warn({ ...subject, err }, 'abandoned work has ended'));
      });
    });
  } finally {
    for (const cleanUp of cleanUps) cleanUp();
  }
}

/**
 * A replica's participation in a job or an assignment. The participant obtains a lease and calls
 * `takePart` with it. Whenever the lease is lost, the participant obtains a new one and calls
 * `takePart` again. This continues until the participant is closed.
 */
export abstract class Participant {
  /** A context whose requests continue while the coordinator is closing. */
  readonly context: Context;
  /** The name of the job or assignment, including the namespace prefix. Used in log messages. */
  readonly name: string;
  readonly #closer = new AbortController();
  /** Fires when the participant or its coordinator is closed. */
  readonly closed: AbortSignal = this.#closer.signal;
  readonly #finished: Promise<void>;

  constructor(context: Context, name: string, ttlMs: number | undefined) {
    this.context = untilClosed(context);
    this.name = context.prefix + name;
    // Reject a name that contains the reserved segment, because its keys could mix with the keys of
    // another job or assignment.
    if (`${this.name}/`.includes(RESERVED)) {
      throw badArgument(`${this.name}/ contains ${RESERVED}, which is reserved: use another name`);
    }
    const { signal } = context;
    signal.throwIfAborted();
    const removeListener = onAbort(signal, () => this.#closer.abort(signal.reason));
    this.#finished = this.repeatUntilDone(this.closed, async () => {
      for (;;) {
        const lease = await runUntil(context, [this.closed], (operation) =>
          Lease.grant(operation, ttlMs, name),
        );
        context.closing.waitFor(this.name, lease.signal);
        await this.takePart(lease);
      }
    }).finally(removeListener);
  }

  /** Reports an error. The participant retries the failed action afterwards. */
  abstract onFailure(error: Error): void;

  protected abstract takePart(lease: Lease): Promise<void>;

  /** Resolves when all work has ended or was abandoned, including work whose lease was lost. */
  protected abstract untilEnded(): Promise<unknown>;

  /** Tells the work to stop, and waits until it has ended or has been abandoned. */
  async close(): Promise<void> {
    this.#closer.abort(closed(this.name));
    await this.#finished;
    await this.untilEnded();
  }

  /**
   * Retries `attempt` until it succeeds or `signal` fires. Never rejects.
   * @param onFailure receives each failure that is not caused by `signal`
   */
  async repeatUntilDone(
    signal: AbortSignal,
    attempt: () => unknown,
    onFailure = (error: Error) => this.onFailure(error),
  ): Promise<void> {
    const { clock } = this.context;
    let retries = 0;
    while (!signal.aborted) {
      const begunAt = clock.now();
      try {
        await attempt();
        return;
      } catch (thrown) {
        if (!isAbort(thrown, signal)) onFailure(asError(thrown));
      }
      // Reset the backoff if the work ran for a long time before it failed.
      if (clock.now() - begunAt > MAX_BACKOFF_MS) retries = 0;
      if (!signal.aborted) await clock.sleep(backoffMs(BACKOFF, retries++), signal);
    }
  }

  /**
   * Runs `loop` until it returns, `lease` is lost, or one of `signals` fires. If `loop` fails, for
   * example because the cluster refuses a request, it is restarted after a backoff. During the
   * backoff, the lease stays alive and the application's work keeps running.
   */
  async runWhileLeased(lease: Lease, signals: AbortSignal[], loop: Task<unknown>): Promise<void> {
    const operation = new Operation(
      this.context,
      { timeoutMs: Infinity },
      lease.signal,
      ...signals,
    );
    await this.repeatUntilDone(operation.signal, () =>
      loop(operation).catch((thrown: unknown) => {
        lease.loseIfNotFound(thrown);
        if (!operation.signal.aborted) throw thrown;
      }),
    );
    operation.end();
  }
}

/** Calls an application's listener. If it throws, the error is logged and not rethrown. */
export function callBack({ logger }: Context, subject: object, listener: () => unknown): void {
  const call = async (): Promise<unknown> => await listener();
  call().catch((thrown: unknown) =>
    logger.warn({ ...subject, err: asError(thrown) }, 'a listener has failed'),
  );
}
