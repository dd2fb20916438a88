import { ClientError, hasReason } from '../../client/errors.js';
import { pagesOf } from '../../client/ranges.js';
import type {
  KeyValue,
  KeyValueEvent,
  Watcher,
  WatchRequestOptions,
  WatchResponse,
} from '../../client/types.js';
import { onAbort } from '../../lib/on-abort.js';
import { is, rule, type Rules } from '../../lib/options.js';
import { CALL, checkArgument, checkOptions, keyOr } from '../arguments.js';
import { type Context, iterate, type Operation, run, setTimer, type Task } from '../context.js';
import { timedOut } from '../errors.js';
import type { Call, Cancellable, Entry, Key } from '../types.js';
import { type Decoder, type KeySelector, prefixRange, toEntry } from '../values.js';
import { isOwn, type OwnKeys } from './own-keys.js';

/** Pass this to {@link Coordinator.watch} instead of a prefix to watch a single key. */
export interface SingleKey {
  /** The key. */
  readonly key: Key;
}

/** The options of {@link Coordinator.watch}. */
export interface WatchOptions extends Cancellable {
  /**
   * Where the watch starts. With `'now'` (the default), it reports only future changes. With
   * `'snapshot'`, it first reports all existing keys, and then the changes. With a number, it
   * reports the changes starting at that revision.
   */
  readonly from?: 'now' | 'snapshot' | number | undefined;
  /** Adds the previous entry to each event as `previous`, unless that entry was compacted. */
  readonly withPrevious?: boolean | undefined;
}

const WATCH: Rules<WatchOptions> = {
  from: rule(
    "'now', 'snapshot' or a revision",
    (value) => value === 'now' || value === 'snapshot' || is.integerFrom(0).accepts(value),
  ),
  withPrevious: is.boolean,
  signal: is.signal,
};

/** An event of a watch. The `type` property tells you which kind of event it is. */
export type WatchEvent<T> = PutEvent<T> | DeleteEvent<T> | SyncEvent;

/** A key was written, or is part of a snapshot. */
export interface PutEvent<T> {
  /** The kind of the event. */
  readonly type: 'put';
  /** The key, without the prefix of the namespace. */
  readonly key: string;
  /** The new value. */
  readonly value: T;
  /** The revision of the write. */
  readonly revision: number;
  /** The new entry. */
  readonly entry: Entry<T>;
  /** The entry before the write. It is included only if the option `withPrevious` is set. */
  readonly previous?: Entry<T>;
}

/** A key was deleted, or has expired. */
export interface DeleteEvent<T> {
  /** The kind of the event. */
  readonly type: 'delete';
  /** The key, without the prefix of the namespace. */
  readonly key: string;
  /** The revision of the deletion. */
  readonly revision: number;
  /** The deleted entry. A watch includes it only if the option `withPrevious` is set. */
  readonly previous?: Entry<T>;
}

/** The progress of a watch. */
export interface SyncEvent {
  /**
   * `synced`: the watch has returned everything up to `revision`. This event follows each snapshot,
   * and is the first event of a watch with `from: 'now'`.
   *
   * `resync`: revisions were compacted before the watch received them. Discard your state: a
   * snapshot follows, then `synced`.
   */
  readonly type: 'synced' | 'resync';
  /**
   * For `synced`, the revision that the watch has reached. For `resync`, the oldest revision that
   * the cluster still has, or 0 if the compaction interrupted the reading of a snapshot.
   */
  readonly revision: number;
}

export function watch<T>(
  context: Context,
  codec: Decoder<T>,
  target: Key | SingleKey,
  options: WatchOptions = {},
): AsyncIterable<WatchEvent<T>> {
  checkArgument('the prefix of watch', target, keyOr('key'));
  checkOptions('watch', options, WATCH);
  const { from = 'now', withPrevious = false } = options;
  const range =
    typeof target === 'object' && 'key' in target ? { key: target.key } : prefixRange(target);
  return iterate(context, options, async function* (operation) {
    for await (const step of changes(operation, range, { from, prevKv: withPrevious })) {
      if (step.type === 'page') {
        for (const kv of step.kvs) yield toPut(toEntry(kv, codec));
      } else if (step.type === 'changes') {
        for (const event of step.response.events) yield toEvent(event, codec);
      } else {
        yield step;
      }
    }
  });
}

export function toPut<T>(entry: Entry<T>): PutEvent<T> {
  return { type: 'put', key: entry.key, value: entry.value, revision: entry.revision, entry };
}

/** A change of one key. */
export type ChangeEvent<T> = PutEvent<T> | DeleteEvent<T>;

/** @throws CoordinationError COORDINATION_BAD_VALUE */
function toEvent<T>({ type, kv, prevKv }: KeyValueEvent, codec: Decoder<T>): ChangeEvent<T> {
  const previous = prevKv && { previous: toEntry(prevKv, codec) };
  return type === 'put'
    ? { ...toPut(toEntry(kv, codec)), ...previous }
    : { type, key: kv.key.toString(), revision: kv.modRevision, ...previous };
}

/** A page of the existing keys, or a response of the watch. */
type Step =
  | { readonly type: 'page'; readonly kvs: readonly KeyValue[] }
  | { readonly type: 'changes'; readonly response: WatchResponse }
  | SyncEvent;

interface ChangesOptions {
  readonly from: 'now' | 'snapshot' | number;
  readonly prevKv?: boolean;
  /** Called whenever `changes` opens a watch: at the start, and again after each `resync`. */
  readonly onWatcher?: (watcher: Watcher) => void;
}

