import type { Bytes, KeyValue } from '../../client/types.js';
import { onAbort } from '../../lib/on-abort.js';
import { is, type Rules } from '../../lib/options.js';
import { CALL, checkArgument, checkOptions } from '../arguments.js';
import { type Context, isLeaseNotFound, Operation, run, untilClosed, within } from '../context.js';
import { CoordinationError, isLeaseLost, leaseLost } from '../errors.js';
import { DEFAULT_TTL_MS, Lease } from '../lease.js';
import type { Call } from '../types.js';
import {
  enqueue,
  exclusive,
  type QueuePosition,
  type QueueRules,
  type QueueStore,
  waitForOwnership,
} from './lock-queue.js';
import { untilEvent } from './watch.js';

/*
 * Locks, semaphores and read-write locks. Locks use the same keys as etcd's Lock service, etcdctl
 * and Go's `concurrency` package, and read-write locks the same as Go's recipe, so that different
 * clients can share them.
 */

/** The options of {@link Coordinator.tryLock}. `signal` has no effect on a lock that is owned. */
export interface TryLockOptions extends Call {
  /**
   * How long the lock remains after its owner has crashed, in milliseconds. The server has a
   * minimum. Default: 10,000.
   */
  readonly ttlMs?: number | undefined;
}

/**
 * The options of {@link Coordinator.lock}. `timeoutMs` limits the creation of the lock's key,
 * `waitMs` the wait for the lock.
 */
export interface LockOptions extends TryLockOptions {
  /**
   * How long to wait until `COORDINATION_LOCK_TIMEOUT`, in milliseconds. 0: one attempt. Default:
   * no limit.
   */
  readonly waitMs?: number | undefined;
  /**
   * Called for each key without a lease that blocks the lock. No client owns such a key, and it
   * does not expire.
   */
  readonly onPlainKey?: ((key: string) => void) | undefined;
}

const TRY_LOCK: Rules<TryLockOptions> = { ttlMs: is.positive, ...CALL };
const LOCK: Rules<LockOptions> = { waitMs: is.number, onPlainKey: is.function, ...TRY_LOCK };

/** An owned lock. Not reentrant: a second `lock` in the same process waits for the first. */
export class Lock implements AsyncDisposable {
  /** The name under which it was acquired. */
  readonly name: string;
  /** The key that stands for this owner, in the namespace in which the lock was acquired. */
  readonly key: string;
  /**
   * The fencing token: greater than that of every earlier owner. Resources must reject writes with
   * a smaller token.
   */
  readonly token: number;
  /** The lease of `key`. Other keys with this lease are deleted when the lock ends. */
  readonly lease: Lease;
  readonly #stop = new AbortController();

  /**
   * @param position its key, and a revision at which it was read after the lease was granted
   * @internal
   */
  constructor(
    context: Context,
    name: string,
    lease: Lease,
    position: Pick<QueuePosition, 'key' | 'createRevision' | 'revision'>,
  ) {
    this.name = name;
    this.key = position.key.toString();
    this.token = position.createRevision;
    this.lease = lease;
    const { closing } = context;
    const removeListener = onAbort(closing.begun, () => this.#stop.abort(closing.begun.reason));
    onAbort(lease.signal, () => {
      removeListener();
      this.#stop.abort(lease.signal.reason);
    });
    closing.waitFor(this, lease.signal);
    void this.#watchKey(untilClosed(context), position.revision + 1);
  }

  /**
   * Fires when the work under the lock must stop. `COORDINATION_LEASE_LOST`: the lock is lost or
   * released, or its lease can expire soon. `COORDINATION_CLOSED`: the coordinator is closing, and
   * waits for the release.
   */
  get signal(): AbortSignal {
    // Reading the lease's signal checks the clock, which may abort `#stop`.
    void this.lease.signal;
    return this.#stop.signal;
  }

  /** See {@link Lease.throwIfLost}. Does not throw while closing waits for the release. */
  throwIfLost(): void {
    this.lease.throwIfLost();
  }

  /**
   * Hands the lock on. Takes at most two seconds and never rejects: otherwise the lock is free
   * after its TTL. Can be called twice.
   */
  release(): Promise<void> {
    return this.lease.close();
  }

  /** Calls {@link Lock.release}. */
  [Symbol.asyncDispose](): Promise<void> {
    return this.release();
  }

  /** The lock is lost when another client deletes its key. */
  async #watchKey(context: Context, startRevision: number): Promise<void> {
    const operation = new Operation(context, { timeoutMs: Infinity }, this.lease.signal);
    try {
      for (
        let from = startRevision;
        !(await untilEvent(context, operation, this, { startRevision: from, noPut: true }));
      ) {
        const { header, kvs } = await context.client.get(this.key, {}, operation.request);
        if (kvs[0]?.createRevision !== this.token) break;
        from = header.revision + 1;
      }
      this.lease.lose(`key ${this.key} was deleted`);
    } catch (thrown) {
      // When the coordinator is closed, it revokes the lease.
      if (!context.signal.aborted) {
        this.lease.lose(`key ${this.key} cannot be watched (${String(thrown)})`);
      }
    } finally {
      operation.end();
    }
  }
}

