import { hasReason, ignoreReason } from '../../client/errors.js';
import { opDelete, opGet } from '../../client/messages.js';
import type { KeyValue, Txn } from '../../client/types.js';
import { onAbort } from '../../lib/on-abort.js';
import { is, type Rules } from '../../lib/options.js';
import { CALL, checkCall } from '../arguments.js';
import { type Context, type Operation, runUntil, setCoarseTimer, untilClosed } from '../context.js';
import { CoordinationError, hasCode, hasWaitedTooLong, keyLost, leaseLost } from '../errors.js';
import { Lease } from '../lease.js';
import { outlastRefusals } from '../retry.js';
import { unlessNested } from '../self-waits.js';
import type { Call, Holder } from '../types.js';
import { ifCreatedAt, type Operations } from '../values.js';
import { Wait } from '../wait.js';
import { labelKey, putLabel, readHolder, rethrowWithHolder, withLabel } from './holder.js';
import { exclusiveLock, queueRules, type Wanted } from './lock-kinds.js';
import {
  type ClientKey,
  enqueue,
  isUnchanged,
  type QueuePosition,
  type QueueStore,
  readStanding,
  waitForOwnership,
} from './lock-queue.js';
import { isOwn, ownAmong, type OwnKeys, readOldest, scanAt } from './own-keys.js';
import { untilEvent } from './watch.js';
import { supervise } from './work.js';

/*
 * Locks, semaphores and read-write locks. Locks use the same keys as etcd's Lock service, etcdctl
 * and Go's `concurrency` package, and read-write locks use the same keys as the recipe of etcd's Go
 * client. So a lock can be shared with those implementations. One difference is that etcd's
 * implementations wait for every older key below `<name>/`, whereas the coordinator ignores keys
 * that do not belong to the lock.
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
 * The options of {@link Coordinator.lock}. `timeoutMs` limits the wait for the cluster, and
 * `waitMs` limits the wait for other clients. If you pass only `waitMs`, it applies to both.
 */
export interface LockOptions extends TryLockOptions {
  /**
   * How long to wait before failing with `COORDINATION_TIMEOUT`, in milliseconds. With 0, the
   * call tries once. Default: no limit.
   */
  readonly waitMs?: number | undefined;
}

const TRY_LOCK: Rules<TryLockOptions> = { ttlMs: is.positive, ...CALL };
const LOCK: Rules<LockOptions> = { waitMs: is.number, ...TRY_LOCK };

/**
 * Unless the application uses the lock's signal, the key of a lock is watched only after this time,
 * so that a short lock needs no watch. The watch also reports an earlier deletion.
 */
const WATCH_DELAY_MS = 100;

/**
 * How a client came to own a lock or a claim, and how it checks and ends that ownership.
 * @internal
 */
export interface Ownership {
  /**
   * The client's key, and a revision at which the key was read. The read must have happened after
   * the lease was granted.
   */
  readonly position: Pick<QueuePosition, 'key' | 'createRevision' | 'revision'>;
  /** Resolves to whether the client is still the owner, and to the revision that shows this. */
  readonly confirm: (operation: Operation) => Promise<{ isOwner: boolean; revision: number }>;
  readonly release: Queued['release'];
}

/**
 * A lock that has been acquired. Locks are not reentrant: a second call of `lock` with the same
 * name waits until this lock is released, even if the call comes from the same process. If the
 * callback that holds the lock awaits that call, the call fails with `COORDINATION_CONFLICT`.
 */
export class Lock implements AsyncDisposable {
  /** The name under which the lock was acquired. */
  readonly name: string;
  /**
   * The key that this client created to acquire the lock. The key is relative to the namespace in
   * which the lock was acquired.
   */
  readonly key: string;
  /**
   * The fencing token. It is greater than the token of every earlier owner. A resource that the
   * lock protects must remember the largest token that it has seen, and reject writes with a
   * smaller token. This rule does not fit permits or readers, which hold a lock together.
   */
  readonly token: number;
  /**
   * The same as `lease`, for code that attaches no other keys.
   * @internal
   */
  readonly ownLease: Lease;
  readonly #release: Queued['release'];
  readonly #stop = new AbortController();
  /**
   * The same as `signal`, for code that need not learn of a deleted key at once.
   * @internal
   */
  readonly passiveSignal: AbortSignal = this.#stop.signal;
  /** Undefined once it has been called. */
  #startWatch: (() => void) | undefined;

