import type { Client } from '../client/client.js';
import { BootClock, type Clock } from '../lib/clock.js';
import { Deadlines } from '../lib/deadlines.js';
import { formatPaddedId } from '../lib/ids.js';
import { onAbort } from '../lib/on-abort.js';
import { type Random, SystemRandom } from '../lib/random.js';
import { type Context, run } from './context.js';
import { closed } from './errors.js';
import { get, list, put, type PutOptions, remove, update } from './kv.js';
import { Lease } from './lease.js';
import { NamespacedClient } from './namespaced-client.js';
import { Barrier } from './recipes/barrier.js';
import { type ElectedLeader, lead, leader, type LeaderTerm } from './recipes/election.js';
import { type Lock, lock, ReadWriteLock, Semaphore, withLock } from './recipes/lock.js';
import { type LiveMap, mirror } from './recipes/mirror.js';
import { Queue } from './recipes/queue.js';
import { register, type Registration } from './recipes/registration.js';
import { watch } from './recipes/watch.js';
import { TxnBuilder } from './txn.js';
import type {
  Call,
  ClusterStatus,
  Encoding,
  Entry,
  Key,
  LeadOptions,
  ListOptions,
  LockOptions,
  MirrorOptions,
  ReadOptions,
  RegisterOptions,
  WatchEvent,
  WatchOptions,
} from './types.js';

export interface CoordinatorOptions {
  readonly client: Client;
  /** Default: the system clock. */
  readonly clock?: Clock;
  /** Default: the random numbers of the system. */
  readonly random?: Random;
  /** A prefix for all keys. Returned keys do not contain it. */
  readonly namespace?: string | undefined;
  /** The encoding of values, if a call does not set it. Default: `utf8`. */
  readonly encoding?: Encoding | undefined;
  /** The default timeout of calls. Default: 5000. */
  readonly defaultTimeoutMs?: number | undefined;
  /** Closing the coordinator closes the client too. */
  readonly ownsClient?: boolean;
}

export function createCoordinator(options: CoordinatorOptions): Coordinator {
  const { client, clock = new BootClock(), random = new SystemRandom(), namespace = '' } = options;
  const { encoding = 'utf8', defaultTimeoutMs = 5_000, ownsClient = false } = options;
  const closing = new AbortController();
  const open: Context['open'] = new Set();
  const deadlines = new Deadlines(clock);
  const context = {
    client,
    clock,
    random,
    encoding,
    defaultTimeoutMs,
    deadlines,
    closing: closing.signal,
    open,
  };
  const close = async (): Promise<void> => {
    closing.abort(closed());
    removeListener();
    // Calls that end now can have leases to revoke.
    await new Promise<void>((resolve) => clock.defer(resolve));
    while (open.size > 0) await Promise.all([...open].map((one) => one.close()));
    if (ownsClient) client.close();
  };
  let end: Promise<void> | null = null;
  const closeOnce = () => (end ??= close());
  // Without the client, no operation can finish.
  const removeListener = onAbort(client.closed, () => void closeOnce());
  return new Coordinator(within(context, namespace), closeOnce);
}

/** The context for the keys below a prefix. */
function within(context: Context, prefix: string, encoding: Encoding = context.encoding): Context {
  const client = prefix === '' ? context.client : new NamespacedClient(context.client, prefix);
  return { ...context, client, encoding };
}

/**
 * Keys, locks, elections and other recipes. The same over the network (`connect`) and for an
 * embedded member (`startNode`). Every call ends, with a result or with an error that has
 * `retryable` and `maybeApplied`.
 */
export class Coordinator implements AsyncDisposable {
  readonly #context: Context;
  readonly #close: () => Promise<void>;

  /** @internal */
  constructor(context: Context, close: () => Promise<void>) {
    this.#context = context;
    this.#close = close;
  }