export async function lock(context: Context, name: string, options?: LockOptions): Promise<Lock> {
  checkArgument('the name of lock', name, is.string);
  checkOptions('lock', options, LOCK);
  return acquire(context, name, exclusive(name), '', options);
}

export async function tryLock(
  context: Context,
  name: string,
  options: TryLockOptions = {},
): Promise<Lock | null> {
  checkArgument('the name of tryLock', name, is.string);
  checkOptions('tryLock', options, TRY_LOCK);
  try {
    return await acquire(context, name, exclusive(name), '', { ...options, waitMs: 0 });
  } catch (thrown) {
    if (isLockTimeout(thrown)) return null;
    throw thrown;
  }
}

export async function withLock<R>(
  context: Context,
  name: string,
  work: (lock: Lock) => R | Promise<R>,
  options?: LockOptions,
): Promise<R> {
  checkArgument('the name of withLock', name, is.string);
  checkArgument('the second argument of withLock', work, is.function);
  checkOptions('withLock', options, LOCK);
  const held = await acquire(context, name, exclusive(name), '', options);
  try {
    const result = await work(held);
    const lost = held.lease.signal;
    if (!lost.aborted) return result;
    const message = `the work is done, but lock ${name} was lost before its end`;
    const details = { maybeApplied: true, cause: lost.reason as unknown };
    throw new CoordinationError('COORDINATION_LEASE_LOST', message, details);
  } finally {
    await held.release();
  }
}

/** A lock with several owners. */
export class Semaphore {
  /** @internal */
  constructor(
    private readonly context: Context,
    private readonly name: string,
    private readonly permits: number,
  ) {
    checkArgument('the name of semaphore', name, is.string);
    checkArgument('the permits of semaphore', permits, is.integerFrom(1));
  }

  /** Acquires one of the permits, like {@link Coordinator.lock}. */
  async acquire(options?: LockOptions): Promise<Lock> {
    checkOptions('acquire', options, LOCK);
    const { context, name, permits } = this;
    return acquire(context, name, { ...exclusive(name), permits }, '', options);
  }
}

/** Readers wait for earlier writers, writers wait for all earlier clients. */
export class ReadWriteLock {
  /** @internal */
  constructor(
    private readonly context: Context,
    private readonly name: string,
  ) {
    checkArgument('the name of readWriteLock', name, is.string);
  }

  /** Acquires the lock together with other readers, like {@link Coordinator.lock}. */
  async read(options?: LockOptions): Promise<Lock> {
    checkOptions('read', options, LOCK);
    const { context, name } = this;
    const rules = { prefix: `${name}/read/`, blockedBy: `${name}/write/`, permits: 1 };
    return acquire(context, name, rules, '', options);
  }

  /** Acquires the lock alone, like {@link Coordinator.lock}. */
  async write(options?: LockOptions): Promise<Lock> {
    checkOptions('write', options, LOCK);
    const { context, name } = this;
    const rules = { prefix: `${name}/write/`, blockedBy: `${name}/`, permits: 1 };
    return acquire(context, name, rules, '', options);
  }
}