  /** @internal */
  constructor(
    context: Context,
    { name, work }: Pick<Wanted, 'name' | 'work'>,
    lease: Lease,
    { position, confirm, release }: Ownership,
  ) {
    this.name = name;
    this.key = position.key.toString();
    this.token = position.createRevision;
    this.ownLease = lease;
    this.#release = release;
    const { closing } = context;
    const isFinite = work === 'finite';
    const stop = () => this.#stop.abort(closing.begun.reason);
    const cancelGrace = closing.afterGrace(stop);
    const removeListener = isFinite ? undefined : onAbort(closing.interrupted, stop);
    this.#startWatch = () => {
      this.#startWatch = undefined;
      context.clock.defer(() => void this.#watchKey(context, position.revision, confirm));
    };
    const cancelTimer = setCoarseTimer(context, WATCH_DELAY_MS, () => this.#startWatch?.());
    onAbort(lease.signal, () => {
      cancelTimer();
      cancelGrace();
      removeListener?.();
      this.#stop.abort(lease.signal.reason);
    });
    const isManual = work === undefined;
    closing.waitFor({ name: context.prefix + name, isFinite, isManual }, lease.signal);
  }

  /** The lease of `key`. Other keys with this lease are deleted when the lock ends. */
  get lease(): Lease {
    this.ownLease.mayHaveOtherKeys = true;
    return this.ownLease;
  }

  /**
   * Fires when the work that the lock protects must stop. The reason is `COORDINATION_LEASE_LOST`
   * if the lock was lost, or if its lease may expire soon. The reason is `COORDINATION_CLOSED` if
   * you have released the lock, or if the coordinator is closing and is waiting for the release.
   */
  get signal(): AbortSignal {
    // Read the lease's signal for its side effect: the getter checks whether the lease's deadline
    // has passed, and if so, `#stop` is aborted.
    void this.ownLease.signal;
    this.#startWatch?.();
    return this.passiveSignal;
  }

  /**
   * See {@link Lease.throwIfLost}. While the coordinator is closing, `signal` fires, but this
   * method does not throw, because the lock is held until it is released.
   */
  throwIfLost(): void {
    this.ownLease.throwIfLost();
  }

  /**
   * Releases the lock. Takes at most two seconds and never rejects. If the release fails, the lock
   * becomes free after its TTL. Can be called twice.
   */
  async release(): Promise<void> {
    await this.#release();
  }

  /**
   * Releases the lock, and returns the reason if it had been lost before.
   * @internal
   */
  async releaseAndCheck(): Promise<unknown> {
    const loss: unknown = this.ownLease.signal.reason;
    const wasDeleted = await this.#release();
    return loss ?? (wasDeleted ? keyLost(this.key) : undefined);
  }

  /** Calls {@link Lock.release}. */
  [Symbol.asyncDispose](): Promise<void> {
    return this.release();
  }

  /**
   * Watches the lock's key, and marks the lock as lost if another client deletes the key. After a
   * gap in the watch, the data may have been restored or repaired, so ownership is checked again.
   */
  async #watchKey(context: Context, seenAt: number, confirm: Ownership['confirm']): Promise<void> {
    const { key, ownLease: lease } = this;
    if (lease.signal.aborted) return;
    try {
      await runUntil(untilClosed(context), [lease.signal], async (operation) => {
        while (!(await untilEvent(operation, seenAt + 1, { key, noPut: true }))) {
          const { isOwner, revision } = await outlastRefusals(operation, () => confirm(operation));
          if (!isOwner) break;
          seenAt = revision;
        }
      });
      lease.lose(keyLost(key).message);
    } catch (thrown) {
      // The lock counts as lost if its key cannot be watched, unless the coordinator is closed. A
      // closed coordinator ends the watch on purpose and revokes the lease itself.
      if (!context.closing.ended.aborted) {
        lease.lose(`key ${key} cannot be watched (${String(thrown)})`);
      }
    }
  }
}

/**
 * Checks the arguments of a public method and calls `acquire`. If the wait times out, the error
 * says who holds the lock.
 */
