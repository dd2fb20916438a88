import type { Bytes, KeyValue } from '../../client/types.js';
import { lockAcquiredChannel, lockEndedChannel, type LockMessage } from '../../lib/diagnostics.js';
import { onAbort } from '../../lib/on-abort.js';
import { is, type Rules } from '../../lib/options.js';
import { CALL, checkArgument, checkOptions } from '../arguments.js';
import { type Context, isLeaseNotFound, Operation, run, untilClosed, within } from '../context.js';
import { CoordinationError, hasCode, leaseLost } from '../errors.js';
import { DEFAULT_TTL_MS, Lease } from '../lease.js';
import type { Call, Holder } from '../types.js';
import { isCreatedAt } from '../values.js';
import { putLabel, readHolder, withHolder, withLabel } from './holder.js';
import {
  enqueue,
  type QueuePosition,
  type QueueRules,
  type QueueStore,
  waitForOwnership,
} from './lock-queue.js';
import {
  candidatesOf,
  endsLikeMode,
  isOwn,
  namesLease,
  OF_PLAIN_LOCK,
  OF_READ_WRITE_LOCK,
  ownAmong,
  type OwnKeys,
  readOldest,
  scanOldest,
} from './own-keys.js';
import { untilEvent } from './watch.js';
import { supervise } from './work.js';

/*
 * Locks, semaphores and read-write locks. Locks use the same keys as etcd's Lock service, etcdctl
 * and Go's `concurrency` package, and read-write locks the same as Go's recipe, so that different
 * clients can share them. Unlike those clients, these locks wait only for keys that belong to the
 * same lock.
 */

/** The options of {@link Coordinator.tryLock}. `signal` has no effect on a lock that is owned. */
export interface TryLockOptions extends Call {
  /**
   * How long the lock remains after its owner has crashed, in milliseconds. The server enforces a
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
   * How long to wait before failing with `COORDINATION_LOCK_TIMEOUT`, in milliseconds. With 0, the
   * call tries once. Default: no limit.
   */
  readonly waitMs?: number | undefined;
}

const TRY_LOCK: Rules<TryLockOptions> = { ttlMs: is.positive, ...CALL };
const LOCK: Rules<LockOptions> = { waitMs: is.number, ...TRY_LOCK };

/** Go's read-write lock names its keys by the time in nanoseconds. */
const GO_TIME = /^\d{19}$/;

/** Describes the lock that a client wants to acquire. */
export interface Wanted {
  readonly kind: LockMessage['kind'];
  readonly name: string;
  /** The key of the client is `<queue>/<lease id>`. Default: `name`. */
  readonly queue?: string;
  readonly value: Bytes;
  /** The client waits for older keys among these ... */
  readonly blockers: OwnKeys;
  /** ... until fewer than this number remain. */
  readonly permits: number;
}

export function exclusiveLock(name: string): Wanted {
  const value = endsLikeMode(name) ? OF_PLAIN_LOCK : '';
  return { kind: 'lock', name, value, blockers: candidatesOf(name), permits: 1 };
}

/** An owned lock. Not reentrant: a second `lock` in the same process waits for the first. */
export class Lock implements AsyncDisposable {
  /** The name under which it was acquired. */
  readonly name: string;
  /** The key that stands for this owner, in the namespace in which the lock was acquired. */
  readonly key: string;
  /**
   * The fencing token. It is greater than the token of every earlier owner. Resources must reject
   * writes with a smaller token.
   */
  readonly token: number;
  /** The lease of `key`. Other keys with this lease are deleted when the lock ends. */
  readonly lease: Lease;
  readonly #stop = new AbortController();

