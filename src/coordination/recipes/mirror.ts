import { hasReason } from '../../client/errors.js';
import type { KeyValue, Watcher, WatchResponse } from '../../client/types.js';
import { backoffMs } from '../../lib/backoff.js';
import { Condition } from '../../lib/condition.js';
import { asError } from '../../lib/errors.js';
import { is, rule, type Rules } from '../../lib/options.js';
import { CALL, checkCall } from '../arguments.js';
import { type Context, type Operation, run, runUntil } from '../context.js';
import { closed, CoordinationError, hasCode, timedOut } from '../errors.js';
import { REFUSAL_BACKOFF, retry } from '../retry.js';
import type { Call, Entry, Key } from '../types.js';
import { type Decoder, type KeySelector, keyText, prefixRange, toEntryOrError } from '../values.js';
import { type ChangeEvent, changes, type DeleteEvent, type PutEvent, toPut } from './watch.js';
import { callBack } from './work.js';

/** The intervals between the progress requests of `waitFor`. */
const PROGRESS_BACKOFF = { firstMs: 1, maxMs: 100 };
/** If the map makes no progress after this many requests, it is compared with the cluster. */
const REQUESTS_PER_COMPARISON = 7;
const DEFAULT_STALE_AFTER_MS = 10_000;
/** How many times a mirror checks its freshness within `staleAfterMs`. */
const CHECKS_PER_PERIOD = 4;

/**
 * The options of {@link Coordinator.mirror}. `signal` and `timeoutMs` apply only to the initial
 * load.
 */
export interface MirrorOptions extends Call {
  /**
   * Called for each value that the codec rejects (`COORDINATION_BAD_VALUE`). The map keeps the last
   * valid value of that key, if it has seen one. Default: logs a warning.
   */
  readonly onUnreadable?: ((error: CoordinationError, key: string) => void) | undefined;
  /**
   * The map counts as stale when it may be missing a write that is more than this many milliseconds
   * old. To check whether it is up to date, the map sends four small read requests per
   * `staleAfterMs`. `Infinity` turns the checks off. Default: 10,000.
   */
  readonly staleAfterMs?: number | undefined;
  /**
   * Called when {@link LiveMap.isStale} changes while the map is open. Default: logs a warning when
   * the map becomes stale.
   */
  readonly onStale?: ((isStale: boolean) => void) | undefined;
}

const MIRROR: Rules<MirrorOptions> = {
  onUnreadable: is.function,
  staleAfterMs: rule('a number above 0', (value) => typeof value === 'number' && value > 0),
  onStale: is.function,
  ...CALL,
};

/** Opens a mirror and waits for its first snapshot. */
export async function mirror<T>(
  context: Context,
  codec: Decoder<T>,
  prefix: Key,
  options: MirrorOptions = {},
): Promise<LiveMap<T>> {
  checkCall('mirror', { prefix }, options, MIRROR);
  const { signal, timeoutMs } = options;
  const map = new LiveMap(context, codec, prefix, options);
  try {
    await map.waitFor(0, { signal, timeoutMs });
    return map;
  } catch (thrown) {
    await map.close();
    throw thrown;
  }
}

/**
 * The content of a mirror: the last valid entry of each key, and an error for each key whose
 * current value the codec rejects.
 */
class Content<T> {
  readonly entries = new Map<string, Entry<T>>();
  readonly unreadable = new Map<string, CoordinationError>();

  /** Stores a key. Returns its entry, or the error if the codec rejects its value. */
  put(kv: KeyValue, codec: Decoder<T>): Entry<T> | CoordinationError {
    const key = keyText(kv.key);
    const entry = toEntryOrError(kv, codec);
    if (entry instanceof CoordinationError) {
      this.unreadable.set(key, entry);
    } else {
      this.entries.set(key, entry);
      this.unreadable.delete(key);
    }
    return entry;
  }

  /** The number of keys, readable or not. */
  get keyCount(): number {
    const neverValid = [...this.unreadable.keys()].filter((key) => !this.entries.has(key));
    return this.entries.size + neverValid.length;
  }
}

