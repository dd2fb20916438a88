import type { KeyValue, KeyValueEvent, Watcher } from '../../client/types.js';
import { Condition } from '../../lib/condition.js';
import { is, rule, type Rules } from '../../lib/options.js';
import { CALL, checkArgument, checkOptions } from '../arguments.js';
import type { Decoder } from '../codecs.js';
import { type Context, Operation, run } from '../context.js';
import { CoordinationError, timedOut } from '../errors.js';
import type { Call, Entry, Key } from '../types.js';
import { keyText, prefixRange, toEntry } from '../values.js';
import {
  type ChangeEvent,
  changes,
  type DeleteEvent,
  type PutEvent,
  type Step,
  toEvent,
  toPut,
} from './watch.js';
import { callBack } from './work.js';

/** The interval between the progress requests of `waitFor`. It doubles up to the maximum below. */
const FIRST_PROGRESS_INTERVAL_MS = 1;
const MAX_PROGRESS_INTERVAL_MS = 100;
const DEFAULT_STALE_AFTER_MS = 10_000;
/** How many times a mirror checks its freshness within `staleAfterMs`. */
const CHECKS_PER_PERIOD = 4;

/** The options of {@link Coordinator.mirror}. `signal` and `timeoutMs` concern only its start. */
export interface MirrorOptions extends Call {
  /**
   * Called for each value that the codec rejects (`COORDINATION_BAD_VALUE`). The map does not
   * contain its key. Default: logs a warning.
   */
  readonly onUnreadable?: ((error: CoordinationError, key: string) => void) | undefined;
  /**
   * The map is stale when it may be missing a write that is older than this, in milliseconds. The
   * map checks this with four small reads per period. `Infinity` turns the checks off. Default:
   * 10,000.
   */
  readonly staleAfterMs?: number | undefined;
  /**
   * Called when {@link LiveMap.isStale} changes while the map is open. Default: logs a warning
   * when it becomes true.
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
  checkArgument('the prefix of mirror', prefix, is.bytes);
  checkOptions('mirror', options, MIRROR);
  const { signal, timeoutMs, staleAfterMs = DEFAULT_STALE_AFTER_MS } = options;
  const map = new LiveMap(context, codec, prefix, { ...options, staleAfterMs });
  try {
    await map.waitFor(0, { signal, timeoutMs });
    return map;
  } catch (thrown) {
    await map.close();
    throw thrown;
  }
}

/** The entries that the codec accepts, and the errors for the keys that it rejects. */
interface Content<T> {
  readonly entries: Map<string, Entry<T>>;
  readonly unreadable: Map<string, CoordinationError>;
}

function emptyContent<T>(): Content<T> {
  return { entries: new Map(), unreadable: new Map() };
}

/** A copy of all keys with a prefix, which is updated continuously. */
export class LiveMap<T> implements ReadonlyMap<string, T>, AsyncDisposable {
  readonly #context: Context;
  readonly #codec: Decoder<T>;
  readonly #onUnreadable: NonNullable<MirrorOptions['onUnreadable']>;
  readonly #callBack: (listener: () => unknown) => void;
  readonly #staleAfterMs: number;
  readonly #closed = new AbortController();
  readonly #over = new AbortController();
  readonly #changed = new Condition();
  readonly #listeners = new Set<(event: ChangeEvent<T>) => void>();
  readonly #following: Promise<void>;
  #content = emptyContent<T>();
  /** An incomplete snapshot. Replaces `#content` when it is complete. */
  #incoming: Content<T> | null = emptyContent();
  #revision = 0;
  #watcher: Watcher | null = null;
  /** The map has every write that was acknowledged before this time. */
  #confirmedAt: number;

  /**
   * @param options without `staleAfterMs`, the map makes no checks
   * @internal
   */
  constructor(context: Context, codec: Decoder<T>, prefix: Key, options: MirrorOptions = {}) {
    const { logger } = context;
    const subject = { mirror: context.prefix + keyText(prefix) };
    const {
      staleAfterMs = Infinity,
      onStale = (isStale) =>
        isStale && logger.warn({ ...subject, staleAfterMs }, 'a mirror is stale'),
      onUnreadable = (err, key) =>
        logger.warn({ ...subject, key, err }, 'a mirror leaves out an unreadable value'),
    } = options;
    this.#context = context;
    this.#codec = codec;
    this.#onUnreadable = onUnreadable;
    this.#callBack = (listener) => callBack(context, subject, listener);
    this.#staleAfterMs = staleAfterMs;
    this.#confirmedAt = context.clock.now();
    this.#following = this.#follow(prefix);
    if (staleAfterMs < Infinity) void this.#checkRepeatedly(prefixRange(prefix).key, onStale);
  }

