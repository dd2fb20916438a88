import { compare, opDelete, opPut, opTxn } from '../../client/messages.js';
import { Condition } from '../../lib/condition.js';
import { onAbort, onAnyAbort } from '../../lib/on-abort.js';
import { is, rule, type Rules } from '../../lib/options.js';
import { checkArgument, checkOptions } from '../arguments.js';
import { text } from '../codecs.js';
import { type Context, type Operation, run, untilClosed } from '../context.js';
import { badArgument, CoordinationError, leaseLost } from '../errors.js';
import { type Lease, revoke } from '../lease.js';
import type { Entry } from '../types.js';
import { isCreatedAt } from '../values.js';
import { isLabel, labelOf, type Operations } from './holder.js';
import { LiveMap } from './mirror.js';
import { requireUnreserved, reservedPrefix } from './own-keys.js';
import { decodeList, encodeList, type Item, type Replica, shareOf, toItems } from './shares.js';
import {
  callBack,
  type Claim,
  createClaim,
  participate,
  repeatUntilDone,
  runWhileLeased,
  supervise,
  writeAll,
} from './work.js';

/*
 * Each replica has one lease, with these keys below `<name>/@raftkv/assign/`:
 *
 *   replicas/<lease id>   the items that the replica lists
 *   items/<item>          the replica owns the item. The create revision is its token
 *
 * Invariant: a replica creates the key of an item only if it does not exist, works only while it
 * has the key, and deletes it only after the work has ended. shares.ts decides which items a
 * replica wants.
 */

/**
 * The number of items is limited because each round reads all of them, and because the end of a
 * lease deletes all of a replica's keys at once.
 */
const MAX_ITEMS = 20_000;
const MAX_ITEM_LENGTH = 1_000;
/** The delay before a round. It batches changes, because each round reads all items. */
const ROUND_PAUSE_MS = 20;
/** How long a round may start and stop work before it yields, so that the lease can be renewed. */
const SLICE_MS = 10;

/** The options of {@link Coordinator.assign}. */
export interface AssignOptions {
  /**
   * How long the items of a crashed replica stay unassigned, in milliseconds. The server enforces a
   * minimum. Default: 10,000.
   */
  readonly ttlMs?: number | undefined;
  /**
   * Receives the same errors as the coordinator's logger: an item's work threw, another program
   * wrote an item's key, or the cluster refused a request (`item` is then undefined). The work or
   * the request is retried after a backoff.
   */
  readonly onError?: ((error: Error, item: string | undefined) => void) | undefined;
}

const ASSIGN: Rules<AssignOptions> = { ttlMs: is.positive, onError: is.function };

const ITEMS = rule(
  'an array or another iterable of strings',
  (value) => typeof value === 'object' && Symbol.iterator in Object(value),
);
/** Rejects lone surrogates, because they would come back from the cluster as another character. */
const ITEM = rule(
  `a well-formed string of at most ${MAX_ITEM_LENGTH} characters`,
  (value) => typeof value === 'string' && value.length <= MAX_ITEM_LENGTH && !/\p{Cs}/u.test(value),
);

/**
 * An item that this replica owns. Its signal also fires with `COORDINATION_REASSIGNED`, when the
 * item must go to another replica or is no longer listed.
 */
export interface AssignedItem extends Claim {
  /** One of the items of `assign`. */
  readonly item: string;
}

/** What all sessions of an assignment share. */
interface Settings {
  /** The name including the namespace, for log messages. */
  readonly name: string;
  readonly prefix: string;
  readonly work: (assigned: AssignedItem) => unknown;
  readonly onFailure: (error: Error, item?: string) => void;
  /**
   * For each item with running work, a promise that resolves when the work ends. This includes work
   * that began under earlier leases.
   */
  readonly working: Map<string, Promise<void>>;
  /** Fires when the assignment or its coordinator is closed. */
  readonly closed: AbortSignal;
  items: readonly Item[];
}

/** This replica's participation in `assign`. It works on its share until it is closed. */
export class Assignment implements AsyncDisposable {
  readonly #settings: Settings;
  readonly #close: () => Promise<void>;
  #session: Session | null = null;