/**
 * Watches a range of keys until `operation` is aborted, and then throws the abort reason. If
 * revisions were compacted before the watch received them, this function yields a `resync` event,
 * followed by a new snapshot.
 */
export async function* changes(
  operation: Operation,
  { key, rangeEnd }: KeySelector,
  { from, prevKv = false, onWatcher }: ChangesOptions,
): AsyncIterable<Step> {
  const { client } = operation.context;
  const { signal } = operation;
  for (let start = from; ; start = 'snapshot') {
    try {
      let startRevision = typeof start === 'number' ? start : 0;
      if (start === 'snapshot') {
        for await (const { header, kvs } of pagesOf(client, key, { rangeEnd }, operation.request)) {
          startRevision ||= header.revision + 1;
          yield { type: 'page', kvs };
        }
        yield { type: 'synced', revision: startRevision - 1 };
      }
      const watcher = client.watch(key, {
        rangeEnd,
        startRevision,
        prevKv,
        signal,
      });
      onWatcher?.(watcher);
      if (startRevision === 0) yield { type: 'synced', revision: await watcher.created };
      for await (const response of watcher) yield { type: 'changes', response };
      throw signal.reason;
    } catch (thrown) {
      if (!(thrown instanceof ClientError) || thrown.reason !== 'COMPACTED') throw thrown;
      yield { type: 'resync', revision: thrown.compactRevision };
    }
  }
}

/** Selects the events that end a wait. */
interface EventFilter extends KeySelector, Pick<WatchRequestOptions, 'noPut' | 'noDelete'> {
  /**
   * Returns whether an event ends the wait. It sees only the events that `noPut` and `noDelete`
   * have not filtered out. By default, all of those events end the wait.
   */
  readonly isWanted?: (event: KeyValueEvent) => boolean;
  /** When this signal fires, the wait ends even though no event has arrived. */
  readonly wake?: AbortSignal;
}

/** Returns a filter that matches when one of the recipe's own keys is written. */
export function newKeyFilter(keys: OwnKeys): EventFilter {
  return { ...prefixRange(keys.prefix), noDelete: true, isWanted: ({ kv }) => isOwn(keys, kv) };
}

/**
 * Waits for a matching event at `startRevision` or later, and returns true when one arrives.
 * Returns false if `startRevision` was compacted or the `wake` signal fired, in which case the
 * caller must read the keys again. Rejects with the operation's abort reason or with
 * CLIENT_REJECTED.
 */
export async function untilEvent(
  { context, signal }: Operation,
  startRevision: number,
  { key, isWanted = () => true, wake, ...options }: EventFilter,
): Promise<boolean> {
  const watcher = context.client.watch(key, { ...options, startRevision, signal });
  const removeListener = wake && onAbort(wake, () => watcher.close());
  try {
    for await (const { events } of watcher) if (events.some(isWanted)) return true;
  } catch (thrown) {
    if (hasReason(thrown, 'COMPACTED')) return false;
    throw thrown;
  } finally {
    removeListener?.();
  }
  if (wake?.aborted && !signal.aborted) return false;
  throw signal.reason;
}

/** The options of a call that waits for other clients. */
interface WaitOptions extends Call {
  /**
   * How long to wait before failing with `COORDINATION_TIMEOUT`, in milliseconds. With 0, the call
   * tries once. Default: no limit.
   */
  readonly waitMs?: number | undefined;
}

export const WAIT: Rules<WaitOptions> = { waitMs: is.number, ...CALL };

/** The time limits of a call that waits for other clients. */
export class Wait {
  readonly #startedAt: number;

  /**
   * @param what the start of the error message that is used when `waitMs` has passed, such as
   *   "invoices was not free"
   */
  constructor(
    private readonly context: Context,
    private readonly options: WaitOptions,
    private readonly what: string,
  ) {
    this.#startedAt = context.clock.now();
  }

  get leftMs(): number {
    return this.#startedAt + (this.options.waitMs ?? Infinity) - this.context.clock.now();
  }

  /**
   * Runs `work`, a function that sends requests to the cluster. The timeout for these requests is
   * `timeoutMs` or the remainder of `waitMs`, whichever is longer. A long `waitMs` therefore also
   * lets the call outlast a loss of quorum.
   */
  request<T>(work: Task<T>, ...signals: AbortSignal[]): Promise<T> {
    const { signal, timeoutMs = this.context.defaultTimeoutMs() } = this.options;
    const call = { signal, timeoutMs: Math.max(timeoutMs, this.leftMs) };
    return run(this.context, call, work, ...signals);
  }

  /** Runs `work`, which waits for other clients, and aborts it when `waitMs` has passed. */
  async forOthers<T>(work: Task<T>, ...signals: AbortSignal[]): Promise<T> {
    const { context, options, what } = this;
    const error = () => timedOut(`${what} within ${options.waitMs} ms`);
    if (this.leftMs <= 0) throw error();
    const late = new AbortController();
    const cancelTimer = setTimer(context, this.leftMs, () => late.abort(error()));
    const call = { signal: options.signal, timeoutMs: Infinity };
    return run(context, call, work, ...signals, late.signal).finally(cancelTimer);
  }

  /** Calls `read` until it finds something, and waits for an event between the calls. */
  async untilFound<T>(filter: EventFilter, read: Task<ReadResult<T>>): Promise<T> {
    for (;;) {
      const result = await this.request(read);
      if ('found' in result) return result.found;
      await this.forOthers((operation) => untilEvent(operation, result.nothingAt + 1, filter));
    }
  }
}

/** Either the value that was found, or the revision at which nothing was found. */
type ReadResult<T> = { readonly found: T } | { readonly nothingAt: number };