  /**
   * @param position the owner's key, and a revision at which the key was read after the lease was
   *   granted
   * @param askedAt when the client began to wait for the lock
   * @internal
   */
  constructor(
    context: Context,
    { kind, name }: Pick<Wanted, 'kind' | 'name'>,
    lease: Lease,
    position: Pick<QueuePosition, 'key' | 'createRevision' | 'revision'>,
    askedAt: number,
  ) {
    this.name = name;
    this.key = position.key.toString();
    this.token = position.createRevision;
    this.lease = lease;
    const { closing, clock } = context;
    const acquiredAt = clock.now();
    const publish = (channel: typeof lockEndedChannel, since: number): void => {
      if (!channel.hasSubscribers) return;
      const held = { kind, name: context.prefix + name, token: this.token, lease: lease.id };
      channel.publish({ ...held, durationMs: clock.now() - since });
    };
    publish(lockAcquiredChannel, askedAt);
    const removeListener = onAbort(closing.begun, () => this.#stop.abort(closing.begun.reason));
    onAbort(lease.signal, () => {
      removeListener();
      publish(lockEndedChannel, acquiredAt);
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

  /** See {@link Lease.throwIfLost}. Does not throw during the grace period of `close()`. */
  throwIfLost(): void {
    this.lease.throwIfLost();
  }

  /**
   * Releases the lock. Takes at most two seconds and never rejects. If the release fails, the lock
   * becomes free after its TTL. Can be called twice.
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
  return acquireOrExplain(context, exclusiveLock(name), options);
}

export async function tryLock(
  context: Context,
  name: string,
  options: TryLockOptions = {},
): Promise<Lock | null> {
  checkArgument('the name of tryLock', name, is.string);
  checkOptions('tryLock', options, TRY_LOCK);
  try {
    return await acquire(context, exclusiveLock(name), { ...options, waitMs: 0 });
  } catch (thrown) {
    if (hasCode(thrown, 'COORDINATION_LOCK_TIMEOUT')) return null;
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
  const held = await acquireOrExplain(context, exclusiveLock(name), options);
  try {
    const result = await supervise(
      context,
      { lock: context.prefix + name },
      { stop: held.signal },
      () => work(held),
    );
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
    return acquireOrExplain(context, { ...exclusiveLock(name), permits }, options);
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
    const writers = { prefix: `${this.name}/write/`, matches: isReaderOrWriter };
    return this.#acquire('read', writers, options);
  }

  /** Acquires the lock alone, like {@link Coordinator.lock}. */
  async write(options?: LockOptions): Promise<Lock> {
    checkOptions('write', options, LOCK);
    return this.#acquire('write', readersAndWritersOf(this.name), options);
  }

  #acquire(mode: string, blockers: OwnKeys, options?: LockOptions): Promise<Lock> {
    const { context, name } = this;
    const queue = `${name}/${mode}`;
    const wanted = { ...exclusiveLock(name), queue, value: OF_READ_WRITE_LOCK, blockers };
    return acquireOrExplain(context, wanted, options);
  }
}

function readersAndWritersOf(name: string): OwnKeys {
  const matches = (suffix: string, kv: KeyValue): boolean => {
    const [, id] = /^(?:read|write)\/(.+)$/s.exec(suffix) ?? [];
    return id !== undefined && isReaderOrWriter(id, kv);
  };
  return { prefix: `${name}/`, matches };
}

function isReaderOrWriter(id: string, { lease, value }: KeyValue): boolean {
  // The keys of plain locks and elections have other values.
  if (value.length > 0 && value.toString() !== OF_READ_WRITE_LOCK) return false;
  return namesLease(id, lease) || (lease !== 0n && GO_TIME.test(id));
}

/** The keys of all kinds of lock with this name, and of its election. */
export function anyLockOf(name: string): OwnKeys {
  const [plain, shared] = [candidatesOf(name), readersAndWritersOf(name)];
  return { ...plain, matches: (...key) => plain.matches(...key) || shared.matches(...key) };
}

/** The client with the oldest of these keys. */
export async function lockHolder(
  context: Context,
  operation: Operation,
  keys: OwnKeys,
): Promise<Holder | undefined> {
  const [owner] = (await readOldest(context.client, keys, 1, operation.request)).kvs;
  const queue = owner?.key.toString('utf8', 0, owner.key.lastIndexOf('/')) ?? '';
  return owner && readHolder(context, operation, queue, owner);
}

/** Like `acquire`, but a timeout error names the holder. */
async function acquireOrExplain(
  context: Context,
  wanted: Wanted,
  options?: LockOptions,
): Promise<Lock> {
  try {
    return await acquire(context, wanted, options);
  } catch (thrown) {
    if (!hasCode(thrown, 'COORDINATION_LOCK_TIMEOUT')) throw thrown;
    const find = (operation: Operation) => lockHolder(context, operation, wanted.blockers);
    throw await withHolder(context, thrown, find);
  }
}

/**
 * Grants a lease, creates a key with it, and waits until the key is the oldest. If the lease is
 * lost while it waits, starts again at the end of the queue. Deletes the key if it fails.
 */
export async function acquire(
  context: Context,
  wanted: Wanted,
  options: LockOptions = {},
): Promise<Lock> {
  const {
    ttlMs = DEFAULT_TTL_MS,
    waitMs = Infinity,
    timeoutMs = context.defaultTimeoutMs,
    signal,
  } = options;
  const askedAt = context.clock.now();
  const until = askedAt + waitMs;
  for (;;) {
    // `waitMs` also covers time without a quorum, so requests may take that long.
    const call = { signal, timeoutMs: Math.max(timeoutMs, until - context.clock.now()) };
    const lease = await run(context, call, (operation) =>
      Lease.grant(context, ttlMs, operation, context.prefix + wanted.name),
    );
    try {
      const join = (operation: Operation) => joinQueue(context, operation, wanted, lease);
      const position = await run(context, call, join, lease.signal);
      const revision = position.isOwner
        ? position.revision
        : await waitInQueue(context, wanted, lease, position, { signal, waitMs }, until);
      lease.throwIfLost();
      context.signal.throwIfAborted();
      return new Lock(context, wanted, lease, { ...position, revision }, askedAt);
    } catch (thrown) {
      const leaving = lease.close();
      // Wait for the revocation, because the caller's next attempt must not find this key.
      if (hasCode(thrown, 'COORDINATION_LOCK_TIMEOUT')) await leaving;
      // Check for cancellation separately, because the caller's signal can also fire with
      // COORDINATION_LEASE_LOST, for another lease.
      const isCancelled = signal?.aborted === true || context.signal.aborted;
      const isLost = hasCode(thrown, 'COORDINATION_LEASE_LOST') || isLeaseNotFound(thrown);
      if (isCancelled || !isLost) throw thrown;
    }
  }
}

function joinQueue(
  context: Context,
  operation: Operation,
  wanted: Wanted,
  { leaseId }: Lease,
): Promise<QueuePosition> {
  const { name, queue = name, value } = wanted;
  const store = queueStore(context, operation, wanted);
  return withLabel(putLabel(context, queue, leaseId), (label) =>
    enqueue(store, rulesOf(wanted), leaseId, value, label),
  );
}

/** Returns the revision at which the key was the oldest. */
async function waitInQueue(
  context: Context,
  wanted: Wanted,
  lease: Lease,
  position: QueuePosition,
  { signal, waitMs }: LockOptions,
  until: number,
): Promise<number> {
  const { name, queue = name } = wanted;
  const timeoutError = (): CoordinationError => {
    const message = `${name} was not free within ${waitMs} ms`;
    return new CoordinationError('COORDINATION_LOCK_TIMEOUT', message, { retryable: true });
  };
  const untilOwner = (operation: Operation) =>
    waitForOwnership(queueStore(context, operation, wanted), rulesOf(wanted), position);
  const revision = await within(context, until - context.clock.now(), timeoutError, (late) =>
    run(context, { signal, timeoutMs: Infinity }, untilOwner, lease.signal, late),
  );
  if (revision === null) throw leaseLost(`key ${position.key.toString()} was deleted`);
  // Update the label, which still has the time at which the wait began. The owner does not wait for
  // this write, and does not depend on it.
  const relabel = {
    compare: [isCreatedAt(position.key, position.createRevision)],
    success: putLabel(context, queue, lease.leaseId),
  };
  context.client.txn(relabel, { signal: lease.signal }).catch(() => undefined);
  return revision;
}

function rulesOf({ name, queue = name, blockers, permits }: Wanted): QueueRules {
  return { prefix: `${queue}/`, blockedBy: blockers.prefix, permits };
}

/** Returns a store that sends the queue's requests as part of `operation`. */
function queueStore(context: Context, operation: Operation, wanted: Wanted): QueueStore {
  const { client } = context;
  const { blockers, permits } = wanted;
  const isBlocker = (kv: KeyValue): boolean => isOwn(blockers, kv);
  return {
    isUpToDate: false, // requests may go to any member
    txn: (txn) => client.txn(txn, operation.repeatable),
    async blockers(found, createRevision) {
      if (found.length < permits) {
        return (await ownAmong(client, blockers, found, operation.request)).reverse();
      }
      // With several permits, the release of any older key can make room.
      if (permits === 1 && found.every(isBlocker)) return found;
      // Older keys can only disappear, so it is safe to read at a later revision than `found`.
      const { kvs } = await scanOldest(client, blockers, Infinity, operation.request);
      return kvs.filter((kv) => kv.createRevision < createRevision).reverse();
    },
    async untilDeleted(range, startRevision, isLast) {
      await untilEvent(context, operation, range, { startRevision, noPut: true }, ({ kv }) =>
        isLast(kv.key),
      );
    },
  };
}
