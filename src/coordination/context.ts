import type { Client } from '../client/client.js';
import { defaultTimeout } from '../client/default-timeout.js';
import { ClientError, hasReason, notSentInTime } from '../client/errors.js';
import type { ClientErrorReason } from '../client/reasons.js';
import type { Bytes, CallOptions, GetRequestOptions, Txn, TxnResponse } from '../client/types.js';
import { BootClock, type Clock } from '../lib/clock.js';
import { Deadlines } from '../lib/deadlines.js';
import { Limiter } from '../lib/limiter.js';
import { type ConsoleLogger, LOGGER, type Logger } from '../lib/logger.js';
import { onAbort, onAnyAbort } from '../lib/on-abort.js';
import { is, type Rules } from '../lib/options.js';
import { type Random, SystemRandom } from '../lib/random.js';
import { type ProcessInfo, thisProcess } from '../lib/this-process.js';
import { checkOptions } from './arguments.js';
import { Closing } from './closing.js';
import { closed } from './errors.js';
import { coordinatorLogger } from './logger.js';
import { NamespacedClient } from './namespaced-client.js';
import type { Call } from './types.js';

/**
 * The number of locks that a coordinator requests at once. Without a limit, a burst would obtain
 * thousands of leases before it uses the first, and could not renew them all.
 */
export const MAX_ACQUISITIONS = 128;
/** The number of jobs that take a step at once, so that thousands of them delay no other call. */
const MAX_JOB_STEPS = 32;

/** The options of every coordinator. */
export interface CoordinatorOptions {
  /**
   * A prefix that is added to all keys and to the names of locks, elections and other recipes. It
   * is removed from the keys that the coordinator returns.
   */
  readonly namespace?: string | undefined;
  /** The timeout for calls that do not set `timeoutMs`, in milliseconds. Default: 5000. */
  readonly defaultTimeoutMs?: number | undefined;
  /**
   * How long the work of `withLock`, `once` and `job` may continue after `close()` before its
   * signal fires, in milliseconds. `close()` waits for the work in any case. Default: 5000.
   */
  readonly closeGraceMs?: number | undefined;
  /**
   * Receives log messages when the application's work throws, a lease is lost or a job is late. By
   * default they go to the `logger` of `startNode` if there is one, and otherwise become process
   * warnings.
   */
  readonly logger?: Logger | ConsoleLogger | undefined;
}

export const COORDINATOR: Rules<CoordinatorOptions> = {
  namespace: is.string,
  defaultTimeoutMs: is.number,
  closeGraceMs: is.number,
  logger: LOGGER,
};

/** The options of {@link createCoordinator}. */
export interface CreateCoordinatorOptions extends CoordinatorOptions {
  /** The client that sends the requests. Closing it forces the coordinator to close. */
  readonly client: Client;
  /** If true, closing the coordinator also closes the client. Default: false. */
  readonly ownsClient?: boolean;
  /** Default: the system clock. */
  readonly clock?: Clock;
  /** Default: the system's random number generator. */
  readonly random?: Random;
  /** @internal */
  readonly process?: ProcessInfo;
}

/** The client and the settings that all recipes share. */
export interface Context {
  /** Sends the requests, either over the network or directly to a member in this process. */
  readonly client: Client;
  /** The namespace that `client` adds to keys. */
  readonly prefix: string;
  readonly clock: Clock;
  readonly random: Random;
  readonly process: ProcessInfo;
  readonly logger: Logger;
  readonly defaultTimeoutMs: () => number;
  readonly deadlines: Deadlines;
  readonly closing: Closing;
  /**
   * Aborts operations with COORDINATION_CLOSED. This signal is normally `closing.interrupted`. In a
   * context that `untilClosed` has returned, it is `closing.ended`.
   */
  readonly signal: AbortSignal;
  /**
   * Tracks pending `Counter.add` calls. Maps each counter's key, including the namespace, to a
   * promise that resolves when the counter's pending calls have ended.
   */
  readonly additions: Map<string, Promise<void>>;
  /**
   * The leases to which `once` can still attach new records. A record is a key that marks work as
   * done.
   */
  readonly recordLeases: Set<RecordLease>;
  /** The leases of released locks, which the next locks can use. The latest comes last. */
  readonly spareLeases: SpareLease[];
  readonly acquisitions: Limiter;
  readonly jobSteps: Limiter;
  /** The open jobs, assignments and elections, by kind and name. */
  readonly participants: Map<string, Closing>;
}

