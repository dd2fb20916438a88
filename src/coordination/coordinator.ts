import { is } from '../lib/options.js';
import { checkArgument, checkCall, checkNoOptions, checkOptions } from './arguments.js';
import type { CloseOptions } from './closing.js';
import { CODEC, type Codec, type StandardSchema, text, toCodec } from './codecs.js';
import {
  type Context,
  createContext,
  type CreateCoordinatorOptions,
  run,
  untilClosed,
  withPrefix,
} from './context.js';
import { badArgument } from './errors.js';
import {
  type DeleteOptions,
  type DeleteResult,
  KeyStore,
  type ListOptions,
  type PutOptions,
  type PutResult,
  type ReadOptions,
  toArray,
} from './kv.js';
import { Lease } from './lease.js';
import { Assignment, type AssignOptions } from './recipes/assign.js';
import { Counter } from './recipes/counter.js';
import {
  Candidate,
  type ElectedLeader,
  leader,
  type LeaderTerm,
  type LeadOptions,
} from './recipes/election.js';
import { findHolder } from './recipes/find-holder.js';
import type { AssignedItem } from './recipes/item-owner.js';
import { Job } from './recipes/job.js';
import type { JobRun } from './recipes/job-attempt.js';
import type { JobOptions } from './recipes/job-policy.js';
import type { Schedule } from './recipes/job-schedule.js';
import {
  type Lock,
  lock,
  type LockOptions,
  tryLock,
  type TryLockOptions,
  withLock,
} from './recipes/lock.js';
import { exclusiveLock } from './recipes/lock-kinds.js';
import { type LiveMap, mirror, type MirrorOptions } from './recipes/mirror.js';
import { once, type OnceOptions, type OnceResult } from './recipes/once.js';
import { register, type RegisterOptions, type Registration } from './recipes/registration.js';
import { ReadWriteLock, Semaphore } from './recipes/shared-locks.js';
import { type SingleKey, watch, type WatchEvent, type WatchOptions } from './recipes/watch.js';
import type { Claim } from './recipes/work.js';
import { closeFromApplication } from './self-waits.js';
import { type ClusterStatus, readStatus } from './status.js';
import { type Transaction, txn, type TxnResult } from './txn.js';
import type { Call, Cancellable, Entry, Holder, Key, Prefix } from './types.js';

/** The options of {@link Coordinator.namespace}. */
export interface NamespaceOptions<CodecOrSchema> {
  /** The codec or schema that determines the type of the values and how they are stored. */
  readonly codec: CodecOrSchema;
}

/** A view of a coordinator. It has all methods except `close`, and closes with the coordinator. */
export type Namespace<T = string, Input = T> = Omit<
  Coordinator<T, Input>,
  'close' | typeof Symbol.asyncDispose
>;

/**
 * Creates a coordinator that uses an existing client. Most applications call `connect` or
 * `node.coordinator()` instead.
 * @throws {@link CoordinationError} `COORDINATION_BAD_ARGUMENT`
 */
export function createCoordinator(options: CreateCoordinatorOptions): Coordinator {
  return new Coordinator(createContext(options), text);
}

/**
 * Provides keys, locks, elections and other recipes. It works the same way over the network
 * (`connect`) and for an embedded member (`startNode`).
 *
 * Every call can fail with a {@link ClientError} if the cluster does not answer or refuses the
 * request. It can also fail with a {@link CoordinationError}: `COORDINATION_BAD_ARGUMENT` for an
 * unknown option, `COORDINATION_BAD_VALUE` for a value that the codec rejects, or
 * `COORDINATION_CLOSED` if the coordinator is closed. Both error classes have the properties
 * `retryable` and `maybeApplied`. All times are in milliseconds.
 *
 * @typeParam T the type of the values. {@link Coordinator.namespace} can select another type
 * @typeParam Input the type of the values that can be written. With a schema, the fields that have
 *   defaults are optional
 */
export class Coordinator<in out T = string, in Input = T> implements AsyncDisposable {
  /** The context for waiting calls and background work. */
  readonly #context: Context;
  /** Performs reads and writes. They remain available while `close()` waits for work. */
  readonly #store: KeyStore<T, Input>;
  readonly #isView: boolean;

