import { ClientError } from '../client/errors.js';
import { fieldOf, RaftkvError } from '../lib/errors.js';
import type { Cancellable, Holder } from './types.js';

/**
 * The kinds of errors of a coordinator.
 *
 * | code                      | what happened                                                  |
 * |---------------------------|----------------------------------------------------------------|
 * | COORDINATION_CLOSED       | the coordinator or a resource was closed, or a lock released   |
 * | COORDINATION_TIMEOUT      | a wait exceeded its limit, or a job's attempt takes too long   |
 * | COORDINATION_CONFLICT     | a write's condition failed, clients disagree, or locks nest    |
 * | COORDINATION_LEASE_LOST   | a lease and its keys have expired, or may have expired         |
 * | COORDINATION_REASSIGNED   | an item of `assign` must go to another replica, or was removed |
 * | COORDINATION_GAVE_UP      | a job has given up on a tick (a scheduled run)                 |
 * | COORDINATION_BAD_VALUE    | the codec rejected a value                                     |
 * | COORDINATION_BAD_ARGUMENT | an option is unknown, or an argument is invalid                |
 */
export type CoordinationErrorCode =
  | 'COORDINATION_CLOSED'
  | 'COORDINATION_TIMEOUT'
  | 'COORDINATION_CONFLICT'
  | 'COORDINATION_LEASE_LOST'
  | 'COORDINATION_REASSIGNED'
  | 'COORDINATION_GAVE_UP'
  | 'COORDINATION_BAD_VALUE'
  | 'COORDINATION_BAD_ARGUMENT';

/** An error of the coordinator. Errors of the cluster are passed on as ClientError. */
export class CoordinationError extends RaftkvError {
  /** The kind of the error. */
  readonly code: CoordinationErrorCode;
  /** Whether the call can be repeated safely and may succeed later. */
  override readonly retryable: boolean;
  /**
   * Whether the write may have been applied despite the error. If so, read the key before you write
   * it again.
   */
  readonly maybeApplied: boolean;
  /**
   * The client that holds the lock, or that is running the work of a `once` call. This field is set
   * only if the call timed out while waiting for that client, and the client could be identified.
   */
  declare readonly holder?: Holder;
  /** For a stored value that the codec rejects, its key, without the prefix of the namespace. */
  declare readonly key?: string;
  /** For a stored value that the codec rejects, the revision at which it was written. */
  declare readonly revision?: number;
  readonly #codecError: unknown;

  /** @internal */
  constructor(
    code: CoordinationErrorCode,
    message: string,
    details: Partial<Omit<CoordinationError, 'code' | 'message'>> = {},
  ) {
    super(message, details.cause === undefined ? undefined : { cause: details.cause });
    this.code = code;
    this.retryable = details.retryable ?? false;
    this.maybeApplied = details.maybeApplied ?? false;
    if (details.holder) this.holder = details.holder;
    if (details.key !== undefined) {
      Object.assign(this, { key: details.key, revision: details.revision });
    }
    this.#codecError = details.codecError;
  }

  /**
   * For `COORDINATION_BAD_VALUE`, the error of the schema, of `JSON.parse` or of your own codec.
   * For a schema, it is a `TypeError` whose `cause` is the list of issues. Such errors can quote
   * the value, so this one is not part of the message, and loggers do not print it.
   */
  get codecError(): unknown {
    return this.#codecError;
  }
}

/**
 * Throw this from work that would fail again. A job then gives up on the tick, a candidate resigns
 * and closes, and `assign` does not repeat the item's work until the item is assigned anew.
 */
export class UnrecoverableError extends Error {
  /** The name of the class. */
  override name = 'UnrecoverableError';
}

/** The name also identifies the class of another copy of this package. */
export function isUnrecoverable(thrown: unknown): boolean {
  const name = fieldOf(thrown, 'name');
  return (
    name === 'UnrecoverableError' || (name !== undefined && thrown instanceof UnrecoverableError)
  );
}

export function closed(what: string): CoordinationError {
  return new CoordinationError('COORDINATION_CLOSED', `${what} is closed`);
}

export function timedOut(why: string): CoordinationError {
  return new CoordinationError('COORDINATION_TIMEOUT', why, { retryable: true });
}

export function leaseLost(why: string, cause?: unknown): CoordinationError {
  return new CoordinationError('COORDINATION_LEASE_LOST', why, { retryable: true, cause });
}

export function keyLost(key: string): CoordinationError {
  return leaseLost(`key ${key} was deleted, or the data was restored`);
}

export function mayBeApplied(thrown: unknown): boolean {
  const isOurs = thrown instanceof ClientError || thrown instanceof CoordinationError;
  return isOurs && thrown.maybeApplied;
}

export function hasCode(
  thrown: unknown,
  ...codes: CoordinationErrorCode[]
): thrown is CoordinationError {
  return thrown instanceof CoordinationError && codes.includes(thrown.code);
}

/** Whether the call's own wait has timed out. Its signal can fire with the same code. */
export function hasWaitedTooLong(thrown: unknown, call?: Cancellable): thrown is CoordinationError {
  return hasCode(thrown, 'COORDINATION_TIMEOUT') && thrown !== call?.signal?.reason;
}

export function badArgument(why: string): CoordinationError {
  return new CoordinationError('COORDINATION_BAD_ARGUMENT', why);
}
