import { compare, opDelete, opPut, opTxn } from '../../client/messages.js';
import { Condition } from '../../lib/condition.js';
import { onAbort, onAnyAbort } from '../../lib/on-abort.js';
import { ITEM_KEYS, RESERVED } from '../../lib/recipe-keys.js';
import { text } from '../codecs.js';
import { Operation, runUntil } from '../context.js';
import { CoordinationError, keyLost } from '../errors.js';
import { type Lease, revoke } from '../lease.js';
import type { Entry } from '../types.js';
import { ifCreatedAt, type Operations } from '../values.js';
import { createLabel, isLabel } from './holder.js';
import { LiveMap } from './mirror.js';
import { computeShare, decodeList, encodeList, type Item, type ItemList } from './shares.js';
import { type Claim, createClaim, type Participant, supervise, WorkControl } from './work.js';

/*
 * Each replica has one lease, with these keys below `<name>/@raftkv/assign/`:
 *
 *   replicas/<lease id>   holds the replica's list of items, encoded as checksums
 *   items/<item>          exists for each item that the replica owns. The key's create revision is
 *                         the fencing token
 *
 * Invariant: a replica creates an item's key only if that key does not exist, works on the item
 * only while it holds the key, and deletes the key only after the work has ended.
 *
 * The code in shares.ts decides which items a replica should own.
 */

/**
 * The delay before a round of rebalancing. Each round reads all items, so it is cheaper to collect
 * several changes and handle them in one round.
 */
const ROUND_DELAY_MS = 20;
/**
 * A round of rebalancing yields to the event loop after it has spent this long starting and
 * stopping work. Otherwise a long round would prevent the lease from being renewed.
 */
const SLICE_MS = 10;
/**
 * The number of writes per transaction. It is half of the server's default limit on operations,
 * because each write can be a nested transaction, whose operations also count toward the limit.
 */
const WRITES_PER_TXN = 64;

/**
 * An item that this replica owns. Its `signal` fires in the cases that {@link Claim} describes. It
 * also fires with `COORDINATION_REASSIGNED` when the item must move to another replica, or has been
 * removed from the list of items.
 */
export interface AssignedItem extends Claim {
  /** The name of the item, as it was passed to `assign` or `update`. */
  readonly item: string;
}

/**
 * An item that this replica acquired by creating the item's key. The replica loses the item when
 * the key is deleted or the replica's lease ends.
 */
class OwnedItem extends WorkControl {
  /** True once `stop` has fired and the work has ended or was abandoned. */
  isStopped = false;

  constructor(
    readonly item: string,
    readonly key: string,
    readonly token: number,
  ) {
    super();
  }
}

/** What an `ItemOwner` needs from `AssignRunner`, which documents the properties. */
interface Runner extends Participant {
  readonly localName: string;
  readonly items: readonly Item[];
  readonly work: (assigned: AssignedItem) => unknown;
  readonly working: Map<string, Promise<void>>;
  onFailure(err: Error, item?: string): void;
}

/** Acquires and releases the items of a replica for the lifetime of one lease. */
export class ItemOwner {
  readonly #replicaPrefix: string;
  readonly #itemPrefix: string;
  readonly #keys: LiveMap<string>;
  /**
   * The items that this replica owns. A released item stays in this map until its key has
   * disappeared from `#keys`, the local copy of the keys. If the item were removed earlier, the
   * replica would mistake that key for a newly acquired item and start the work again.
   */
  readonly #owned = new Map<string, OwnedItem>();
  /** Caches the replicas' decoded item lists, because each round needs all of them. */
  readonly #lists = new WeakMap<Entry<string>, ItemList>();
  readonly #changed = new Condition();
  #hasChanged = true;
  /** The list of items that this replica published most recently. */
  #listed: readonly Item[];