  /**
   * True if the map may lack a write that was acknowledged more than `staleAfterMs` ago, because it
   * is cut off from the majority or lags behind. It keeps its content, and catches up by itself.
   * Also true after {@link LiveMap.signal} has fired.
   */
  get isStale(): boolean {
    return this.#over.signal.aborted || this.#freshMs <= 0;
  }

  /** The time until the map is stale. */
  get #freshMs(): number {
    return this.#confirmedAt + this.#staleAfterMs - this.#context.clock.now();
  }

  /** The revision of the map. */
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

  /** The keys that the map does not contain, because the codec rejects their values. */
  get unreadable(): ReadonlyMap<string, CoordinationError> {
    return this.#content.unreadable;
  }

  /** The number of keys. */
  get size(): number {
    return this.#content.entries.size;
  }

  /** The value of a key. Keys include the prefix of `mirror`, but not that of the namespace. */
  get(key: string): T | undefined {
    return this.#content.entries.get(key)?.value;
  }

  /** The value of a key with its revisions. */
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

  /** The values, in the order of the keys. */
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
   * Calls `listener` after every change. Returns a function that removes it. Its errors go to the
   * coordinator's logger.
   */
  onChange(listener: (event: PutEvent<T> | DeleteEvent<T>) => void): () => void {
    const own = (event: ChangeEvent<T>) => listener(event);
    this.#listeners.add(own);
    return () => this.#listeners.delete(own);
  }

