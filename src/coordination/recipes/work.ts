import { workChannel, type WorkMessage } from '../../lib/diagnostics.js';
import { asError, fieldOf } from '../../lib/errors.js';
import { onAbort } from '../../lib/on-abort.js';
import { RESERVED } from '../../lib/recipe-keys.js';
import type { CloseOptions } from '../closing.js';
import { type Context, runUntil, setTimer, type Task, untilClosed } from '../context.js';
import { badArgument, CoordinationError, isUnrecoverable } from '../errors.js';
import type { Lease } from '../lease.js';
import { retry } from '../retry.js';
import { closeFromApplication, trackWork } from '../self-waits.js';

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
   * closing, the signal fires with `COORDINATION_CLOSED`: at once for an assigned item, and after
   * `closeGraceMs` for other work.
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
      signals.lost?.throwIfAborted();
      lease.throwIfLost();
    },
  };
}

/**
 * Whether `thrown` was caused by the signal. Aborted work can throw the signal's reason, or an
 * AbortError (which is what Node's APIs throw), or the error of a call that failed because the
 * coordinator is closing.
 */
export function isAbort(thrown: unknown, { aborted, reason }: AbortSignal): boolean {
  if (!aborted || isUnrecoverable(thrown)) return false;
  if (thrown === reason) return true;
  const error = asError(thrown);
  if (error instanceof CoordinationError) return error.code === 'COORDINATION_CLOSED';
  // Libraries wrap the reason in errors of their own.
  return fieldOf(thrown, 'name') === 'AbortError' || fieldOf(thrown, 'cause') === reason;
}

/**
 * Runs the application's work, and logs a warning if the work is still running SLOW_STOP_MS after
 * the `stop` signal has fired. If the work is still running SLOW_STOP_MS after the `lost` signal
 * has fired, this function abandons the work and rejects with that signal's reason. If abandoned
 * work ends later, this function logs a warning and discards the result.
 * Closing waits for the work until it has ended, unless it was abandoned before.
 */
export async function supervise<R>(
  context: Context,
  message: WorkMessage,
  { stop, lost }: WorkSignals,
  work: () => R | Promise<R>,
): Promise<R> {
  const { logger, closing } = context;
  const { kind, name, ...details } = message;
  const subject = { [kind]: name, ...details };
  const part = details.item ?? details.tick?.toISOString();
  const holds = part ? `${name}/${part}` : name;
  const releaseHold = closing.waitFor({ name: holds }, closing.ended);
  const tracked = trackWork(holds, { token: details.token, closing });
  const removeListener = onAbort(closing.ended, tracked.end);
  const release = (): void => {
    removeListener();
    tracked.end();
    releaseHold();
  };
  const cleanUps: (() => void)[] = [];
  const cleanUp = (): void => {
    for (const task of cleanUps.splice(0)) task();
  };
  const afterGrace = (signal: AbortSignal, onDeadline: () => void) =>
    cleanUps.push(
      onAbort(signal, () => cleanUps.push(setTimer(context, SLOW_STOP_MS, onDeadline))),
    );
  afterGrace(stop, () => {
    const fields = { ...subject, reason: asError(stop.reason).message, afterMs: SLOW_STOP_MS };
    logger.warn(fields, 'work is still running after its abort signal has fired');
  });
  const call = () => tracked.call(work);
  const working = workChannel.hasSubscribers ? workChannel.tracePromise(call, message) : call();
  try {
    return await new Promise((resolve, reject) => {
      working.then(resolve, reject);
      // After a forced close, no timer may keep the process alive.
      const onForced = () => (lost ? reject(asError(closing.ended.reason)) : cleanUp());
      cleanUps.push(onAbort(closing.ended, onForced));
      if (lost === undefined) return;
      afterGrace(lost, () => {
        reject(asError(lost.reason));
        void working
          .then(() => undefined, asError)
          .then((err) => logger.warn({ ...subject, err }, 'abandoned work has ended'));
      });
    });
  } finally {
    cleanUp();
    if (closing.begun.aborted) working.then(release, release);
    else release();
  }
}

/**
 * A replica's participation in a job, an assignment or an election. It runs in the background and
 * retries after failures, until it is closed.
 */
export abstract class Participant {
  /** A context with the participant's own `closing`. Its requests continue while it is closing. */
  readonly context: Context;
  /** The name, including the namespace prefix. Used in log messages. */
  readonly name: string;
  /** Fires when the participant or its coordinator begins to close. */
  readonly closed: AbortSignal;

  constructor(context: Context, kind: WorkMessage['kind'], name: string) {
    this.name = context.prefix + name;
    // Reject a name that contains the reserved segment, because its keys could mix with the keys of
    // another job or assignment.
    if (`${this.name}/`.includes(RESERVED)) {
      throw badArgument(`${this.name}/ contains ${RESERVED}, which is reserved: use another name`);
    }
    context.closing.begun.throwIfAborted();
    const { participants, logger } = context;
    const id = `${kind} ${this.name}`;
    // After a hot reload, the old code must not take turns with the new code.
    const earlier = participants.get(id);
    if (earlier && !earlier.begun.aborted) {
      logger.warn({ [kind]: this.name }, 'a second call with the same name has replaced the first');
      void earlier.close();
    }
    const closing = context.closing.child(id);
    this.context = untilClosed({ ...context, closing });
    this.closed = closing.begun;
    participants.set(id, closing);
    onAbort(this.closed, () => participants.delete(id));
  }

  /** Reports an error. The participant retries the failed action afterwards. */
  abstract onFailure(error: Error): void;

  close(options?: CloseOptions): Promise<void> {
    return closeFromApplication(this.context, options);
  }

  /** Repeats `round` until the participant is closed, with a backoff after a failure. */
  protected repeat(round: Task<void>): void {
    void this.repeatUntilDone(this.closed, () =>
      runUntil(this.context, [this.closed], async (operation) => {
        while (!operation.signal.aborted) await round(operation);
      }),
    );
  }

  /**
   * Retries `attempt` until it succeeds, throws an UnrecoverableError, or `signal` fires. Never
   * rejects.
   * @param onFailure receives each failure that is not caused by `signal`
   */
  async repeatUntilDone(
    signal: AbortSignal,
    attempt: () => unknown,
    onFailure = (error: Error) => this.onFailure(error),
  ): Promise<void> {
    const report = (thrown: unknown): void => {
      if (!isAbort(thrown, signal)) onFailure(asError(thrown));
      if (isUnrecoverable(thrown)) throw thrown;
    };
    try {
      await retry({ context: this.context, signal }, BACKOFF, attempt, report);
    } catch (thrown) {
      if (!signal.aborted && !isUnrecoverable(thrown)) throw thrown;
    }
  }
}

/** Calls an application's listener. If it throws, the error is logged and not rethrown. */
export function callBack({ logger }: Context, subject: object, listener: () => unknown): void {
  const call = async (): Promise<unknown> => await listener();
  call().catch((thrown: unknown) =>
    logger.warn({ ...subject, err: asError(thrown) }, 'a listener has failed'),
  );
}
