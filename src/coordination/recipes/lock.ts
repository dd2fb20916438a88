import { hasReason } from '../../client/errors.js';
import type { Bytes, KeyValue } from '../../client/types.js';
import { lockAcquiredChannel, lockEndedChannel, type LockMessage } from '../../lib/diagnostics.js';
import { onAbort, onAnyAbort } from '../../lib/on-abort.js';
import { is, type Rules } from '../../lib/options.js';
import { CALL, checkCall } from '../arguments.js';
import { type Context, type Operation, runUntil, untilClosed } from '../context.js';
import { CoordinationError, hasCode, leaseLost } from '../errors.js';
import { Lease } from '../lease.js';
import type { Call, Holder } from '../types.js';
import { ifCreatedAt } from '../values.js';
import { putLabel, readHolder, rethrowWithHolder, withLabel } from './holder.js';
import { enqueue, type QueuePosition, type QueueStore, waitForOwnership } from './lock-queue.js';
import {
  candidateKeys,
  endsLikeMode,
  isOwn,
  namesLease,
  ownAmong,
  type OwnKeys,
  PLAIN_LOCK_VALUE,
  READ_WRITE_LOCK_VALUE,
  readOldest,
  scanOldest,
} from './own-keys.js';
import { untilEvent, Wait } from './watch.js';
import { supervise } from './work.js';

/*
 * Locks, semaphores and read-write locks. Locks use the same keys as etcd's Lock service, etcdctl
 * and Go's `concurrency` package, and read-write locks use the same keys as the recipe of etcd's Go
 * client, so that different clients can share a lock. Those clients wait for every older key below
 * `<name>/`, whereas this implementation waits only for keys that belong to the same lock.
 */

/** The options of {@link Coordinator.tryLock}. `signal` has no effect once the lock is acquired. */
export interface TryLockOptions extends Call {
  /**
   * How long the lock remains after its owner has crashed, in milliseconds. The server enforces a
   * minimum. Default: 10,000.
   */
  readonly ttlMs?: number | undefined;
}

/**
 * The options of {@link Coordinator.lock}. `timeoutMs` limits the time to create the lock's key,
 * and `waitMs` limits the wait for the lock.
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

/**
 * Matches a Unix time in nanoseconds. The read-write lock of etcd's Go client ends its keys with
 * such a timestamp instead of a lease ID.
 */
const GO_TIME = /^\d{19}$/;

/** Describes the lock that a client wants to acquire. */
interface Wanted {
  readonly kind: LockMessage['kind'];
  readonly name: string;
  /** The key of the client is `<queue>/<lease id>`. */
  readonly queue: string;
  readonly value: Bytes;
  /** The client waits for older keys among these ... */
  readonly blockers: OwnKeys;
  /** ... until fewer than this number remain. */
  readonly permits: number;
  /** Once the lock is acquired, this signal also aborts `Lock.signal`. */
  readonly stop?: AbortSignal | undefined;
}

export function exclusiveLock(name: string): Wanted {
  const value = endsLikeMode(name) ? PLAIN_LOCK_VALUE : '';
  return { kind: 'lock', name, queue: name, value, blockers: candidateKeys(name), permits: 1 };
}

/** An owned lock. Not reentrant: a second `lock` in the same process waits for the first. */
export class Lock implements AsyncDisposable {
  /** The name under which it was acquired. */
  readonly name: string;
  /** The key that stands for this owner, in the namespace in which the lock was acquired. */
  readonly key: string;
  /**
   * The fencing token. It is greater than the token of every earlier owner. A resource that the
   * lock protects must reject writes whose token is smaller than the largest one that it has seen.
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
    { kind, name, stop }: Pick<Wanted, 'kind' | 'name' | 'stop'>,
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
    const held = { kind, name: context.prefix + name, token: this.token, lease: lease.id };
    lockAcquiredChannel.publish({ ...held, durationMs: acquiredAt - askedAt });
    const removeListeners = onAnyAbort([closing.begun, stop], ({ reason }) =>
      this.#stop.abort(reason),
    );
    onAbort(lease.signal, () => {
      removeListeners();
      lockEndedChannel.publish({ ...held, durationMs: clock.now() - acquiredAt });
      this.#stop.abort(lease.signal.reason);
    });
    closing.waitFor(name, lease.signal);
    runUntil(untilClosed(context), [lease.signal], (operation) =>
      this.#watchKey(operation, position.revision),
    ).catch((thrown: unknown) => {
      // The lock counts as lost if its key cannot be watched. The exception is a closed
      // coordinator, which ends the watch on purpose and revokes the lease itself.
      if (!closing.ended.aborted) {
        lease.lose(`key ${this.key} cannot be watched (${String(thrown)})`);
      }
    });
  }

  /**
   * Fires when the work under the lock must stop. The reason is `COORDINATION_LEASE_LOST` if the
   * lock is lost or released, or its lease may expire soon. It is `COORDINATION_CLOSED` if the
   * coordinator is closing and waits for the lock to be released.
   */
  get signal(): AbortSignal {
    // Read the lease's signal for its side effect: the getter checks whether the lease's deadline
    // has passed, and if so, `#stop` is aborted.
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

  /** Watches the lock's key, and marks the lock as lost if another client deletes the key. */
  async #watchKey(operation: Operation, seenAt: number): Promise<void> {
    const { key } = this;
    while (!(await untilEvent(operation, seenAt + 1, { key, noPut: true }))) {
      const { kv, revision } = await operation.get(key);
      if (kv?.createRevision !== this.token) break;
      seenAt = revision;
    }
    this.lease.lose(`key ${key} was deleted`);
  }
}

