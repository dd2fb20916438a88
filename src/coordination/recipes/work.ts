import { asError } from '../../lib/errors.js';
import { emitProcessWarning } from '../../lib/logger.js';
import { onAbort } from '../../lib/on-abort.js';
import type { Context, Operation } from '../context.js';
import { CoordinationError } from '../errors.js';
import type { Lease } from '../lease.js';
import type { Operations } from './holder.js';

/* What the recipes share that call functions of the application. */

/** The pause after the first failure. It doubles with each further one. */
const FIRST_RETRY_PAUSE_MS = 1_000;
/** Half of the operations that a transaction can have by default. Nested ones count too. */
const WRITES_PER_TXN = 64;
/** Work that runs so long after its signal has fired causes a warning. */
const SLOW_STOP_MS = 10_000;

/** The right to run work: that of {@link Coordinator.once}, of a tick, or of an item. */
export interface Claim {
  /** The key that stands for the claim, in the namespace in which it was made. */
  readonly key: string;
  /** The fencing token: greater than that of every earlier claim for the same work. */
  readonly token: number;
  /**
   * Fires when the work must stop: with `COORDINATION_LEASE_LOST` before another client can take
   * over, and with `COORDINATION_CLOSED`.
   */
  readonly signal: AbortSignal;
  /** See {@link Lease.throwIfLost}. */
  throwIfLost(): void;
}

/** @param stop must be aborted when the lease is lost */
export function createClaim(key: string, token: number, lease: Lease, stop: AbortSignal): Claim {
  return {
    key,
    token,
    get signal() {
      // Reading the lease's signal checks the clock, which may abort `stop`.
      void lease.signal;
      return stop;
    },
    throwIfLost: () => lease.throwIfLost(),
  };
}

/**
 * Aborted work throws the reason of the signal, an AbortError as Node's APIs do, or the error of a
 * call that the closing coordinator has ended.
 */
export function isAbort(thrown: unknown, { aborted, reason }: AbortSignal): boolean {
  if (!aborted) return false;
  if (thrown === reason) return true;
  if (thrown instanceof CoordinationError) return thrown.code === 'COORDINATION_CLOSED';
  // Libraries wrap the reason in errors of their own.
  const { name, cause } = Object(thrown) as Partial<Error>;
  return name === 'AbortError' || cause === reason;
}

/** Runs work for which others wait after `signal` has fired. */
export type RunStoppable = (
  what: string,
  signal: AbortSignal,
  work: () => unknown,
) => Promise<void>;

/** Warns of work that ignores its signal. Of all work that is aborted together, it names one. */
export function warningIfIgnored({ clock, deadlines }: Context): RunStoppable {
  let quietUntil = -Infinity;
  const warn = (what: string): void => {
    if (clock.now() < quietUntil) return;
    quietUntil = clock.now() + SLOW_STOP_MS;
    emitProcessWarning(
      `${what} still runs ${SLOW_STOP_MS} ms after its signal has fired, and close() or the next ` +
        'owner waits for it: end the work when its signal fires',
      'RAFTKV_WORK_NOT_STOPPED',
    );
  };
  return async (what, signal, work) => {
    let deadlineId = 0;
    const removeListener = onAbort(signal, () => {
      deadlineId = deadlines.add({
        deadline: clock.now() + SLOW_STOP_MS,
        onDeadline: () => warn(what),
      });
    });
    try {
      await work();
    } finally {
      removeListener();
      deadlines.delete(deadlineId);
    }
  };
}

export interface Retries {
  /** No attempt begins after it has fired. */
  readonly signal: AbortSignal;
  readonly maxPauseMs: number;
  /** Receives each failure that is not caused by `signal`. */
  readonly onError: (error: Error) => void;
}

/** Repeats `attempt` until it returns. Never rejects. */
export async function retry(
  { clock }: Context,
  { signal, maxPauseMs, onError }: Retries,
  attempt: () => void | Promise<void>,
): Promise<void> {
  let pauseMs = FIRST_RETRY_PAUSE_MS;
  while (!signal.aborted) {
    const begunAt = clock.now();
    try {
      return await attempt();
    } catch (thrown) {
      if (!isAbort(thrown, signal)) callBack(() => onError(asError(thrown)));
    }
    // Work that has run well for a long time does not fail repeatedly.
    if (clock.now() - begunAt > maxPauseMs) pauseMs = FIRST_RETRY_PAUSE_MS;
    if (!signal.aborted) await clock.sleep(pauseMs, signal);
    pauseMs = Math.min(2 * pauseMs, maxPauseMs);
  }
}

/**
 * Sends any number of independent writes, which must do no harm if they are repeated.
 * @returns the revision after the last one. Undefined if there is none
 */
export async function writeAll(
  { client }: Context,
  operation: Operation,
  writes: Operations,
): Promise<number | undefined> {
  let revision: number | undefined;
  for (let first = 0; first < writes.length; first += WRITES_PER_TXN) {
    const success = writes.slice(first, first + WRITES_PER_TXN);
    revision = (await client.txn({ success }, operation.repeatable)).header.revision;
  }
  return revision;
}

/** The default of the options `onError`. */
export function warnOfFailure(what: string, error: Error): void {
  emitProcessWarning(`${what} has failed: ${error.message}`, 'RAFTKV_WORK_FAILED');
}

/** Errors of the application's callbacks become uncaught exceptions, and stop no recipe. */
export function callBack(run: () => void): void {
  try {
    run();
  } catch (thrown) {
    queueMicrotask(() => {
      throw thrown;
    });
  }
}