/** A lease that has no keys and is not renewed. */
export interface SpareLease {
  readonly id: bigint;
  readonly requestedTtlMs: number;
  readonly ttlMs: number;
  /** The clock reading (ms) at which the lease was requested. */
  readonly grantedAt: number;
  /** Removes the lease from `spareLeases`, and revokes it. */
  close(): Promise<void>;
}

/**
 * A lease for records, which are the keys that `once` writes to mark work as done. Records that are
 * written at about the same time share one lease.
 */
export interface RecordLease {
  readonly id: bigint;
  readonly ttlSeconds: number;
  /**
   * The clock reading (ms) until which new work may share this lease. Work that begins later gets
   * another lease.
   */
  readonly sharedUntil: number;
  /** The number of times that the lease was chosen for a record. */
  uses: number;
  /**
   * Revokes the lease. When the coordinator closes, it calls this method for each lease in
   * `recordLeases` to which it has not yet tried to attach a record.
   */
  close(): Promise<void>;
}

/** @throws CoordinationError COORDINATION_BAD_ARGUMENT */
export function createContext(options: CreateCoordinatorOptions): Context {
  const {
    client,
    ownsClient = false,
    clock = new BootClock(),
    random = new SystemRandom(),
    process = thisProcess(),
    ...settings
  } = options;
  checkOptions('a coordinator', settings, COORDINATOR);
  const { namespace = '', defaultTimeoutMs = 5_000, closeGraceMs = 5_000 } = settings;
  const logger = coordinatorLogger(clock, settings.logger);
  const closing = new Closing({ clock, logger, graceMs: closeGraceMs }, 'the coordinator', () => {
    removeListener();
    if (ownsClient) client.close();
  });
  // No operation can finish without the client, so close the coordinator when the client closes.
  const removeListener = onAbort(client.closed, () => void closing.close({ force: true }));
  const context: Context = {
    client,
    prefix: '',
    clock,
    random,
    process,
    logger,
    defaultTimeoutMs: defaultTimeout(defaultTimeoutMs),
    deadlines: new Deadlines(clock),
    closing,
    signal: closing.interrupted,
    additions: new Map(),
    recordLeases: new Set(),
    spareLeases: [],
    acquisitions: new Limiter(clock, MAX_ACQUISITIONS),
    jobSteps: new Limiter(clock, MAX_JOB_STEPS),
    participants: new Map(),
  };
  return withPrefix(context, namespace);
}

/** Returns a context whose operations continue while `close()` waits for work. */
export function untilClosed(context: Context): Context {
  return { ...context, signal: context.closing.ended };
}

/** Returns the context for the keys below a prefix. */
export function withPrefix(context: Context, prefix: string): Context {
  if (prefix === '') return context;
  const client = new NamespacedClient(context.client, prefix);
  return { ...context, client, prefix: context.prefix + prefix };
}

/**
 * Represents one call that the application makes to the coordinator. All requests of the call share
 * one timeout, and are aborted when one of the operation's signals fires.
 */
export class Operation {
  /**
   * Combines the caller's signal, the coordinator's signal and any others passed to the
   * constructor. It fires as soon as any of them fires, with the same reason.
   */
  readonly signal: AbortSignal;
  readonly #deadline: number;
  readonly #removeListeners: (() => void) | undefined;

  /**
   * @param others signals that end the operation, in addition to the caller's signal and the
   *   coordinator's signal
   */
  constructor(
    readonly context: Context,
    { signal, timeoutMs = context.defaultTimeoutMs() }: Call,
    ...others: AbortSignal[]
  ) {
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
    return this.#deadline - this.context.clock.now();
  }

  /** Options for the next request. */
  get request(): CallOptions {
    return { signal: this.signal, timeoutMs: this.leftMs, waitForReady: true };
  }

  /**
   * Options for a request that is safe to apply more than once. The client retries such a request
   * even if an earlier attempt may have been applied.
   */
  get repeatable(): CallOptions {
    return { ...this.request, isIdempotent: true };
  }

  /** Reads one key. The returned `revision` is the cluster's revision at the time of the read. */
  async get(key: Bytes, options?: GetRequestOptions) {
    const { header, kvs } = await this.context.client.get(key, options, this.request);
    return { kv: kvs[0], revision: header.revision };
  }