  /** Resolves when the map has reached `revision`. Rejects with COORDINATION_TIMEOUT. */
  async waitFor(revision: number, call: Call = {}): Promise<void> {
    checkArgument('the revision of waitFor', revision, is.integerFrom(0));
    checkOptions('waitFor', call, CALL);
    const { timeoutMs = this.#context.defaultTimeoutMs } = call;
    const { clock } = this.#context;
    const wait = async (operation: Operation): Promise<void> => {
      let intervalMs = FIRST_PROGRESS_INTERVAL_MS;
      let nextRequestAt = clock.now();
      while (this.#incoming !== null || this.#revision < revision) {
        if (operation.leftMs <= 0) {
          throw timedOut(`the mirror has not reached revision ${revision} within ${timeoutMs} ms`);
        }
        // If no key changes, only a progress notification reports the new revision. The
        // notification also wakes this loop, so a request in every iteration would keep the client
        // and the member busy.
        if (clock.now() >= nextRequestAt) {
          this.#watcher?.requestProgress();
          nextRequestAt = clock.now() + intervalMs;
          intervalMs = Math.min(2 * intervalMs, MAX_PROGRESS_INTERVAL_MS);
        }
        const woken = new AbortController();
        const pauseMs = Math.min(nextRequestAt - clock.now(), operation.leftMs);
        const pause = clock.sleep(Math.max(pauseMs, 0), woken.signal);
        await Promise.race([this.#changed.wait(), pause]);
        woken.abort(null);
        operation.signal.throwIfAborted();
      }
    };
    return run(this.#context, call, wait, this.#over.signal);
  }

  /** Ends the updates. The map keeps its last state. */
  async close(): Promise<void> {
    this.#closed.abort(new CoordinationError('COORDINATION_CLOSED', 'the mirror was closed'));
    await this.#following;
  }

  /** Calls {@link LiveMap.close}. */
  [Symbol.asyncDispose](): Promise<void> {
    return this.close();
  }

  async #follow(prefix: Key): Promise<void> {
    const operation = new Operation(this.#context, { timeoutMs: Infinity }, this.#closed.signal);
    const options = {
      from: 'snapshot',
      onWatcher: (watcher: Watcher) => (this.#watcher = watcher),
    } as const;
    try {
      for await (const step of changes(this.#context, operation, prefixRange(prefix), options)) {
        this.#applyStep(step);
        this.#changed.notifyAll();
      }
    } catch (thrown) {
      this.#over.abort(operation.errorFor(thrown));
    } finally {
      operation.end();
      this.#changed.notifyAll();
    }
  }

  /** Checks freshness periodically, because a silent watch looks the same as a lost connection. */
  async #checkRepeatedly(key: Key, onStale: (isStale: boolean) => void): Promise<void> {
    const { clock } = this.#context;
    const { signal } = this.#over;
    const intervalMs = this.#staleAfterMs / CHECKS_PER_PERIOD;
    let wasStale = false;
    const report = (): void => {
      if (signal.aborted || wasStale === this.isStale) return;
      wasStale = !wasStale;
      this.#callBack(() => onStale(wasStale));
    };
    while (!signal.aborted) {
      await clock.sleep(wasStale ? intervalMs : Math.min(intervalMs, this.#freshMs), signal);
      report();
      await this.#check(key, wasStale ? this.#staleAfterMs : this.#freshMs);
      report();
    }
  }

  /** Learns the latest revision with a linearizable read, and waits until the map has it. */
  async #check(key: Key, timeoutMs: number): Promise<void> {
    const { client, clock } = this.#context;
    const sentAt = clock.now();
    const catchUp = async (operation: Operation): Promise<void> => {
      const { header } = await client.get(key, { countOnly: true }, operation.request);
      await this.waitFor(header.revision, { timeoutMs: operation.leftMs });
    };
    try {
      await run(this.#context, { timeoutMs }, catchUp, this.#over.signal);
      this.#confirmedAt = sentAt;
    } catch {
      // Whatever the reason, the map is not confirmed, and `isStale` reports that.
    }
  }

  #applyStep(step: Step): void {
    if (step.type === 'page') {
      for (const kv of step.kvs) this.#addEntry(this.#incoming ?? this.#content, kv);
    } else if (step.type === 'changes') {
      this.#apply(step.events, step.revision);
    } else if (step.type === 'synced') {
      this.#replace(step.revision);
    } else {
      this.#incoming = emptyContent();
    }
  }

  #addEntry({ entries, unreadable }: Content<T>, kv: KeyValue): void {
    const read = catchBadValue(() => toEntry(kv, this.#codec));
    if (read instanceof CoordinationError) unreadable.set(kv.key.toString('utf8'), read);
    else entries.set(read.key, read);
  }

  /**
   * Replaces the content with a complete snapshot. Missing keys are reported as deleted at its
   * revision.
   */
  #replace(revision: number): void {
    const before = this.#content;
    const after = this.#incoming ?? before;
    const events: ChangeEvent<T>[] = [];
    for (const [key, previous] of before.entries) {
      if (!after.entries.has(key)) events.push({ type: 'delete', key, revision, previous });
    }
    for (const [key, entry] of after.entries) {
      if (before.entries.get(key)?.revision !== entry.revision) events.push(toPut(entry));
    }
    this.#content = after;
    this.#incoming = null;
    this.#revision = revision;
    for (const [key, error] of after.unreadable) {
      this.#callBack(() => this.#onUnreadable(error, key));
    }
    this.#notify(events);
  }

  /** Applies complete revisions before it calls the listeners. */
  #apply(raw: readonly KeyValueEvent[], revision: number): void {
    const events: ChangeEvent<T>[] = [];
    for (const one of raw) {
      const read = catchBadValue(() => toEvent(one, this.#codec));
      const event = read instanceof CoordinationError ? this.#removeUnreadable(one.kv, read) : read;
      if (event?.type === 'put') this.#content.entries.set(event.key, event.entry);
      else if (event?.type === 'delete') this.#content.entries.delete(event.key);
      if (!(read instanceof CoordinationError)) this.#content.unreadable.delete(read.key);
      if (event !== null) events.push(event);
    }
    // The header revision of an unsynced watch is ahead of its events, so prefer the last event's.
    this.#revision = Math.max(this.#revision, raw.at(-1)?.kv.modRevision ?? revision);
    this.#notify(events);
  }

  /** Removes a key whose new value cannot be decoded. */
  #removeUnreadable(kv: KeyValue, error: CoordinationError): ChangeEvent<T> | null {
    const key = kv.key.toString('utf8');
    this.#content.unreadable.set(key, error);
    this.#callBack(() => this.#onUnreadable(error, key));
    const previous = this.#content.entries.get(key);
    return previous === undefined
      ? null
      : { type: 'delete', key, revision: kv.modRevision, previous };
  }

  #notify(events: readonly ChangeEvent<T>[]): void {
    for (const event of events) {
      for (const listener of [...this.#listeners]) this.#callBack(() => listener(event));
    }
  }
}

function catchBadValue<R>(read: () => R): R | CoordinationError {
  try {
    return read();
  } catch (thrown) {
    if (thrown instanceof CoordinationError) return thrown;
    throw thrown;
  }
}