export async function lock(
  context: Context,
  method: string,
  wanted: Wanted,
  options?: LockOptions,
): Promise<Lock> {
  checkCall(method, { name: wanted.name }, options, LOCK);
  return acquire(context, wanted, options).catch((thrown: unknown) =>
    rethrowWithHolder(context, thrown, options, (operation) =>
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
    if (hasWaitedTooLong(thrown, options)) return null;
    throw thrown;
  }
}

export async function withLock<R>(
  context: Context,
  method: string,
  wanted: Wanted,
  work: (lock: Lock) => R | Promise<R>,
  options?: LockOptions,
): Promise<R> {
  checkCall(method, { work });
  const { name } = wanted;
  const held = await lock(context, method, { ...wanted, work: 'finite' }, options);
  try {
    const result = await supervise(
      context,
      { kind: 'lock', name: context.prefix + name, token: held.token },
      { stop: held.passiveSignal },
      () => work(held),
    );
    const loss = await held.releaseAndCheck();
    if (loss === undefined) return result;
    const message = `the work is done, but lock ${name} was lost while the work was running`;
    const details = { maybeApplied: true, cause: loss };
    throw new CoordinationError('COORDINATION_LEASE_LOST', message, details);
  } finally {
    await held.release();
  }
}

/** Returns the holder of the lock, which is the client that created the oldest of `keys`. */
async function lockHolder(operation: Operation, keys: OwnKeys): Promise<Holder | undefined> {
  const [owner] = (await readOldest(operation.context.client, keys, 1, operation.series)).kvs;
  return owner && readOwner(operation, owner);
}

/** Describes the client that has created this key in the queue of a lock. */
export function readOwner(operation: Operation, owner: KeyValue): Promise<Holder> {
  return readHolder(operation, owner.key.toString('utf8', 0, owner.key.lastIndexOf('/')), owner);
}

/**
 * Obtains a lease, creates a key that is attached to it, and waits until that key owns the lock. If
 * the lease is lost during the wait, this function starts again at the end of the queue. If the
 * lock cannot be acquired, this function deletes the key.
 */
export function acquire(
  context: Context,
  wanted: Wanted,
  options: LockOptions = {},
): Promise<Lock> {
  const { name, permits, isShared, blockers, work } = wanted;
  const wait = new Wait(context, options, `${name} was not free`);
  const inTurn = () =>
    wait.inTurn(`lock ${context.prefix}${name}`, isShared ? Infinity : permits, () =>
      contend(context, wait, wanted, options),
    );
  if (permits > 1 || work === 'endless') return inTurn();
  return unlessNested(context, wait, name, (operation) => lockHolder(operation, blockers), inTurn);
}

async function contend(
  context: Context,
  wait: Wait,
  wanted: Wanted,
  options: LockOptions,
): Promise<Lock> {
  for (;;) {
    let queued: Queued | undefined;
    try {
      queued = await wait.request((operation) =>
        operation.inTurn(context.acquisitions, () => joinQueue(operation, wanted, options.ttlMs)),
      );
      const { lease, release } = queued;
      const position = await waitInQueue(context, wait, wanted, queued);
      lease.throwIfLost();
      context.signal.throwIfAborted();
      const confirm = (operation: Operation) =>
        readStanding(queueStore(operation, wanted), queueRules(wanted), position);
      return new Lock(context, wanted, lease, { position, confirm, release });
    } catch (thrown) {
      const leaving = queued?.release();
      // After a timeout, wait until the key is deleted. Otherwise the caller's next attempt could
      // queue behind that key.
      if (hasWaitedTooLong(thrown, options)) await leaving;
      // Start again only if this lock's own lease was lost. Checking the error code is not enough,
      // because the caller's signal can fire with COORDINATION_LEASE_LOST for another lease.
      const isCancelled = options.signal?.aborted === true || context.signal.aborted;
      const isLost =
        hasCode(thrown, 'COORDINATION_LEASE_LOST') || hasReason(thrown, 'LEASE_NOT_FOUND');
      if (isCancelled || !isLost) throw thrown;
    }
  }
}

/** A client's key in the queue of a lock. */
interface Queued {
  readonly lease: Lease;
  readonly position: QueuePosition;
  /** Deletes the key and its label. Resolves to true if the client had lost the key. */
  readonly release: () => Promise<boolean>;
}

async function joinQueue(operation: Operation, wanted: Wanted, ttlMs?: number): Promise<Queued> {
  const { context } = operation;
  const { name, queue, value } = wanted;
  const lease = await Lease.reuse(operation, ttlMs, name);
  const { leaseId } = lease;
  const store = {
    ...queueStore(operation, wanted),
    txn: (txn: Txn) => lease.attach(operation, txn),
  };
  try {
    return await withLabel(putLabel(context, queue, leaseId), async (label) => {
      const position = await enqueue(store, queueRules(wanted), leaseId, value, label);
      // Only an attempt of this call can have created the key. Otherwise a repair has brought back
      // the key of an earlier lock with the same lease, and its token is outdated.
      if (position.found && !lease.mayHaveOtherKeys) throw leaseLost('a released key has returned');
      const deleteLabel = label.length > 0 ? [opDelete(labelKey(queue, leaseId))] : [];
      return { lease, position, release: () => leaveQueue(context, lease, position, deleteLabel) };
    });
  } catch (thrown) {
    void lease.close();
    throw thrown;
  }
}

/** See `Queued.release`. */
async function leaveQueue(
  { client }: Context,
  lease: Lease,
  own: ClientKey,
  deleteLabel: Operations,
): Promise<boolean> {
  const { key, createRevision } = own;
  const wasLost = lease.signal.aborted;
  let isLost = false;
  await lease.release(async (call) => {
    // The application's keys on the lease must not outlast the lock's key. So in that case only
    // check the key, and let the revocation delete all keys together.
    const success = lease.mayHaveOtherKeys ? [opGet(key)] : [opDelete(key), ...deleteLabel];
    isLost = !(await client.txn({ compare: isUnchanged(own), success }, call)).succeeded;
    // A restored key would block the lock for a TTL, although its client has now left.
    if (isLost && !lease.mayHaveOtherKeys) {
      await client.txn(ifCreatedAt(key, createRevision, ...success), call);
    }
    return !isLost;
  });
  if (isLost && !wasLost) lease.reportLoss(keyLost(key.toString()));
  return isLost;
}

/**
 * Waits until the client's key owns the lock. In the returned position, `revision` is a revision at
 * which the key was the owner.
 */
async function waitInQueue(
  context: Context,
  wait: Wait,
  wanted: Wanted,
  { lease: { leaseId, signal }, position }: Queued,
): Promise<QueuePosition> {
  if (position.isOwner) return position;
  const { key, createRevision } = position;
  const revision = await wait.forOthers(
    (operation) =>
      outlastRefusals(operation, () =>
        waitForOwnership(queueStore(operation, wanted), queueRules(wanted), position),
      ),
    signal,
  );
  if (revision === null) throw keyLost(key.toString());
  // This client now owns the lock, but its label (see holder.ts) still has the time at which the
  // wait began. Write the current time to the label. Do not await the write, because ownership does
  // not depend on it.
  const relabel = ifCreatedAt(key, createRevision, ...putLabel(context, wanted.queue, leaseId));
  context.client.txn(relabel, { signal }).catch(() => undefined);
  return { ...position, revision };
}

/** Returns a store that sends the queue's requests as part of `operation`. */
function queueStore(operation: Operation, { blockers }: Wanted): QueueStore {
  const { client } = operation.context;
  return {
    isUpToDate: false, // requests may go to any member
    txn: (txn) => client.txn(txn, operation.harmless), // `joinQueue` sends the only write
    async blockers({ kvs, areAll }, createRevision, revision) {
      if (kvs.length === 0) return kvs;
      if (areAll) return (await ownAmong(client, blockers, kvs, operation.series)).reverse();
      if (kvs.every((kv) => isOwn(blockers, kv))) return kvs;
      const scan = scanAt(client, blockers, { revision }, operation.series);
      const all = await scan.catch(ignoreReason('COMPACTED'));
      return all?.kvs.filter((kv) => kv.createRevision < createRevision).reverse();
    },
    async untilDeleted(range, startRevision, isLast) {
      await untilEvent(operation, startRevision, {
        ...range,
        noPut: true,
        isWanted: ({ kv }) => isLast(kv.key),
      });
    },
    async untilAnyDeleted(keys, startRevision) {
      const done = new AbortController();
      const waits = keys.map((key) =>
        untilEvent(operation, startRevision, { key, noPut: true, wake: done.signal }),
      );
      await Promise.race(waits).finally(() => done.abort(null));
    },
  };
}
