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
  /**
   * Aborts operations with COORDINATION_CLOSED. It is `closing.begun`, or `closing.ended` in a
   * context from `untilClosed`.
   */
  readonly signal: AbortSignal;
  /**
   * For each counter with an addition in flight, a promise that resolves when its latest addition
   * ends. Keyed by the counter's full key.
   */
  readonly additions: Map<string, Promise<void>>;
  /** The leases that new records of `once` can share. */
  readonly recordLeases: Set<RecordLease>;
}

/** A lease for the records of `once` that are written at about the same time. */
export interface RecordLease {
  readonly id: bigint;
  readonly ttlSeconds: number;
  /** The time until which the lease is shared. Work that begins later gets another lease. */
  readonly sharedUntil: number;
  /** The number of times that the lease was chosen for a record. */
  uses: number;
  /** Revokes the lease. It stays in `closing.open` until a record is sent or sharing ends. */
  close(): Promise<void>;
}

/** Returns a context whose operations continue during the grace period of `close()`. */
export function untilClosed(context: Context): Context {
  return { ...context, signal: context.closing.ended };
}

/** One call of the application. Its requests share a timeout, and end when a signal fires. */
export class Operation {
  /** Fires when the first of the operation's signals fires, with the same reason. */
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

  /** Returns the error for the application: the abort reason if a signal fired, else `thrown`. */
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

/** Runs `work` with a signal that fires after `ms`. The abort reason is the result of `error`. */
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
 * Returns an iterable over the values of `body`, which starts when the iteration starts. The
 * iteration throws the reason of the caller's signal if that fires. It ends when the coordinator is
 * closed or `return()` is called, even while `body` is waiting.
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

/** Whether the error says that the lease does not exist. */
export function isLeaseNotFound(thrown: unknown): boolean {
  return hasReason(thrown, 'LEASE_NOT_FOUND');
}
