import type { Bytes, KeyValue } from '../../client/types.js';
import { type Context, isLeaseNotFound, Operation, run, within } from '../context.js';
import { badArgument, CoordinationError, isLeaseLost, leaseLost } from '../errors.js';
import { Lease } from '../lease.js';
import type { LockOptions } from '../types.js';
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

/** An owned lock. Not reentrant: a second `lock` in the same process waits for the first. */
export class Lock implements AsyncDisposable {
  readonly key: string;
  /**
   * The fencing token: greater than that of every earlier owner. Resources must reject writes with
   * a smaller token.
   */
  readonly token: number;

  /** @param position the position of its key, which was read after the lease was granted */
  constructor(
    context: Context,
    readonly name: string,
    readonly lease: Lease,
    position: QueuePosition,
  ) {
    this.key = position.key.toString();
    this.token = position.createRevision;
    void this.#watchKey(context, position.revision + 1);
  }

  /**
   * Fires when the lock is lost or released, and before its lease can expire. Reason:
   * COORDINATION_LEASE_LOST.
   */
  get signal(): AbortSignal {
    return this.lease.signal;
  }

  /** See Lease.throwIfLost. */
  throwIfLost(): void {
    this.lease.throwIfLost();
  }

  /**
   * Takes at most two seconds and never rejects: otherwise the lock is free after its TTL. Can be
   * called twice.
   */
  release(): Promise<void> {
    return this.lease.close();
  }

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
      if (!context.closing.aborted) {
        this.lease.lose(`key ${this.key} cannot be watched (${String(thrown)})`);
      }
    } finally {
      operation.end();
    }
  }
}

export function lock(context: Context, name: string, options?: LockOptions): Promise<Lock> {
  return acquire(context, name, exclusive(name), '', options);
}

export async function withLock<R>(
  context: Context,
  name: string,
  options: LockOptions,
  work: (lock: Lock) => Promise<R>,
): Promise<R> {
  const held = await lock(context, name, options);
  try {
    const result = await work(held);
    if (!held.signal.aborted) return result;
    const message = `the work is done, but lock ${name} was lost before its end`;
    const details = { maybeApplied: true, cause: held.signal.reason as unknown };
    throw new CoordinationError('COORDINATION_LEASE_LOST', message, details);
  } finally {
    await held.release();
  }
}

/** A lock with several owners. */
export class Semaphore {
  readonly #acquire: (options?: LockOptions) => Promise<Lock>;

  constructor(context: Context, name: string, permits: number) {
    if (!(permits >= 1)) throw badArgument(`a semaphore of ${permits} permits`);
    this.#acquire = (options) =>
      acquire(context, name, { ...exclusive(name), permits }, '', options);
  }

  /** Acquires one of the permits. */
  acquire(options?: LockOptions): Promise<Lock> {
    return this.#acquire(options);
  }
}

/** Readers wait for earlier writers, writers wait for all earlier clients. */
export class ReadWriteLock {
  constructor(
    private readonly context: Context,
    private readonly name: string,
  ) {}

  read(options?: LockOptions): Promise<Lock> {
    const { name } = this;
    return acquire(
      this.context,
      name,
      { prefix: `${name}/read/`, blockedBy: `${name}/write/`, permits: 1 },
      '',
      options,
    );
  }

  write(options?: LockOptions): Promise<Lock> {
    const { name } = this;
    return acquire(
      this.context,
      name,
      { prefix: `${name}/write/`, blockedBy: `${name}/`, permits: 1 },
      '',
      options,
    );
  }
}

const DEFAULT_TTL_MS = 10_000;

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
      return new Lock(context, name, lease, { ...position, revision });
    } catch (thrown) {
      const leaving = lease.close();
      // The next attempt must not find this key.
      if (thrown instanceof CoordinationError && thrown.code === 'COORDINATION_LOCK_TIMEOUT') {
        await leaving;
      }
      // The caller's signal can have the same reason: the loss of another lease.
      const isCancelled = signal?.aborted === true || context.closing.aborted;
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