  constructor(
    private readonly runner: Runner,
    private readonly lease: Lease,
  ) {
    const prefix = `${runner.localName}${RESERVED}assign/`;
    this.#listed = runner.items;
    this.#replicaPrefix = `${prefix}replicas/`;
    this.#itemPrefix = runner.localName + ITEM_KEYS;
    this.#keys = new LiveMap(runner.context, text, prefix, { staleAfterMs: Infinity });
    this.#keys.onChange((event) => {
      if (event.type === 'put') this.#reportIfForeign(event.entry);
      this.wake();
    });
  }

  get owned(): string[] {
    return this.lease.signal.aborted ? [] : this.#activeItems();
  }

  /** Returns the items that this replica owns, except those whose `stop` signal has fired. */
  #activeItems(): string[] {
    return [...this.#owned.values()].filter(({ stop }) => !stop.aborted).map(({ item }) => item);
  }

  /**
   * Runs until the lease is lost or closed. If the lease is lost, this method returns without
   * waiting for the work to end. It rejects if the cluster refuses the watch on the assignment's
   * keys.
   */
  async run(): Promise<void> {
    const { runner, lease } = this;
    const { closed } = runner;
    const watchEnded = this.#keys.signal;
    const removeListeners = [
      onAnyAbort([lease.signal, watchEnded], ({ reason }) => this.#loseAll(reason)),
      // When the assignment is closed, stop the work at once. Do not leave that to the next round
      // of rebalancing, which cannot run while the cluster is unavailable.
      onAbort(closed, () => void this.#stopAndClose()),
    ];
    const operation = new Operation(
      runner.context,
      { timeoutMs: Infinity },
      lease.signal,
      watchEnded,
    );
    // If the cluster refuses a request, the lease and the work continue during the backoff.
    await runner.repeatUntilDone(operation.signal, () =>
      this.#balance(operation).catch((thrown: unknown) => {
        lease.loseIfNotFound(thrown);
        if (!operation.signal.aborted) throw thrown;
      }),
    );
    operation.end();
    for (const removeListener of removeListeners) removeListener();
    const isRefused = !lease.signal.aborted;
    const closing = this.#stopAndClose();
    await this.#keys.close();
    if (closed.aborted) return closing;
    if (isRefused) throw watchEnded.reason;
    // Release the keys of the lost lease in the background. If that fails, the keys are deleted
    // when the lease expires.
    runUntil(runner.context, [closed], (operation) => this.#releaseAfterLoss(operation)).catch(
      () => undefined,
    );
  }

  wake(): void {
    this.#hasChanged = true;
    this.#changed.notifyAll();
  }

  #loseAll(err: unknown): void {
    const { context, name: assignment } = this.runner;
    const items = this.#activeItems().length;
    if (items > 0) {
      context.logger.warn(
        { assignment, items, err },
        'this replica has lost all items that were assigned to it',
      );
    }
    for (const owned of this.#owned.values()) owned.lose(err);
    this.wake();
  }

  /** Stops the work on all items, waits for it to end, and closes the lease. */
  async #stopAndClose(): Promise<void> {
    for (const owned of this.#owned.values()) owned.abort(this.runner.closed.reason);
    this.wake();
    for (const owned of this.#owned.values()) {
      while (!owned.isStopped) await this.#changed.wait();
    }
    await this.lease.close();
  }

  /**
   * Releases the keys of a lease that this replica considers lost. After an outage the lease can
   * still exist on the server, because a new leader extends all leases. This method waits until the
   * cluster is available, and releases each item as soon as the work on that item has ended.
   */
  async #releaseAfterLoss(operation: Operation): Promise<void> {
    const { id, leaseId } = this.lease;
    const release = (key: string) =>
      opTxn({ compare: [compare(key, 'lease', '=', leaseId)], success: [opDelete(key)] });
    await writeAll(operation, [release(this.#replicaPrefix + id)]);
    let held = [...this.#owned.values()];
    while (held.some(({ isStopped }) => !isStopped)) {
      const releases = held.filter(({ isStopped }) => isStopped).map(({ key }) => release(key));
      held = held.filter(({ isStopped }) => !isStopped);
      if (releases.length === 0) await this.#changed.wait();
      else await writeAll(operation, releases);
    }
    operation.signal.throwIfAborted();
    await revoke(operation.context, leaseId);
  }

  /**
   * Runs a round of rebalancing after each change, so that this replica eventually owns its share
   * of the items. This method never returns normally: it runs until it throws.
   */
  async #balance(operation: Operation): Promise<void> {
    const { context, signal } = operation;
    let revision = 0;
    this.wake();
    for (;;) {
      // Wait until `#keys`, the local copy of the keys, shows the writes of the previous round.
      // The wait has a limit, because a store that was rolled back may never reach the revision.
      await this.#keys.waitFor(revision, { signal, timeoutMs: this.lease.ttlMs });
      while (!this.#hasChanged && !signal.aborted) await this.#changed.wait();
      await context.clock.sleep(ROUND_DELAY_MS, signal);
      this.lease.throwIfLost();
      signal.throwIfAborted();
      this.#hasChanged = false;
      revision = await writeAll(operation, await this.#round());
    }
  }

  /**
   * Runs one round of rebalancing: starts and stops work, and returns the writes to send. These
   * writes are safe even if they reach the cluster late.
   */
  async #round(): Promise<Operations> {
    const { id, leaseId: lease } = this.lease;
    const key = this.#replicaPrefix + id;
    // All replicas must compute their shares of the items from the same input, namely the item
    // lists that are stored in the cluster. So move no items until this replica's latest list has
    // been stored.
    const published = this.#keys.get(key);
    const writes = published === encodeList(this.#listed) ? await this.#moveItems() : [];
    // If this replica is closing, it publishes an empty list. The other replicas can then take over
    // each item as soon as this replica has released it.
    this.#listed = this.runner.closed.aborted ? [] : this.runner.items;
    const list = encodeList(this.#listed);
    return published === list ? writes : [opPut(key, list, { lease }), ...writes];
  }

  async #moveItems(): Promise<Operations> {
    const { id, leaseId: lease } = this.lease;
    const findOwner = (item: string) => this.#keys.entry(this.#itemPrefix + item)?.lease;
    const { keep, take } = computeShare(id, this.#listed, this.#liveLists(), findOwner);
    this.#forgetDeleted();
    await this.#startAndStop(new Set(keep));

    const label = createLabel(this.runner.context);
    const releases = [...this.#owned.values()]
      .filter(({ isStopped }) => isStopped)
      .map(({ key, token }) => ifCreatedAt(key, token, opDelete(key)));
    const claims = take
      .filter((item) => !this.#owned.has(item))
      .map((item) => this.#itemPrefix + item)
      .map((key) => ifCreatedAt(key, 0, opPut(key, label, { lease })));
    return [...releases, ...claims].map(opTxn);
  }

  #entries(): Entry<string>[] {
    return [...this.#keys.keys()].flatMap((key) => this.#keys.entry(key) ?? []);
  }

  #liveLists(): ItemList[] {
    return this.#entries().flatMap((entry) => {
      const { key, lease, value } = entry;
      if (lease === undefined || key !== this.#replicaPrefix + lease) return [];
      const list = this.#lists.get(entry) ?? { lease, checksums: decodeList(value) };
      this.#lists.set(entry, list);
      return list;
    });
  }

  /**
   * Reports an item key that another program wrote. Such a key is never overwritten, because it may
   * hold that program's data.
   */
  #reportIfForeign({ key, lease, value }: Entry<string>): void {
    if (!key.startsWith(this.#itemPrefix) || (lease !== undefined && isLabel(value))) return;
    const message =
      `key ${key} was not written by assign, ` +
      'so the item with that name cannot be assigned: delete the key';
    const error = new CoordinationError('COORDINATION_BAD_VALUE', message);
    this.runner.onFailure(error, key.slice(this.#itemPrefix.length));
  }

  /**
   * Stops the work on items whose key was deleted or restored, and forgets each item once its work
   * has ended.
   */
  #forgetDeleted(): void {
    for (const [item, owned] of this.#owned) {
      const entry = this.#keys.entry(owned.key);
      if (entry?.createRevision === owned.token && entry.lease === this.lease.id) continue;
      if (owned.isStopped) this.#owned.delete(item);
      else owned.lose(keyLost(owned.key));
    }
  }

  async #startAndStop(keep: ReadonlySet<string>): Promise<void> {
    const { clock } = this.runner.context;
    const message = `this item of ${this.runner.name} is no longer assigned to this replica`;
    const reassigned = new CoordinationError('COORDINATION_REASSIGNED', message);
    let sliceEnd = clock.now() + SLICE_MS;
    for (const { key, lease, createRevision } of this.#entries()) {
      if (lease !== this.lease.id || !key.startsWith(this.#itemPrefix)) continue;
      const item = key.slice(this.#itemPrefix.length);
      const known = this.#owned.get(item);
      const owned = known ?? new OwnedItem(item, key, createRevision);
      this.#owned.set(item, owned);
      if (!keep.has(item)) owned.abort(reassigned);
      if (known === undefined) this.#start(owned);
      if (clock.now() < sliceEnd) continue;
      await new Promise<void>((resolve) => clock.defer(resolve));
      sliceEnd = clock.now() + SLICE_MS;
    }
  }

  #start(owned: OwnedItem): void {
    const { working } = this.runner;
    const { item } = owned;
    const ended: Promise<void> = this.#work(owned, working.get(item)).then(() => {
      if (working.get(item) === ended) working.delete(item);
      owned.isStopped = true;
      this.wake();
    });
    working.set(item, ended);
  }

  /**
   * Runs the work of an item. The replica keeps the item even after the work has returned, so this
   * method does not resolve until the item's `stop` signal has fired.
   * @param earlier the work on the same item that began under an earlier lease, if that work is
   *   still running. The new work starts after this promise has resolved
   */
  async #work(owned: OwnedItem, earlier: Promise<void> | undefined): Promise<void> {
    const { runner, lease } = this;
    const { context, name, work, closed } = runner;
    const { item, key, token, stop, lost } = owned;
    if (earlier) await earlier;
    const assigned = createClaim(lease, owned, { key, token, item });
    // The assignment may have been closed, or the lease lost, while this replica was acquiring the
    // item or waiting for `earlier`.
    for (const end of [closed, lease.signal]) if (end.aborted) owned.abort(end.reason);
    const attempt = () =>
      supervise(context, { kind: 'assignment', name, token, item }, owned, () => work(assigned));
    await runner.repeatUntilDone(stop, attempt, (error) => {
      if (error !== lost.reason) runner.onFailure(error, item);
    });
    await new Promise<void>((resolve) => onAbort(stop, resolve));
  }
}

/**
 * Sends the writes in as many transactions as necessary. The writes must be independent of each
 * other and safe to repeat.
 * @returns the revision after the last write, or 0 if there are no writes
 */
async function writeAll(operation: Operation, writes: Operations): Promise<number> {
  let revision = 0;
  for (let first = 0; first < writes.length; first += WRITES_PER_TXN) {
    const success = writes.slice(first, first + WRITES_PER_TXN);
    revision = (await operation.urgentTxn({ success })).header.revision;
  }
  return revision;
}