  /** @internal */
  constructor(
    context: Context,
    name: string,
    items: Iterable<string>,
    work: (assigned: AssignedItem) => unknown,
    options: AssignOptions = {},
  ) {
    checkArgument('the name of assign', name, is.string);
    checkArgument('the work of assign', work, is.function);
    checkOptions('assign', options, ASSIGN);
    requireUnreserved(context, name);
    context.signal.throwIfAborted();
    const assignment = context.prefix + name;
    const closer = new AbortController();
    this.#settings = {
      name: assignment,
      prefix: reservedPrefix(name, 'assign/'),
      work,
      onFailure(err, item) {
        const message =
          item === undefined ? 'an assignment cannot continue for now' : 'an item has failed';
        context.logger.warn({ assignment, item, err }, message);
        callBack(context, { assignment }, () => options.onError?.(err, item));
      },
      working: new Map(),
      closed: closer.signal,
      items: checkedItems(items),
    };
    this.#close = participate(context, {
      kind: 'assignment',
      name: assignment,
      ttlMs: options.ttlMs,
      closer,
      onFailure: this.#settings.onFailure,
      takePart: (lease) => {
        this.#session = new Session(untilClosed(context), this.#settings, lease);
        return this.#session.run();
      },
      untilEnded: () => Promise.all(this.#settings.working.values()),
    });
  }

  /** The items that this replica owns now, excluding items whose signal has fired. */
  get owned(): string[] {
    return this.#session?.owned ?? [];
  }

  /**
   * Replaces the items that this replica lists. An item has an owner as long as any replica lists
   * it.
   */
  update(items: Iterable<string>): void {
    this.#settings.items = checkedItems(items);
    this.#session?.wake();
  }

  /** Aborts all work on this replica, and releases each item when its work has ended. */
  close(): Promise<void> {
    return this.#close();
  }

  /** Calls {@link Assignment.close}. */
  [Symbol.asyncDispose](): Promise<void> {
    return this.close();
  }
}

function checkedItems(items: Iterable<string>): Item[] {
  checkArgument('the items of assign', items, ITEMS);
  const names = [...items];
  if (names.length > MAX_ITEMS) {
    throw badArgument(`assign has ${names.length} items, but at most ${MAX_ITEMS}: group them`);
  }
  for (const name of names) checkArgument('an item of assign', name, ITEM);
  return toItems(names);
}

/** Returns the key that records an item's owner. Its value is a label (see holder.ts). */
export function itemKey(name: string, item: string): string {
  return `${reservedPrefix(name, 'assign/')}items/${item}`;
}

/** An item whose key this replica has created. */
interface Owned {
  readonly token: number;
  readonly stop: AbortController;
  /** Aborted when the lease or the key is gone. `stop` fires too. */
  readonly lost: AbortController;
  /** `stop` has fired, and the work has ended or was abandoned. */
  isStopped: boolean;
}

/** The state of a replica for the lifetime of one lease. */
class Session {
  readonly #context: Context;
  readonly #settings: Settings;
  readonly #lease: Lease;
  readonly #replicaPrefix: string;
  readonly #itemPrefix: string;
  readonly #keys: LiveMap<string>;
  /**
   * An entry stays until `#keys` shows that its key is gone, so that a released item is not started
   * again.
   */
  readonly #owned = new Map<string, Owned>();
  readonly #lists = new WeakMap<Entry<string>, Replica>();
  readonly #checked = new WeakSet<Entry<string>>();
  readonly #changed = new Condition();
  #hasChanged = true;
  /** The items that this replica has published last. */
  #listed: readonly Item[];

  constructor(context: Context, settings: Settings, lease: Lease) {
    this.#context = context;
    this.#settings = settings;
    this.#lease = lease;
    this.#listed = settings.items;
    this.#replicaPrefix = `${settings.prefix}replicas/`;
    this.#itemPrefix = `${settings.prefix}items/`;
    this.#keys = new LiveMap(context, text, settings.prefix);
    this.#keys.onChange(() => this.wake());
  }

  get owned(): string[] {
    return this.#lease.signal.aborted ? [] : this.#activeItems();
  }

  /** The items whose signal has not fired. */
  #activeItems(): string[] {
    return [...this.#owned].filter(([, { stop }]) => !stop.signal.aborted).map(([item]) => item);
  }

