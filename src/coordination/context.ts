import type { Client } from '../client/client.js';
import { ClientError, hasReason } from '../client/errors.js';
import type { CallOptions } from '../client/types.js';
import type { Clock } from '../lib/clock.js';
import type { Deadlines } from '../lib/deadlines.js';
import type { Logger } from '../lib/logger.js';
import { onAnyAbort } from '../lib/on-abort.js';
import type { Random } from '../lib/random.js';
import type { ProcessInfo } from '../lib/this-process.js';
import type { Closing } from './closing.js';
import { closed } from './errors.js';
import type { Call } from './types.js';

/** The client and the settings that all recipes share. */
export interface Context {
  /** Over the network, or in the process of a member. */
  readonly client: Client;
  /** The namespace that `client` adds to keys. */
  readonly prefix: string;
  readonly clock: Clock;
  readonly random: Random;
  readonly process: ProcessInfo;
  readonly logger: Pick<Logger, 'warn' | 'error'>;
  readonly defaultTimeoutMs: number;
  readonly deadlines: Deadlines;
  readonly closing: Closing;
  /** Ends operations, with COORDINATION_CLOSED: `closing.begun`, unless made by `untilClosed`. */
  readonly signal: AbortSignal;
  /** The end of the latest addition to each counter that has one in progress, by full key. */
  readonly additions: Map<string, Promise<void>>;
  /** The leases that new records of `once` can share. */
  readonly recordLeases: Set<RecordLease>;
}

/** A lease for the records of `once` that are written at about the same time. */
export interface RecordLease {
  readonly id: bigint;
  readonly ttlSeconds: number;
  /** Work that begins later gets another lease. */
  readonly sharedUntil: number;
  /** How often it was chosen for a record. */
  uses: number;
  /** Revokes it. `closing.open` contains it until a record is sent or it is no longer shared. */
  close(): Promise<void>;
}

/** A context whose operations continue while closing waits for work. */
export function untilClosed(context: Context): Context {
  return { ...context, signal: context.closing.ended };
}

/** One call of the application. Its requests share a timeout, and end when a signal fires. */
export class Operation {
  /** Fires with the first of the signals, and has its reason. */
  readonly signal: AbortSignal;
  readonly #context: Context;
  readonly #deadline: number;
  readonly #removeListeners: (() => void) | undefined;

  /**
   * @param others signals that end the operation, in addition to those of the caller and the
   *   coordinator
   */
  constructor(
    context: Context,
    { signal, timeoutMs = context.defaultTimeoutMs }: Call,
    ...others: AbortSignal[]
  ) {
    this.#context = context;
    this.#deadline = context.clock.now() + timeoutMs;
    // Hot path: most calls have no signal.
    if (signal === undefined && others.length === 0) {
      this.signal = context.signal;
    } else {
      const first = new AbortController();
      this.signal = first.signal;
      const signals = [signal, ...others, context.signal];
      this.#removeListeners = onAnyAbort(signals, ({ reason }) => first.abort(reason));
    }
  }

  get leftMs(): number {
    return this.#deadline - this.#context.clock.now();
  }

  /** Options for the next request. */
  get request(): CallOptions {
    return { signal: this.signal, timeoutMs: this.leftMs, waitForReady: true };
  }

  /**
   * Options for a request that can be applied more than once. The client repeats it after any
   * failure.
   */
  get repeatable(): CallOptions {
    return { ...this.request, isIdempotent: true };
  }

  /** The error for the application: the reason of the signal that has fired, otherwise `thrown`. */
  errorFor(thrown: unknown): unknown {
    if (!this.signal.aborted) return thrown;
    const { reason } = this.signal as { readonly reason: unknown };
    const maybeApplied = thrown instanceof ClientError && thrown.maybeApplied;
    return maybeApplied && reason === this.#context.signal.reason ? closed(true) : reason;
  }

  end(): void {
    this.#removeListeners?.();
  }
}

/**
 * Runs `work` with the timeout and the signal of the caller. Closing the coordinator ends it too.
 */
export async function run<T>(
  context: Context,
  call: Call,
  work: (operation: Operation) => Promise<T>,
  ...signals: AbortSignal[]
): Promise<T> {
  const operation = new Operation(context, call, ...signals);
  try {
    operation.signal.throwIfAborted();
    return await work(operation);
  } catch (thrown) {
    throw operation.errorFor(thrown);
  } finally {
    operation.end();
  }
}

/** Gives `work` a signal that fires after `ms` with this error. */
export async function within<T>(
  { clock, deadlines }: Context,
  ms: number,
  error: () => Error,
  work: (late: AbortSignal) => Promise<T>,
): Promise<T> {
  if (ms <= 0) throw error();
  const late = new AbortController();
  const id = deadlines.add({ deadline: clock.now() + ms, onDeadline: () => late.abort(error()) });
  try {
    return await work(late.signal);
  } finally {
    deadlines.delete(id);
  }
}

/**
 * An iterable over the values of `body`, which starts with the iteration. Throws the reason of the
 * caller's signal. Ends when the coordinator is closed, and with `return()`, also if `body` is
 * waiting.
 */
export function iterate<T>(
  context: Context,
  call: Call,
  body: (operation: Operation) => AsyncGenerator<T, void, undefined>,
): AsyncIterable<T> {
  const items = async function* (returned: AbortSignal): AsyncGenerator<T, void, undefined> {
    const operation = new Operation(context, { ...call, timeoutMs: Infinity }, returned);
    try {
      operation.signal.throwIfAborted();
      yield* body(operation);
    } catch (thrown) {
      const isClosed = context.signal.aborted && operation.signal.reason === context.signal.reason;
      if (!returned.aborted && !isClosed) throw operation.errorFor(thrown);
    } finally {
      operation.end();
    }
  };
  return {
    [Symbol.asyncIterator]() {
      const returned = new AbortController();
      const iterator = items(returned.signal);
      return {
        next: () => iterator.next(),
        return() {
          returned.abort(null);
          return iterator.return();
        },
      };
    },
  };
}

/** The lease does not exist (any more). */
export function isLeaseNotFound(thrown: unknown): boolean {
  return hasReason(thrown, 'LEASE_NOT_FOUND');
}