/** A continuously updated copy of all keys that have a given prefix. */
export class LiveMap<T> implements ReadonlyMap<string, T>, AsyncDisposable {
  readonly #context: Context;
  readonly #codec: Decoder<T>;
  readonly #range: KeySelector;
  readonly #onUnreadable: (error: CoordinationError, key: string) => void;
  readonly #callBack: (listener: () => unknown) => void;
  readonly #staleAfterMs: number;
  readonly #over = new AbortController();
  readonly #changed = new Condition();
  readonly #listeners = new Set<(event: ChangeEvent<T>) => void>();
  readonly #following: Promise<void>;
  #content = new Content<T>();
  /** The snapshot that is being loaded. Once it is complete, it replaces `#content`. */
  #incoming: Content<T> | null = new Content();
  /** Whether `#incoming` may come from another store, with other values at the same revisions. */
  #mayBeReplaced = false;
  #revision = 0;
  #isComparing = false;
  /** The revision to which `#compare` has last advanced the map. */
  #comparedRevision = 0;
  #watcher: Watcher | null = null;
  /** The map has every write that was acknowledged before this time. */
  #confirmedAt: number;

  /** @internal */
  constructor(context: Context, codec: Decoder<T>, prefix: Key, options: MirrorOptions) {
    const { logger } = context;
    const subject = { mirror: context.prefix + keyText(prefix) };
    const {
      staleAfterMs = DEFAULT_STALE_AFTER_MS,
      onStale = (isStale) =>
        isStale && logger.warn({ ...subject, staleAfterMs }, 'a mirror is stale'),
      onUnreadable = (err, key) =>
        logger.warn({ ...subject, key, err }, 'a mirror skipped a value that it cannot decode'),
    } = options;
    this.#context = context;
    this.#codec = codec;
    this.#range = prefixRange(prefix);
    this.#callBack = (listener) => callBack(context, subject, listener);
    this.#onUnreadable = (error, key) => this.#callBack(() => onUnreadable(error, key));
    this.#staleAfterMs = staleAfterMs;
    this.#confirmedAt = context.clock.now();
    // A password can be wrong for a while when it is changed.
    const onFailure = (thrown: unknown): void => {
      if (this.#revision === 0 || !hasReason(thrown, 'AUTH_FAILED')) throw thrown;
      context.reportRetry(asError(thrown));
      this.#incoming = new Content();
      this.#mayBeReplaced = true;
    };
    this.#following = runUntil(context, [this.signal], (operation) =>
      retry(operation, REFUSAL_BACKOFF, () => this.#follow(operation), onFailure),
    ).catch((err: unknown) => {
      // Before the first snapshot, the call of `mirror` receives the error.
      const isUnexpected = this.#revision > 0 && !hasCode(err, 'COORDINATION_CLOSED');
      if (isUnexpected) logger.error({ ...subject, err }, 'a mirror has ended');
      this.#over.abort(err);
    });
    if (staleAfterMs < Infinity) void this.#checkRepeatedly(onStale);
  }

  /**
   * True if the map may lack a write that was acknowledged more than `staleAfterMs` ago. This
   * happens if the client is cut off from the majority or the watch lags behind. A stale map keeps
   * its content, and catches up by itself. `isStale` is also true after {@link LiveMap.signal} has
   * fired.
   */
  get isStale(): boolean {
    return this.signal.aborted || this.#freshMs <= 0;
  }

  /** The time until the map is stale. */
  get #freshMs(): number {
    return this.#confirmedAt + this.#staleAfterMs - this.#context.clock.now();
  }

  /** The cluster revision that the map's content reflects. */
  get revision(): number {
    return this.#revision;
  }

  /**
   * Fires when updates end: the map was closed, or the cluster rejected the watch. The map keeps
   * its last state.
   */
  get signal(): AbortSignal {
    return this.#over.signal;
  }

  /**
   * The keys whose current values the codec rejects. The map has the last valid value of such a
   * key, or lacks the key if it has seen no valid value.
   */
  get unreadable(): ReadonlyMap<string, CoordinationError> {
    return this.#content.unreadable;
  }

  /** The number of keys. */
  get size(): number {
    return this.#content.entries.size;
  }

  /**
   * Returns the value of a key. `key` must include the prefix that was passed to `mirror`, but not
   * the prefix of the namespace.
   */
  get(key: string): T | undefined {
    return this.#content.entries.get(key)?.value;
  }

  /** Returns the entry of a key, which includes its value and its revisions. */
  entry(key: string): Entry<T> | undefined {
    return this.#content.entries.get(key);
  }

  /** Whether the map contains the key. */
  has(key: string): boolean {
    return this.#content.entries.has(key);
  }