  /**
   * Ends when the lease is lost or closed, and does not wait for the work of a lost lease. Rejects
   * if the cluster refuses the watch.
   */
  async run(): Promise<void> {
    const lease = this.#lease;
    const { closed, onFailure } = this.#settings;
    const watchEnded = this.#keys.signal;
    const removeListeners = [
      onAnyAbort([lease.signal, watchEnded], ({ reason }) => this.#loseAll(reason)),
      // Stop the work without waiting for a round, because a round needs the cluster.
      onAbort(closed, () => void this.#stopAndClose(closed.reason)),
    ];
    const balance = (operation: Operation) => this.#balance(operation);
    await runWhileLeased(this.#context, lease, [watchEnded], onFailure, balance);
    for (const removeListener of removeListeners) removeListener();
    const isRefused = !lease.signal.aborted;
    const closing = this.#stopAndClose(closed.reason);
    await this.#keys.close();
    if (closed.aborted) await closing;
    else if (isRefused) throw watchEnded.reason;
    else void this.#releaseAfterLoss();
  }

  wake(): void {
    this.#hasChanged = true;
    this.#changed.notifyAll();
  }

  #loseAll(reason: unknown): void {
    const count = this.#activeItems().length;
    const fields = { assignment: this.#settings.name, items: count, err: reason };
    if (count > 0) this.#context.logger.warn(fields, 'lost all items of this replica');
    for (const owned of this.#owned.values()) lose(owned, reason);
    this.wake();
  }

  /** Closes the lease when all work has ended. */
  async #stopAndClose(reason: unknown): Promise<void> {
    for (const { stop } of this.#owned.values()) stop.abort(reason);
    this.wake();
    for (const owned of this.#owned.values()) {
      while (!owned.isStopped) await this.#changed.wait();
    }
    await this.#lease.close();
  }

  /**
   * Releases the keys of a lost lease. The lease can still exist after an outage, because a new
   * leader extends all leases. This waits for the cluster, and releases each item as soon as its
   * own work has ended. Never rejects.
   */
  async #releaseAfterLoss(): Promise<void> {
    const context = this.#context;
    const { id, leaseId } = this.#lease;
    const release = (key: string) =>
      opTxn({ compare: [compare(key, 'lease', '=', leaseId)], success: [opDelete(key)] });
    const releaseAll = async (operation: Operation): Promise<void> => {
      await writeAll(context, operation, [release(this.#replicaPrefix + id)]);
      let held = [...this.#owned];
      while (held.some(([, { isStopped }]) => !isStopped)) {
        const stopped = held.filter(([, { isStopped }]) => isStopped);
        held = held.filter(([, { isStopped }]) => !isStopped);
        const releases = stopped.map(([item]) => release(this.#itemPrefix + item));
        if (releases.length === 0) await this.#changed.wait();
        else await writeAll(context, operation, releases);
      }
      operation.signal.throwIfAborted();
      await revoke(context, leaseId);
    };
    const call = { signal: this.#settings.closed, timeoutMs: Infinity };
    // If this fails, the keys are deleted when the lease expires.
    await run(context, call, releaseAll).catch(() => undefined);
  }

  /** Reconciles the keys with this replica's share after each change. Ends only by throwing. */
  async #balance(operation: Operation): Promise<void> {
    const { clock } = this.#context;
    const { signal } = operation;
    let revision = 0;
    this.wake();
    for (;;) {
      // Wait until the mirror shows the writes of the previous round.
      await this.#keys.waitFor(revision, { signal, timeoutMs: Infinity });
      while (!this.#hasChanged && !signal.aborted) await this.#changed.wait();
      await clock.sleep(ROUND_PAUSE_MS, signal);
      this.#lease.throwIfLost();
      signal.throwIfAborted();
      this.#hasChanged = false;
      revision = (await writeAll(this.#context, operation, await this.#round())) ?? revision;
    }
  }

  /** Starts and stops work, and returns the writes to send. Each is harmless if it arrives late. */
  async #round(): Promise<Operations> {
    const { id, leaseId: lease } = this.#lease;
    // Shares are computed from the published lists, so that all replicas get the same result.
    const published = this.#keys.get(this.#replicaPrefix + id);
    const writes = published === encodeList(this.#listed) ? await this.#moveItems() : [];
    // A replica that leaves lists nothing, so the others take each item as soon as it is free.
    this.#listed = this.#settings.closed.aborted ? [] : this.#settings.items;
    const list = encodeList(this.#listed);
    if (published === list) return writes;
    return [opPut(this.#replicaPrefix + id, list, { lease }), ...writes];
  }

  async #moveItems(): Promise<Operations> {
    const { id, leaseId: lease } = this.#lease;
    const ownerOf = (item: string) => this.#keys.entry(this.#itemPrefix + item)?.lease;
    const { keep, take } = shareOf(id, this.#listed, this.#replicas(), ownerOf);
    this.#reportForeignKeys();
    this.#forgetDeleted();
    await this.#startAndStop(new Set(keep));

    const ifCreatedAt = (item: string, token: number, write: (key: string) => Operations[0]) => {
      const key = this.#itemPrefix + item;
      return opTxn({ compare: [isCreatedAt(key, token)], success: [write(key)] });
    };
    const label = labelOf(this.#context);
    const releases = [...this.#owned]
      .filter(([, { isStopped }]) => isStopped)
      .map(([item, { token }]) => ifCreatedAt(item, token, (key) => opDelete(key)));
    const claims = take
      .filter((item) => !this.#owned.has(item))
      .map((item) => ifCreatedAt(item, 0, (key) => opPut(key, label, { lease })));
    return [...releases, ...claims];
  }

  #entries(prefix: string): Entry<string>[] {
    return [...this.#keys.keys()].flatMap((key) =>
      key.startsWith(prefix) ? (this.#keys.entry(key) ?? []) : [],
    );
  }

  #replicas(): Replica[] {
    const entries = this.#entries(this.#replicaPrefix).filter(
      ({ key, lease }) => lease !== undefined && key === this.#replicaPrefix + lease,
    );
    return entries.map((entry) => {
      const { lease = '', value } = entry;
      const replica = this.#lists.get(entry) ?? { lease, checksums: decodeList(value) };
      this.#lists.set(entry, replica);
      return replica;
    });
  }

  /** Reports item keys that another program wrote. They may hold data, so they are not replaced. */
  #reportForeignKeys(): void {
    for (const entry of this.#entries(this.#itemPrefix)) {
      const { key, lease, value } = entry;
      if (this.#checked.has(entry)) continue;
      this.#checked.add(entry);
      if (lease !== undefined && isLabel(value)) continue;
      const message = `key ${key} was not written by assign, and blocks its item: delete it`;
      const error = new CoordinationError('COORDINATION_BAD_VALUE', message);
      this.#settings.onFailure(error, key.slice(this.#itemPrefix.length));
    }
  }

  /** Stops the work for items whose key was deleted, and forgets them once it has stopped. */
  #forgetDeleted(): void {
    for (const [item, owned] of this.#owned) {
      const key = this.#itemPrefix + item;
      if (this.#keys.entry(key)?.createRevision === owned.token) continue;
      if (owned.isStopped) this.#owned.delete(item);
      else lose(owned, leaseLost(`key ${key} was deleted`));
    }
  }

  async #startAndStop(keep: ReadonlySet<string>): Promise<void> {
    const { clock } = this.#context;
    const message = `this item of ${this.#settings.name} is no longer for this replica`;
    const reassigned = new CoordinationError('COORDINATION_REASSIGNED', message);
    let sliceEnd = clock.now() + SLICE_MS;
    for (const { key, lease, createRevision: token } of this.#entries(this.#itemPrefix)) {
      if (lease !== this.#lease.id) continue;
      const item = key.slice(this.#itemPrefix.length);
      const known = this.#owned.get(item);
      const owned = known ?? {
        token,
        stop: new AbortController(),
        lost: new AbortController(),
        isStopped: false,
      };
      this.#owned.set(item, owned);
      if (!keep.has(item)) owned.stop.abort(reassigned);
      if (known === undefined) this.#start(item, owned);
      if (clock.now() < sliceEnd) continue;
      await new Promise<void>((resolve) => clock.defer(resolve));
      sliceEnd = clock.now() + SLICE_MS;
    }
  }

  #start(item: string, owned: Owned): void {
    const { working } = this.#settings;
    const ended: Promise<void> = this.#work(item, owned, working.get(item)).then(() => {
      if (working.get(item) === ended) working.delete(item);
      owned.isStopped = true;
      this.wake();
    });
    working.set(item, ended);
  }

  /**
   * Runs the work of an item. It resolves only after the stop signal has fired, so work that
   * returns keeps its item.
   * @param earlier the work that this process has begun for the item with an earlier lease
   */
  async #work(item: string, owned: Owned, earlier: Promise<void> | undefined): Promise<void> {
    const { name, work, onFailure, closed } = this.#settings;
    if (earlier) await earlier;
    const signals = { stop: owned.stop.signal, lost: owned.lost.signal };
    const claim = createClaim(this.#itemPrefix + item, owned.token, this.#lease, signals);
    const assigned = Object.assign(claim, { item });
    // The assignment may have been closed, or the lease lost, since the round began.
    for (const end of [closed, this.#lease.signal]) if (end.aborted) owned.stop.abort(end.reason);
    const attempt = () =>
      supervise(this.#context, { assignment: name, item }, signals, () => work(assigned));
    const onError = (error: Error): void => {
      if (error !== signals.lost.reason) onFailure(error, item);
    };
    await repeatUntilDone(this.#context, signals.stop, onError, attempt);
    await new Promise<void>((resolve) => onAbort(signals.stop, resolve));
  }
}

function lose({ stop, lost }: Owned, reason: unknown): void {
  stop.abort(reason);
  lost.abort(reason);
}
