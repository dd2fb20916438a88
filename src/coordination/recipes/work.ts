import { backoffMs } from '../../lib/backoff.js';
import { asError } from '../../lib/errors.js';
import { onAbort } from '../../lib/on-abort.js';
import { type Context, isLeaseNotFound, Operation, run } from '../context.js';
import { CoordinationError } from '../errors.js';
import { DEFAULT_TTL_MS, Lease } from '../lease.js';
import type { Operations } from './holder.js';

/* Code shared by the recipes that call the application's functions. */

const MAX_RETRY_PAUSE_MS = 60_000;
const BACKOFF = { firstMs: 1_000, maxMs: MAX_RETRY_PAUSE_MS };
/** Half of the default limit on operations per transaction, because nested operations count too. */
const WRITES_PER_TXN = 64;
/** How long work may take to stop after its signal has fired. */
const SLOW_STOP_MS = 10_000;

/** The right to run the work of {@link Coordinator.once}, of a tick, or of an item. */
export interface Claim {
  /** The key that stands for the claim, in the namespace in which it was made. */
  readonly key: string;
  /** The fencing token. It is greater than the token of every earlier claim for the same work. */
  readonly token: number;
  /**
   * Fires when the work must stop: with `COORDINATION_LEASE_LOST` before another client can take
   * over, and with `COORDINATION_CLOSED`.
   */
  readonly signal: AbortSignal;
  /** Throws if another client may take over. See {@link Lease.throwIfLost}. */
  throwIfLost(): void;
}

/** The signals that end work. */
export interface WorkSignals {
  /** Tells the work to stop. It must also fire when the lease is lost. */
  readonly stop: AbortSignal;
  /** Fires when the work has lost its right to run. Without it, the work is never abandoned. */
  readonly lost?: AbortSignal;
}

export function createClaim(key: string, token: number, lease: Lease, signals: WorkSignals): Claim {
  return {
    key,
    token,
    get signal() {
      // Reading the lease's signal checks the clock, which may abort `stop`.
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
 * Whether `thrown` was caused by the signal. Aborted work throws the signal's reason, an AbortError
 * as Node's APIs do, or the error of a call that the closing coordinator has ended.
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
 * Runs work of the application, and warns if it still runs SLOW_STOP_MS after `stop`. If it still
 * runs that long after `lost`, it is abandoned: this rejects with the reason of `lost`, and only
 * logs the end of the work.
 *
 * @param subject the fields that name the work in the log
 */
export async function supervise<R>(
  { clock, deadlines, logger }: Context,
  subject: object,
  { stop, lost }: WorkSignals,
  work: () => R | Promise<R>,
): Promise<R> {
  const cleanUps: (() => void)[] = [];
  const afterGrace = (signal: AbortSignal, onDeadline: () => void): void => {
    const removeListener = onAbort(signal, () => {
      const id = deadlines.add({ deadline: clock.now() + SLOW_STOP_MS, onDeadline });
      cleanUps.push(() => deadlines.delete(id));
    });
    cleanUps.push(removeListener);
  };
  afterGrace(stop, () => {
    const fields = { ...subject, reason: asError(stop.reason).message, afterMs: SLOW_STOP_MS };
    logger.warn(fields, 'work still runs after its signal has fired');
  });
  const working = (async () => work())();
  const logEnd = (err?: Error) => logger.warn({ ...subject, err }, 'abandoned work has ended');
  const abandoned = new Promise<never>((_resolve, reject) => {
    if (lost === undefined) return;
    afterGrace(lost, () => {
      reject(asError(lost.reason));
      working.then(
        () => logEnd(),
        (thrown) => logEnd(asError(thrown)),
      );
    });
  });
  try {
    return await Promise.race([working, abandoned]);
  } finally {
    for (const cleanUp of cleanUps) cleanUp();
  }
}

/**
 * Repeats `attempt` until it returns or `signal` fires. Never rejects.
 * @param onFailure receives each failure that is not caused by `signal`
 */
export async function repeatUntilDone(
  { clock }: Context,
  signal: AbortSignal,
  onFailure: (error: Error) => void,
  attempt: () => unknown,
): Promise<void> {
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
    if (clock.now() - begunAt > MAX_RETRY_PAUSE_MS) retries = 0;
    if (!signal.aborted) await clock.sleep(backoffMs(BACKOFF, retries++), signal);
  }
}

/** A replica's participation in a job or an assignment. */
interface Participant {
  readonly kind: 'job' | 'assignment';
  readonly name: string;
  readonly ttlMs: number | undefined;
  /** Is aborted when the participant or its coordinator is closed. */
  readonly closer: AbortController;
  readonly onFailure: (error: Error) => void;
  readonly takePart: (lease: Lease) => Promise<void>;
  /** Resolves when all work has ended, including work whose lease was lost. */
  readonly untilEnded: () => Promise<unknown>;
}

/**
 * Calls `takePart` with a lease, and with a new one after each loss, until it is closed.
 * @returns a function that closes the participant and waits for its work
 */
export function participate(context: Context, participant: Participant): () => Promise<void> {
  const { kind, name, ttlMs = DEFAULT_TTL_MS, closer, onFailure } = participant;
  const { signal } = closer;
  const removeListener = onAbort(context.signal, () => closer.abort(context.signal.reason));
  const finished = repeatUntilDone(context, signal, onFailure, async () => {
    while (!signal.aborted) {
      const lease = await run(context, { signal, timeoutMs: Infinity }, (operation) =>
        Lease.grant(context, ttlMs, operation, name),
      );
      context.closing.waitFor({ name }, lease.signal);
      await participant.takePart(lease);
    }
  });
  return async () => {
    removeListener();
    closer.abort(new CoordinationError('COORDINATION_CLOSED', `${kind} ${name} is closed`));
    await finished;
    await participant.untilEnded();
  };
}

/**
 * Runs the loop of a replica until its lease is lost or a signal fires. If the cluster refuses a
 * request, the loop begins again after a pause, and the lease and the work continue meanwhile.
 */
export async function runWhileLeased(
  context: Context,
  lease: Lease,
  signals: readonly AbortSignal[],
  onFailure: (error: Error) => void,
  loop: (operation: Operation) => Promise<void>,
): Promise<void> {
  const operation = new Operation(context, { timeoutMs: Infinity }, lease.signal, ...signals);
  await repeatUntilDone(context, operation.signal, onFailure, async () => {
    try {
      await loop(operation);
    } catch (thrown) {
      if (isLeaseNotFound(thrown)) lease.lose(`lease ${lease.id} has run out or was revoked`);
      if (!operation.signal.aborted) throw thrown;
    }
  });
  operation.end();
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

/** Calls an application's listener. If it throws, the error is only logged. */
export function callBack({ logger }: Context, subject: object, listener: () => unknown): void {
  const call = async (): Promise<unknown> => await listener();
  call().catch((thrown: unknown) =>
    logger.warn({ ...subject, err: asError(thrown) }, 'a listener has failed'),
  );
}