  /** The keys, in no particular order. */
  keys(): MapIterator<string> {
    return this.#content.entries.keys();
  }

  /** The values, in the same order as `keys()`. */
  *values(): MapIterator<T> {
    for (const [, value] of this) yield value;
  }

  /** Pairs of key and value. */
  *entries(): MapIterator<[string, T]> {
    for (const [key, { value }] of this.#content.entries) yield [key, value];
  }

  /** The same as {@link LiveMap.entries}. */
  [Symbol.iterator](): MapIterator<[string, T]> {
    return this.entries();
  }

  /** Calls `visit` for each key. */
  forEach(visit: (value: T, key: string, map: ReadonlyMap<string, T>) => void): void {
    for (const [key, value] of this) visit(value, key, this);
  }

  /**
   * Calls `listener` after every change. Returns a function that removes the listener. Errors that
   * the listener throws go to the coordinator's logger.
   */
  onChange(listener: (event: PutEvent<T> | DeleteEvent<T>) => void): () => void {
    const own = (event: ChangeEvent<T>) => listener(event);
    this.#listeners.add(own);
    return () => this.#listeners.delete(own);
  }

  /**
   * Resolves when the map has reached `revision`. Rejects with COORDINATION_TIMEOUT if that takes
   * too long.
   */
  async waitFor(revision: number, call: Call = {}): Promise<void> {
    checkCall('waitFor', { revision }, call);
    const { timeoutMs = this.#context.defaultTimeoutMs() } = call;
    const { clock } = this.#context;
    const isLoaded = () => this.#incoming === null;
    const isReached = () => isLoaded() && this.#revision >= revision;
    const wait = async (operation: Operation): Promise<void> => {
      for (let requests = 0; !isReached(); requests++) {
        if (operation.leftMs <= 0) {
          const goal = revision === 0 ? 'loaded its keys' : `reached revision ${revision}`;
          throw timedOut(`the mirror has not ${goal} within ${timeoutMs} ms`);
        }
        // Polling cannot speed up a load, and would slow down many loads that run at once.
        if (!isLoaded()) {
          await this.#changed.waitUntil(isLoaded, clock, operation.leftMs, operation.signal);
          operation.signal.throwIfAborted();
          continue;
        }
        // If none of the watched keys changes, the map can learn the new revision only from a
        // progress notification.
        this.#watcher?.requestProgress();
        const waitMs = Math.min(backoffMs(PROGRESS_BACKOFF, requests), operation.leftMs);
        const before = this.#revision;
        await this.#changed.waitUntil(isReached, clock, waitMs, operation.signal);
        operation.signal.throwIfAborted();
        const isDue = (requests + 1) % REQUESTS_PER_COMPARISON === 0;
        if (isDue && this.#revision === before) void this.#compare();
      }
    };
    return run(this.#context, call, wait, this.signal);
  }

  /** Ends the updates. The map keeps its last state. */
  async close(): Promise<void> {
    this.#over.abort(closed('the mirror'));
    await this.#following;
  }

  /** Calls {@link LiveMap.close}. */
  [Symbol.asyncDispose](): Promise<void> {
    return this.close();
  }

  async #follow(operation: Operation): Promise<void> {
    const steps = changes(operation, this.#range, {
      from: 'snapshot',
      onWatcher: (watcher) => (this.#watcher = watcher),
    });
    for await (const step of steps) {
      if (step.type === 'page') {
        for (const kv of step.kvs) this.#incoming?.put(kv, this.#codec);
      } else if (step.type === 'changes') {
        this.#apply(step.response);
      } else if (step.type === 'synced') {
        this.#replace(step.revision);
      } else {
        this.#incoming = new Content();
        this.#mayBeReplaced = step.revision === 0;
      }
      this.#changed.notifyAll();
    }
  }

  /**
   * Advances the revision if the cluster has the same keys as the map. This is needed because a
   * server can ignore progress requests (see `Watcher.requestProgress`).
   */
  async #compare(): Promise<void> {
    if (this.#isComparing || this.#incoming !== null) return;
    const { key, rangeEnd } = this.#range;
    const before = this.#revision;
    const newer = { rangeEnd, minModRevision: before + 1, keysOnly: true, limit: 1 };
    const { client } = this.#context;
    this.#isComparing = true;
    // If the read fails, the revision does not advance, which `waitFor` reports.
    const read = await client.get(key, newer, { signal: this.signal }).catch(() => undefined);
    this.#isComparing = false;
    if (read === undefined || this.#revision !== before) return;
    // `count` includes the keys that `minModRevision` has filtered out.
    if (read.kvs.length > 0 || read.count !== this.#content.keyCount) return;
    this.#comparedRevision = read.header.revision;
    this.#revision = Math.max(before, this.#comparedRevision);
    this.#changed.notifyAll();
  }

  /**
   * Checks periodically whether the map is up to date. The watch alone is not enough, because it is
   * silent both when nothing changes and when the connection is lost.
   */
  async #checkRepeatedly(onStale: (isStale: boolean) => void): Promise<void> {
    const { clock } = this.#context;
    const { signal } = this;
    const intervalMs = this.#staleAfterMs / CHECKS_PER_PERIOD;
    let wasStale = false;
    const report = (): void => {
      if (signal.aborted || wasStale === this.isStale) return;
      wasStale = !wasStale;
      this.#callBack(() => onStale(wasStale));
    };
    // Learns the latest revision with a linearizable read, and waits until the map has it.
    const catchUp = async (operation: Operation): Promise<void> => {
      const [reached, watcher] = [this.#revision, this.#watcher];
      const { revision } = await operation.get(this.#range.key, { countOnly: true });
      if (revision < reached) {
        // A proxy can hide from the watch that the store was replaced.
        watcher?.close();
        throw new Error(`the store is back at revision ${revision}`);
      }
      await this.waitFor(revision, { timeoutMs: operation.leftMs });
    };
    while (!signal.aborted) {
      await clock.sleep(wasStale ? intervalMs : Math.min(intervalMs, this.#freshMs), signal);
      report();
      const sentAt = clock.now();
      const call = { timeoutMs: wasStale ? this.#staleAfterMs : this.#freshMs };
      await run(this.#context, call, catchUp, signal).then(
        () => (this.#confirmedAt = sentAt),
        // Ignore the error. If the checks keep failing, `#confirmedAt` does not advance, and the
        // map eventually becomes stale.
        () => undefined,
      );
      report();
    }
  }

  /**
   * Replaces the content with a complete snapshot. Keys that the snapshot lacks are reported as
   * deleted at the snapshot's revision.
   */
  #replace(revision: number): void {
    const before = this.#content;
    const after = this.#incoming ?? before;
    const events: ChangeEvent<T>[] = [];
    for (const [key, previous] of before.entries) {
      if (after.unreadable.has(key)) after.entries.set(key, previous);
      else if (!after.entries.has(key)) events.push({ type: 'delete', key, revision, previous });
    }
    for (const [key, entry] of after.entries) {
      if (after.unreadable.has(key)) continue;
      if (this.#mayBeReplaced || before.entries.get(key)?.revision !== entry.revision) {
        events.push(toPut(entry));
      }
    }
    this.#content = after;
    this.#incoming = null;
    this.#revision = revision;
    this.#comparedRevision = 0;
    for (const [key, error] of after.unreadable) this.#onUnreadable(error, key);
    this.#notify(events);
  }

  /**
   * Applies all events of a watch response and only then calls the listeners, so that a listener
   * never sees a partly applied revision.
   */
  #apply({ header, events: raw }: WatchResponse): void {
    const { entries, unreadable } = this.#content;
    const events: ChangeEvent<T>[] = [];
    for (const { type, kv } of raw) {
      // `#compare` can overtake the events of a key that was created and deleted again.
      if (kv.modRevision <= this.#comparedRevision) continue;
      const key = keyText(kv.key);
      if (type === 'delete') {
        entries.delete(key);
        unreadable.delete(key);
        events.push({ type, key, revision: kv.modRevision });
        continue;
      }
      const stored = this.#content.put(kv, this.#codec);
      if (stored instanceof CoordinationError) {
        this.#onUnreadable(stored, key);
      } else {
        events.push(toPut(stored));
      }
    }
    // While a watch is catching up, the revision in the header is ahead of the events delivered so
    // far. So prefer the revision of the last event.
    this.#revision = Math.max(this.#revision, raw.at(-1)?.kv.modRevision ?? header.revision);
    this.#notify(events);
  }

  #notify(events: readonly ChangeEvent<T>[]): void {
    for (const event of events) {
      for (const listener of [...this.#listeners]) this.#callBack(() => listener(event));
    }
  }
}