function isLockTimeout(thrown: unknown): boolean {
  return thrown instanceof CoordinationError && thrown.code === 'COORDINATION_LOCK_TIMEOUT';
}

/**
 * Grants a lease, creates a key with it, and waits until the key is the oldest. If the lease is
 * lost while it waits, starts again at the end of the queue. Deletes the key if it fails.
 */
export async function acquire(
  context: Context,
  name: string,
  rules: QueueRules,
  value: Bytes,
  options: LockOptions = {},
): Promise<Lock> {
  const {
    ttlMs = DEFAULT_TTL_MS,
    waitMs = Infinity,
    timeoutMs = context.defaultTimeoutMs,
    signal,
  } = options;
  const until = context.clock.now() + waitMs;
  for (;;) {
    // `waitMs` includes times without a quorum.
    const call = { signal, timeoutMs: Math.max(timeoutMs, until - context.clock.now()) };
    const lease = await run(context, call, (operation) => Lease.grant(context, ttlMs, operation));
    try {
      const takePlace = (operation: Operation) =>
        enqueue(queueStore(context, operation), rules, lease.leaseId, value);
      const position = await run(context, call, takePlace, lease.signal);
      const revision = position.isOwner
        ? position.revision
        : await waitInQueue(context, name, rules, lease, position, { ...options, waitMs }, until);
      lease.throwIfLost();
      context.signal.throwIfAborted();
      return new Lock(context, name, lease, { ...position, revision });
    } catch (thrown) {
      const leaving = lease.close();
      // The next attempt must not find this key.
      if (isLockTimeout(thrown)) await leaving;
      // The caller's signal can have the same reason: the loss of another lease.
      const isCancelled = signal?.aborted === true || context.signal.aborted;
      if (isCancelled || !(isLeaseLost(thrown) || isLeaseNotFound(thrown))) throw thrown;
    }
  }
}

/** Returns the revision at which the key was the oldest. */
async function waitInQueue(
  context: Context,
  name: string,
  rules: QueueRules,
  lease: Lease,
  position: QueuePosition,
  { signal, waitMs, onPlainKey }: LockOptions,
  until: number,
): Promise<number> {
  let blockers = position.older;
  const reported = new Set<string>();
  const onWaiting = (older: readonly KeyValue[]): void => {
    blockers = older;
    for (const key of older.filter(isPlain).map((kv) => kv.key.toString())) {
      if (!reported.has(key)) onPlainKey?.(key);
      reported.add(key);
    }
  };
  const timeoutError = (): CoordinationError => {
    const blocker = blockers.find(isPlain) ?? blockers[0];
    const why =
      blocker && isPlain(blocker) ? ', and has no lease: it stays until a client deletes it' : '';
    const message =
      `${name} was not free within ${waitMs} ms: ` +
      `key ${blocker?.key.toString()} is in front${why}`;
    return new CoordinationError('COORDINATION_LOCK_TIMEOUT', message, { retryable: true });
  };
  const untilOwner = (operation: Operation) =>
    waitForOwnership(
      queueStore(context, operation),
      rules,
      position,
      onWaiting,
      onPlainKey !== undefined,
    );
  const revision = await within(context, until - context.clock.now(), timeoutError, (late) =>
    run(context, { signal, timeoutMs: Infinity }, untilOwner, lease.signal, late),
  );
  if (revision === null) throw leaseLost(`key ${position.key.toString()} was deleted`);
  return revision;
}

/** The requests of the queue, as parts of `operation`. */
function queueStore(context: Context, operation: Operation): QueueStore {
  return {
    isUpToDate: false, // requests may go to any member
    txn: (txn) => context.client.txn(txn, operation.repeatable),
    async untilDeleted(range, startRevision, isLast) {
      await untilEvent(context, operation, range, { startRevision, noPut: true }, ({ kv }) =>
        isLast(kv.key),
      );
    },
  };
}

/** A key without a lease remains until a client deletes it. */
function isPlain({ lease }: KeyValue): boolean {
  return lease === 0n;
}