  /** @internal */
  constructor(context: Context, codec: Codec<T, Input>, isView = false) {
    this.#isView = isView;
    this.#context = context;
    this.#store = new KeyStore(untilClosed(context), codec);
  }

  /** @internal */
  get context(): Context {
    return this.#context;
  }

  /**
   * Reads a key. The result includes every write that was acknowledged before the call.
   *
   * @returns `undefined` if the key does not exist
   * @example
   * ```ts
   * const greeting = (await coordinator.get('greeting'))?.value ?? 'hello';
   * ```
   */
  get(key: Key, options?: ReadOptions): Promise<Entry<T> | undefined> {
    return this.#store.get(key, options);
  }

  /**
   * Reads all keys that begin with `prefix`. The entries are sorted by key, and are all read at the
   * same revision. If that revision is compacted before the last page is read, the call rejects
   * with the reason `COMPACTED`.
   *
   * @example
   * ```ts
   * for (const { key, value } of await coordinator.list('services/')) console.log(key, value);
   * ```
   */
  async list(prefix: Key, options?: ListOptions): Promise<Entry<T>[]> {
    return toArray(this.#store.entries('list', prefix, options));
  }

  /** Like {@link Coordinator.list}, but reads no values. */
  async keys(prefix: Key, options?: ListOptions): Promise<string[]> {
    return toArray(this.#store.keys(prefix, options));
  }

  /** Like {@link Coordinator.list}, but keeps only one page in memory. Use it with `for await`. */
  scan(prefix: Key, options?: ListOptions): AsyncIterable<Entry<T>> {
    return this.#store.entries('scan', prefix, options);
  }

  /**
   * Writes a key. Resolves when a majority of the members has it on disk. Without `ttlMs` or
   * `lease` the key does not expire, even if it had a lease before.
   *
   * @throws {@link CoordinationError} `COORDINATION_CONFLICT` if the condition `ifRevision` or
   *   `ifAbsent` is not met; `COORDINATION_LEASE_LOST` if `lease` has ended
   * @example
   * ```ts
   * await coordinator.put('sessions/anna', token, { ttlMs: 60_000 });
   * ```
   */
  put(key: Key, value: Input, options?: PutOptions): Promise<PutResult> {
    return this.#store.put(key, value, options);
  }

  /**
   * Deletes a key. If you pass `{ prefix }` instead, it deletes all keys with that prefix. A
   * missing key is not an error, unless you pass `ifRevision`.
   *
   * @throws {@link CoordinationError} `COORDINATION_CONFLICT` if the key is not at `ifRevision`
   */
  delete(key: Key | Prefix, options?: DeleteOptions): Promise<DeleteResult> {
    return this.#store.delete(key, options);
  }

  /**
   * Replaces the value with the result of `change`, and returns the new entry. The key keeps its
   * lease. The calls of one coordinator for one key run one at a time.
   *
   * @param change receives `undefined` if the key does not exist. It is called again if another
   *   client writes the key before the result is stored
   * @throws {@link CoordinationError} `COORDINATION_TIMEOUT` if earlier calls or `change` use up
   *   `timeoutMs`. Nothing is written then
   * @example
   * ```ts
   * const teams = coordinator.namespace('teams/', { codec: json<string[]>() });
   * await teams.update('blue', (names = []) => [...names, 'anna']);
   * ```
   */
  update(
    key: Key,
    change: (old: T | undefined) => Input | Promise<Input>,
    call?: Call,
  ): Promise<Entry<T>> {
    return this.#store.update(key, change, call);
  }

  /**
   * Runs an atomic transaction. It executes the operations in `then` if all comparisons in `if` are
   * true, and otherwise the operations in `else`. A false comparison is not an error; check the
   * result's `succeeded` property.
   *
   * @throws {@link CoordinationError} `COORDINATION_LEASE_LOST` if the lease of a put has ended
   * @example
   * ```ts
   * const { succeeded } = await coordinator.txn({
   *   if: [{ key: lock.key, createRevision: lock.token }],
   *   then: [{ put: 'report', value: report }, { delete: 'draft' }],
   * });
   * ```
   */
  txn(transaction: Transaction<Input>, call?: Call): Promise<TxnResult<T>> {
    return txn(this.#store, transaction, call);
  }

  /** Returns the counter that is stored in this key. */
  counter(key: string): Counter;
  counter(key: string, options?: unknown): Counter {
    checkNoOptions('counter', options, 'add');
    return new Counter(this.#store.context, key);
  }

  /**
   * Watches all keys with a prefix, or a single key if you pass `{ key }`. Each change arrives once
   * and in order, even when members fail. The watch starts when you begin to iterate, and ends when
   * you exit the loop or the coordinator is closed. If `options.signal` fires, the loop throws the
   * signal's reason.
   *
   * @example
   * ```ts
   * for await (const event of coordinator.watch('jobs/', { from: 'snapshot' })) {
   *   if (event.type === 'put') console.log(event.key, event.value);
   * }
   * ```
   */
  watch(prefix: Key | SingleKey, options?: WatchOptions): AsyncIterable<WatchEvent<T>> {
    return watch(this.#context, this.#store.codec, prefix, options);
  }

  /**
   * Keeps an in-memory copy of all keys that begin with `prefix`. Resolves when the existing keys
   * are loaded. {@link LiveMap.isStale} tells whether the copy is disconnected or lags behind.
   *
   * @throws {@link CoordinationError} `COORDINATION_TIMEOUT` if loading takes longer than
   *   `timeoutMs`
   * @example
   * ```ts
   * const settings = await coordinator.mirror('app/');
   * console.log(settings.get('app/color')); // The keys include the prefix.
   *
   * const flags = await coordinator.namespace('flags/', { codec: json<boolean>() }).mirror('');
   * if (flags.get('new-checkout')) showNewCheckout();
   * ```
   */
  mirror(prefix: Key, options?: MirrorOptions): Promise<LiveMap<T>> {
    return mirror(this.#context, this.#store.codec, prefix, options);
  }

  /**
   * Creates a lease that renews itself until it is closed. Its keys are deleted when it ends.
   * @param ttlMs rounded up to whole seconds. The server enforces a minimum, 2 seconds by default
   */
  async lease(ttlMs: number, call: Call = {}): Promise<Lease> {
    checkCall('lease', { ttlMs }, call);
    return run(this.#context, call, (operation) => Lease.grant(operation, ttlMs));
  }

  /**
   * Writes a key that exists as long as this process runs. If the key expires during an outage, the
   * coordinator writes it again afterwards.
   */
  register(key: Key, value: Input, options?: RegisterOptions): Promise<Registration<Input>> {
    return register(this.#context, this.#store.codec, key, value, options);
  }

  /**
   * Waits until this client owns the lock. Requests get it in the order in which they reach the
   * cluster, and a coordinator sends only a few at a time. Names do not form a hierarchy: other
   * keys and locks below `<name>/` do not block this lock.
   *
   * @throws {@link CoordinationError} `COORDINATION_TIMEOUT` after `waitMs`
   * @example
   * ```ts
   * await using lock = await coordinator.lock('locks/invoices', { waitMs: 60_000 });
   * await writeInvoices({ signal: lock.signal, fence: lock.token });
   * ```
   */
  lock(name: string, options?: LockOptions): Promise<Lock> {
    return lock(this.#context, 'lock', exclusiveLock(name), options);
  }

  /**
   * Like {@link Coordinator.lock}, but does not wait if the lock is taken.
   *
   * @returns null if another client owns the lock or waits for it
   * @example
   * ```ts
   * await using lock = await coordinator.tryLock('locks/cleanup');
   * if (lock !== null) await cleanUp({ signal: lock.signal });
   * ```
   */
  tryLock(name: string, options?: TryLockOptions): Promise<Lock | null> {
    return tryLock(this.#context, name, options);
  }

  /**
   * Waits for the lock, runs `work`, and always releases the lock. Returns the result of `work`, or
   * rejects with its error.
   *
   * @throws {@link CoordinationError} `COORDINATION_TIMEOUT` after `waitMs`;
   *   `COORDINATION_CONFLICT` if the work that holds the lock awaits this call;
   *   `COORDINATION_LEASE_LOST` with `maybeApplied` if the lock was lost before `work` returned
   * @example
   * ```ts
   * await coordinator.withLock('locks/invoices', ({ signal }) => writeInvoices({ signal }));
   * ```
   */
  withLock<R>(
    name: string,
    work: (lock: Lock) => R | Promise<R>,
    options?: LockOptions,
  ): Promise<R> {
    return withLock(this.#context, 'withLock', exclusiveLock(name), work, options);
  }

  /**
   * Runs `work` on one of the clients that call this with the same key. The other clients wait
   * until the work is done, and then get `{ ran: false }`. All later calls also get that result,
   * unless you delete the key or set `keepMs`.
   *
   * The work counts as done only if `work` returns without throwing. If `work` throws, this call
   * rejects with that error. If `work` throws or its process dies, a waiting or later call runs the
   * work again, so `work` must tolerate the partial results of an earlier attempt. To stop early,
   * `work` must throw, because returning marks the work as done. For work that must be completed
   * even if no call is waiting, use {@link Coordinator.job}.
   *
   * @throws {@link CoordinationError} `COORDINATION_TIMEOUT` after `waitMs`;
   *   `COORDINATION_LEASE_LOST` with `maybeApplied` if `work` has returned, but this client lost
   *   its exclusive right to run the work, or could not record the completion. Another client may
   *   then run the work too
   * @example
   * ```ts
   * await coordinator.once('invoices/2026-12-24', ({ signal }) => sendInvoices({ signal }));
   * ```
   */
  once<R>(
    key: string,
    work: (claim: Claim) => R | Promise<R>,
    options?: OnceOptions,
  ): Promise<OnceResult<R>> {
    return once(this.#context, key, work, options);
  }

  /**
   * Runs `work` for each tick (scheduled time) of a schedule, on one of the application's replicas
   * that call this with the same name. Ticks run one at a time. If several were missed, only the
   * latest runs, unless you set `catchUp`. If `work` throws or its process dies, the tick is
   * retried, up to `maxAttempts` attempts in total.
   *
   * A second call with the same name on this coordinator closes the first job and replaces it. The
   * same applies to `assign` and `lead`.
   *
   * @throws {@link CoordinationError} `COORDINATION_BAD_ARGUMENT` for an invalid schedule
   * @example
   * ```ts
   * coordinator.job('invoices', { cron: '0 3 * * *', timezone: 'UTC' }, sendInvoices);
   * ```
   */
  job(name: string, schedule: Schedule, work: (run: JobRun) => unknown, options?: JobOptions): Job {
    return new Job(this.#context, name, schedule, work, options);
  }

  /**
   * Spreads items evenly over the application's replicas that call this with the same name, and
   * runs `work` for each item that this replica owns. An item has at most one owner. When an item
   * must move to another replica, the signal passed to its `work` call fires, and the next owner
   * begins only after that call has ended. If `work` throws, it runs again after a backoff. If
   * `work` returns, this replica still keeps the item.
   *
   * @param items at most 20,000 strings. {@link Assignment.update} replaces them
   * @example
   * ```ts
   * coordinator.assign('tenants', tenantIds, ({ item, signal }) => syncTenant(item, { signal }));
   * ```
   */
  assign(
    name: string,
    items: Iterable<string>,
    work: (assigned: AssignedItem) => unknown,
    options?: AssignOptions,
  ): Assignment {
    return new Assignment(this.#context, name, items, work, options);
  }

  /**
   * Returns the client that holds `name`: the owner of a lock, the leader of an election, or the
   * client that is running the work of a `once` call. For a semaphore or for readers, it returns
   * the oldest owner, and lists all owners in {@link Holder.holders}.
   *
   * Pass `<name>/<tick>` to find the client that runs a tick of a job, or `<name>/<item>` to find
   * the owner of an item that `assign` has distributed.
   *
   * @returns `undefined` if there is no holder
   * @example
   * ```ts
   * const holder = await coordinator.holder('locks/invoices');
   * if (holder) console.log(`process ${holder.pid} on ${holder.host}`, holder.since);
   * ```
   */
  async holder(name: string, call: Call = {}): Promise<Holder | undefined> {
    checkCall('holder', { name }, call);
    return run(this.#store.context, call, (operation) => findHolder(operation, name));
  }

  /**
   * Campaigns for leadership until the candidate is closed, and runs `work` each time that it is
   * elected. If `work` returns, this replica keeps leading. If `work` throws, the replica resigns
   * and campaigns again after a backoff. If the leadership is lost, the replica waits up to ten
   * seconds for `work` to end, and campaigns again.
   *
   * @example
   * ```ts
   * coordinator.lead('scheduler', ({ signal }) => runScheduler({ signal }), { value: 'a' });
   * ```
   */
  lead(name: string, work: (term: LeaderTerm) => unknown, options?: LeadOptions): Candidate {
    return new Candidate(this.#context, name, work, options);
  }

  /**
   * Yields the current leader of an election, and yields again after each change. The value is
   * `undefined` if there is no leader. The iteration can skip intermediate values, but never the
   * latest one. It ends in the same cases as {@link Coordinator.watch}.
   */
  leader(name: string, options?: Cancellable): AsyncIterable<ElectedLeader | undefined> {
    return leader(this.#context, name, options);
  }

  /** A lock with up to `permits` owners. All clients must pass the same value for `permits`. */
  semaphore(name: string, permits: number): Semaphore;
  semaphore(name: string, permits: number, options?: unknown): Semaphore {
    checkNoOptions('semaphore', options, 'acquire');
    return new Semaphore(this.#context, name, permits);
  }

  /** A lock for many readers or one writer. Both exclude a `lock` with the same name. */
  readWriteLock(name: string): ReadWriteLock;
  readWriteLock(name: string, options?: unknown): ReadWriteLock {
    checkNoOptions('readWriteLock', options, 'write');
    return new ReadWriteLock(this.#context, name);
  }

  /** Returns a view that adds a prefix to all keys and names. The view has the same codec. */
  namespace(prefix: string): Namespace<T, Input>;
  /** A view whose codec is `json(schema)`. */
  namespace<UInput, U extends UInput>(
    prefix: string,
    options: NamespaceOptions<StandardSchema<UInput, U>>,
  ): Namespace<U, UInput>;
  /**
   * Returns a view that adds `prefix` to all keys and names, and uses `codec` for its values. The
   * prefix can be empty.
   *
   * @example
   * ```ts
   * const Flag = z.looseObject({ isOn: z.boolean() });
   * const flags = coordinator.namespace('flags/', { codec: json(Flag) });
   * await flags.put('new-checkout', { isOn: true });
   * ```
   */
  namespace<U, UInput = U>(
    prefix: string,
    options: NamespaceOptions<Codec<U, UInput>>,
  ): Namespace<U, UInput>;
  namespace<U, UInput>(
    prefix: string,
    options?: NamespaceOptions<Codec<U, UInput> | StandardSchema<unknown, U>>,
  ): Namespace<T, Input> | Namespace<U, UInput> {
    checkArgument('the prefix of namespace', prefix, is.string);
    checkOptions('namespace', options, { codec: is.defined(CODEC) });
    const context = withPrefix(this.#context, prefix);
    return options?.codec === undefined
      ? new Coordinator(context, this.#store.codec, true)
      : new Coordinator(context, toCodec(options.codec), true);
  }

  /** Returns the cluster status as one member sees it. It works even without a leader. */
  async status(call: Call = {}): Promise<ClusterStatus> {
    checkCall('status', {}, call);
    return run(this.#store.context, call, readStatus);
  }

  /**
   * Closes the coordinator, without handing over a lock, tick or item whose work is still running.
   * No new tick begins, and the signals of `lead` and `assign` fire. The work of `withLock`, `once`
   * and `job` gets `closeGraceMs` to finish. Then all other signals fire, and watches and waiting
   * calls end. The method waits until all work has ended, however long that takes, and logs what it
   * is waiting for. It waits for `closeGraceMs` for the release of locks that have no callback.
   * Finally it revokes all leases, which takes at most two seconds.
   *
   * It is safe to call this method more than once. If a `work` callback awaits it, it returns as
   * soon as closing has begun.
   */
  async close(options?: CloseOptions): Promise<void> {
    if (this.#isView) throw badArgument('a namespace cannot be closed: close its coordinator');
    return closeFromApplication(this.#context, options);
  }

  /** Calls {@link Coordinator.close}. */
  [Symbol.asyncDispose](): Promise<void> {
    return this.close();
  }
}