/**
 * Checks the arguments of a public method and calls `acquire`. A timeout error names the holder.
 */
export async function lock(
  context: Context,
  method: string,
  wanted: Wanted,
  options?: LockOptions,
): Promise<Lock> {
  checkCall(method, { name: wanted.name }, options, LOCK);
  return acquire(context, wanted, options).catch((thrown: unknown) =>
    rethrowWithHolder(context, thrown, 'COORDINATION_LOCK_TIMEOUT', (operation) =>
      lockHolder(operation, wanted.blockers),
    ),
  );
}

export async function tryLock(
  context: Context,
  name: string,
  options?: TryLockOptions,
): Promise<Lock | null> {
  checkCall('tryLock', { name }, options, TRY_LOCK);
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
  checkCall('withLock', { work });
  const held = await lock(context, 'withLock', exclusiveLock(name), options);
  try {
    const result = await supervise(
      context,
      { lock: context.prefix + name },
      { stop: held.signal },
      () => work(held),
    );
    const lost = held.lease.signal;
    if (!lost.aborted) return result;
    const message = `the work is done, but lock ${name} was lost while it ran`;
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
    checkCall('semaphore', { name, permits });
  }

  /** Acquires one of the permits, like {@link Coordinator.lock}. */
  acquire(options?: LockOptions): Promise<Lock> {
    const { context, name, permits } = this;
    return lock(context, 'acquire', { ...exclusiveLock(name), permits }, options);
  }
}

/** Readers wait for earlier writers, writers wait for all earlier clients. */
export class ReadWriteLock {
  /** @internal */
  constructor(
    private readonly context: Context,
    private readonly name: string,
  ) {
    checkCall('readWriteLock', { name });
  }

  /** Acquires the lock together with other readers, like {@link Coordinator.lock}. */
  read(options?: LockOptions): Promise<Lock> {
    const writers = { prefix: `${this.name}/write/`, matches: isReaderOrWriter };
    return this.#acquire('read', writers, options);
  }

  /** Acquires the lock alone, like {@link Coordinator.lock}. */
  write(options?: LockOptions): Promise<Lock> {
    return this.#acquire('write', readWriteKeys(this.name), options);
  }

  #acquire(mode: string, blockers: OwnKeys, options?: LockOptions): Promise<Lock> {
    const { context, name } = this;
    const queue = `${name}/${mode}`;
    const wanted = { ...exclusiveLock(name), queue, value: READ_WRITE_LOCK_VALUE, blockers };
    return lock(context, mode, wanted, options);
  }
}

function readWriteKeys(name: string): OwnKeys {
  const matches = (suffix: string, kv: KeyValue): boolean => {
    const [, id] = /^(?:read|write)\/(.+)$/s.exec(suffix) ?? [];
    return id !== undefined && isReaderOrWriter(id, kv);
  };
  return { prefix: `${name}/`, matches };
}

function isReaderOrWriter(id: string, { lease, value }: KeyValue): boolean {
  // A key with any other value belongs to a plain lock or an election, not to a read-write lock.
  if (value.length > 0 && value.toString() !== READ_WRITE_LOCK_VALUE) return false;
  return namesLease(id, lease) || (lease !== 0n && GO_TIME.test(id));
}