  get<T = string>(key: Key, options?: ReadOptions): Promise<Entry<T> | undefined> {
    return get<T>(this.#context, key, options);
  }

  /** Reads in pages, all at the same revision. */
  list<T = string>(prefix: Key, options?: ListOptions): AsyncIterable<Entry<T>> {
    return list<T>(this.#context, prefix, options);
  }

  put(key: Key, value: unknown, options?: PutOptions): Promise<{ readonly revision: number }> {
    return put(this.#context, key, value, options);
  }

  delete(
    key: Key | { readonly prefix: Key },
    call?: Call,
  ): Promise<{ readonly deleted: number; readonly revision: number }> {
    return remove(this.#context, key, call);
  }

  /**
   * Replaces the value with the result of `change`. Repeats this if another client has written in
   * between.
   */
  update<T = string>(
    key: Key,
    change: (old: T | undefined) => T | Promise<T>,
    options?: Call & { readonly encoding?: Encoding },
  ): Promise<Entry<T>> {
    return update<T>(this.#context, key, change, options);
  }

  txn(): TxnBuilder {
    return new TxnBuilder(this.#context);
  }

  watch<T = string>(
    prefix: Key | { readonly key: Key },
    options?: WatchOptions,
  ): AsyncIterable<WatchEvent<T>> {
    return watch<T>(this.#context, prefix, options);
  }

  mirror<T = string>(prefix: Key, options?: MirrorOptions): Promise<LiveMap<T>> {
    return mirror<T>(this.#context, prefix, options);
  }

  lease(ttlMs: number, call: Call = {}): Promise<Lease> {
    return run(this.#context, call, (operation) => Lease.grant(this.#context, ttlMs, operation));
  }

  register(key: Key, value: unknown, options: RegisterOptions): Promise<Registration> {
    return register(this.#context, key, value, options);
  }

  lock(name: string, options?: LockOptions): Promise<Lock> {
    return lock(this.#context, name, options);
  }

  /**
   * Runs `work` while it owns the lock, and always releases the lock. Rejects with the error of
   * `work`. If the lock was lost before `work` ended, rejects with COORDINATION_LEASE_LOST and
   * `maybeApplied`.
   */
  withLock<R>(name: string, options: LockOptions, work: (lock: Lock) => Promise<R>): Promise<R> {
    return withLock(this.#context, name, options, work);
  }

  /**
   * Campaigns and runs `work` while it leads. After a loss, waits until `work` has ended, ignores
   * its result, and campaigns again. Ends like `work` if it ends while it leads, or with the
   * signal.
   */
  lead(
    name: string,
    work: (term: LeaderTerm) => Promise<void>,
    options?: LeadOptions,
  ): Promise<void> {
    return lead(this.#context, name, work, options);
  }

  /** The current leader and each change. `undefined`: no leader. */
  leader(name: string, call?: Call): AsyncIterable<ElectedLeader> {
    return leader(this.#context, name, call);
  }

  semaphore(name: string, permits: number): Semaphore {
    return new Semaphore(this.#context, name, permits);
  }

  readWriteLock(name: string): ReadWriteLock {
    return new ReadWriteLock(this.#context, name);
  }

  barrier(name: string): Barrier {
    return new Barrier(this.#context, name);
  }

  queue<T = string>(name: string, options?: { readonly encoding?: Encoding }): Queue<T> {
    return new Queue<T>(this.#context, name, options?.encoding);
  }

  /** A coordinator that adds a prefix to all keys and names. Closing it has no effect. */
  namespace(prefix: string, options?: { readonly encoding?: Encoding }): Coordinator {
    return new Coordinator(within(this.#context, prefix, options?.encoding), () =>
      Promise.resolve(),
    );
  }

  /** The cluster as one member sees it. */
  status(call: Call = {}): Promise<ClusterStatus> {
    return run(this.#context, call, async (operation) => {
      const { members } = await this.#context.client.memberList(operation.request);
      const {
        header,
        leader: leaderId,
        raftTerm,
      } = await this.#context.client.status(operation.request);
      return {
        clusterId: formatPaddedId(header.clusterId),
        leader: leaderId === 0n ? null : formatPaddedId(leaderId),
        term: raftTerm,
        revision: header.revision,
        members: members.map(({ ID, name, clientURLs, isLearner }) => ({
          id: formatPaddedId(ID),
          name,
          clientUrls: clientURLs,
          isLearner,
        })),
      };
    });
  }

  /**
   * Revokes all leases and ends all calls and watches. Takes at most two seconds. Can be called
   * twice.
   */
  close(): Promise<void> {
    return this.#close();
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.close();
  }
}