  txn(txn: Txn): Promise<TxnResponse> {
    return this.context.client.txn(txn, this.request);
  }

  /** Sends a transaction that is safe to apply more than once. */
  repeatableTxn(txn: Txn): Promise<TxnResponse> {
    return this.context.client.txn(txn, this.repeatable);
  }

  /** Like `repeatableTxn`, for a release or a result, which must not wait behind other calls. */
  urgentTxn(txn: Txn): Promise<TxnResponse> {
    return this.context.client.txn(txn, { ...this.repeatable, isUrgent: true });
  }

  /** Runs `requests` as soon as `limiter` has room. */
  async inTurn<T>(limiter: Limiter, requests: () => Promise<T>): Promise<T> {
    if (!(await limiter.enter(1, this.#deadline, this.signal))) throw notSentInTime('');
    try {
      return await requests();
    } finally {
      limiter.leave(1);
    }
  }

  /** Repeats `attempt` every `delayMs` as long as it fails with the given `reason`. */
  async retryOn<T>(
    reason: ClientErrorReason,
    delayMs: number,
    attempt: () => Promise<T>,
  ): Promise<T> {
    for (;;) {
      try {
        return await attempt();
      } catch (thrown) {
        if (!hasReason(thrown, reason) || this.leftMs <= delayMs) throw thrown;
        await this.context.clock.sleep(delayMs, this.signal);
      }
    }
  }

  /**
   * Returns the error to throw to the application. This is the abort reason if a signal has fired,
   * and otherwise `thrown`.
   */
  errorFor(thrown: unknown): unknown {
    if (!this.signal.aborted) return thrown;
    const reason: unknown = this.signal.reason;
    const maybeApplied = thrown instanceof ClientError && thrown.maybeApplied;
    return maybeApplied && reason === this.context.signal.reason
      ? closed('the coordinator', true)
      : reason;
  }

  end(): void {
    this.#removeListeners?.();
  }
}

export type Task<T> = (operation: Operation) => Promise<T>;

/**
 * Runs `work` with the timeout and the signal that are given in `call`. Closing the coordinator
 * also aborts the work.
 */
export async function run<T>(
  context: Context,
  call: Call,
  work: Task<T>,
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

/** Runs `work` without a timeout, until a signal fires or the coordinator is closed. */
export function runUntil<T>(context: Context, signals: AbortSignal[], work: Task<T>): Promise<T> {
  return run(context, { timeoutMs: Infinity }, work, ...signals);
}

/** Calls `onDeadline` after `ms`. Returns a function that cancels the timer. */
export function setTimer({ clock, deadlines }: Context, ms: number, onDeadline: () => void) {
  const id = deadlines.add({ deadline: clock.now() + ms, onDeadline });
  return () => deadlines.delete(id);
}

/** Like `run`, but for work that yields values. The work starts when the iteration starts. */
export async function* runIterator<T>(
  context: Context,
  call: Call,
  body: (operation: Operation) => AsyncIterable<T>,
  ...signals: AbortSignal[]
): AsyncGenerator<T, void> {
  const operation = new Operation(context, call, ...signals);
  try {
    operation.signal.throwIfAborted();
    yield* body(operation);
  } catch (thrown) {
    throw operation.errorFor(thrown);
  } finally {
    operation.end();
  }
}

/**
 * Returns an iterable over the values that `body` yields. `body` is expected to run until it is
 * aborted. If the caller's signal fires, the iteration throws the signal's reason. The iteration
 * ends normally when the coordinator is closed or `return()` is called, even while `body` is
 * waiting.
 */
export function iterate<T>(
  context: Context,
  { signal }: Call,
  body: (operation: Operation) => AsyncIterable<T>,
): AsyncIterable<T> {
  return {
    [Symbol.asyncIterator]() {
      const returned = new AbortController();
      const iterator = runIterator(context, { signal, timeoutMs: Infinity }, body, returned.signal);
      return {
        next: () =>
          iterator.next().catch((thrown: unknown) => {
            const isClosed = context.signal.aborted && thrown === context.signal.reason;
            if (!returned.signal.aborted && !isClosed) throw thrown;
            return iterator.return();
          }),
        return() {
          returned.abort(null);
          return iterator.return();
        },
      };
    },
  };
}