/** The keys of all kinds of lock with this name, and of its election. */
export function anyLockKeys(name: string): OwnKeys {
  const plain = candidateKeys(name);
  const shared = readWriteKeys(name);
  return { ...plain, matches: (...key) => plain.matches(...key) || shared.matches(...key) };
}

/** The client with the oldest of these keys. */
export async function lockHolder(operation: Operation, keys: OwnKeys): Promise<Holder | undefined> {
  const [owner] = (await readOldest(operation.context.client, keys, 1, operation.request)).kvs;
  if (owner === undefined) return undefined;
  return readHolder(operation, owner.key.toString('utf8', 0, owner.key.lastIndexOf('/')), owner);
}

/**
 * Grants a lease, creates a key with it, and waits until the key is the oldest. If the lease is
 * lost during the wait, it starts again at the end of the queue. If the lock cannot be acquired, it
 * deletes the key.
 */
export async function acquire(
  context: Context,
  wanted: Wanted,
  options: LockOptions = {},
): Promise<Lock> {
  const { name } = wanted;
  const wait = new Wait(context, options, `${name} was not free`, 'COORDINATION_LOCK_TIMEOUT');
  for (;;) {
    const lease = await wait.request((operation) => Lease.grant(operation, options.ttlMs, name));
    try {
      const position = await waitInQueue(context, wait, wanted, lease);
      lease.throwIfLost();
      context.signal.throwIfAborted();
      return new Lock(context, wanted, lease, position, wait.startedAt);
    } catch (thrown) {
      const leaving = lease.close();
      // Wait for the revocation, because the caller's next attempt must not find this key.
      if (hasCode(thrown, 'COORDINATION_LOCK_TIMEOUT')) await leaving;
      // Start again only if this lock's own lease was lost. The error code alone does not show
      // that, because the caller's signal can fire with COORDINATION_LEASE_LOST for another lease.
      const isCancelled = options.signal?.aborted === true || context.signal.aborted;
      const isLost =
        hasCode(thrown, 'COORDINATION_LEASE_LOST') || hasReason(thrown, 'LEASE_NOT_FOUND');
      if (isCancelled || !isLost) throw thrown;
    }
  }
}

/**
 * Creates the key and waits until it owns the lock. Returns the key's position, with a revision at
 * which it was the owner.
 */
async function waitInQueue(
  context: Context,
  wait: Wait,
  wanted: Wanted,
  { leaseId, signal }: Lease,
): Promise<QueuePosition> {
  const { queue, value, blockers, permits } = wanted;
  const rules = { prefix: `${queue}/`, blockedBy: blockers.prefix, permits };
  const join = (operation: Operation) =>
    withLabel(putLabel(context, queue, leaseId), (label) =>
      enqueue(queueStore(operation, wanted), rules, leaseId, value, label),
    );
  const position = await wait.request(join, signal);
  if (position.isOwner) return position;
  const { key, createRevision } = position;
  const revision = await wait.forOthers(
    (operation) => waitForOwnership(queueStore(operation, wanted), rules, position),
    signal,
  );
  if (revision === null) throw leaseLost(`key ${key.toString()} was deleted`);
  // Update the label, which still has the time at which the wait began. The owner does not wait for
  // this write, and does not depend on it.
  const relabel = ifCreatedAt(key, createRevision, ...putLabel(context, queue, leaseId));
  context.client.txn(relabel, { signal }).catch(() => undefined);
  return { ...position, revision };
}

/** Returns a store that sends the queue's requests as part of `operation`. */
function queueStore(operation: Operation, { blockers, permits }: Wanted): QueueStore {
  const { client } = operation.context;
  return {
    isUpToDate: false, // requests may go to any member
    txn: (txn) => operation.repeatableTxn(txn),
    async blockers(found, createRevision) {
      if (found.length < permits) {
        return (await ownAmong(client, blockers, found, operation.request)).reverse();
      }
      // With one permit, it is enough to know the newest older key of this lock. With several
      // permits, all older keys must be read, because the release of any of them can make room.
      if (permits === 1 && found.every((kv) => isOwn(blockers, kv))) return found;
      // Older keys can only disappear, so it is safe to read at a later revision than `found`.
      const { kvs } = await scanOldest(client, blockers, Infinity, operation.request);
      return kvs.filter((kv) => kv.createRevision < createRevision).reverse();
    },
    async untilDeleted(range, startRevision, isLast) {
      await untilEvent(operation, startRevision, {
        ...range,
        noPut: true,
        isWanted: ({ kv }) => isLast(kv.key),
      });
    },
  };
}
