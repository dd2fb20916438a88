import { ClientError } from '../../client/errors.js';
import { pagesOf } from '../../client/ranges.js';
import type { KeyValue, KeyValueEvent, Watcher, WatchRequestOptions } from '../../client/types.js';
import { is, rule, type Rules } from '../../lib/options.js';
import { CALL, checkArgument, checkOptions, PREFIX_OR_KEY } from '../arguments.js';
import type { Decoder } from '../codecs.js';
import { type Context, iterate, type Operation, run, within } from '../context.js';
import { timedOut } from '../errors.js';
import type { Call, Cancellable, Entry, Key } from '../types.js';
import { type KeySelector, prefixRange, toEntry } from '../values.js';

/** Selects one key in calls that take a prefix by default. */
export interface SingleKey {
  /** The key. */
  readonly key: Key;
}

/** The options of {@link Coordinator.watch}. */
export interface WatchOptions extends Cancellable {
  /**
   * `now` (default): changes from now on. `snapshot`: first all existing keys. A number: changes
   * from this revision on.
   */
  readonly from?: 'now' | 'snapshot' | number | undefined;
  /** Sets `previous` of events, unless that revision was compacted. */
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

/** An event of a watch. Tell them apart by `type`. */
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
  /** The entry before the write, with `withPrevious`. */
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
  /** The deleted entry, with `withPrevious`. */
  readonly previous?: Entry<T>;
}

/** The progress of a watch. */
export interface SyncEvent {
  /**
   * `synced`: the watch has returned everything up to `revision`. Follows each snapshot, and is the
   * first event of a watch from `now`.
   *
   * `resync`: revisions were compacted before the watch received them. Discard your state: a
   * snapshot follows, then `synced`.
   */
  readonly type: 'synced' | 'resync';
  /** For `resync`, the oldest revision that the cluster still has. */
  readonly revision: number;
}

export function watch<T>(
  context: Context,
  codec: Decoder<T>,
  target: Key | SingleKey,
  options: WatchOptions = {},
): AsyncIterable<WatchEvent<T>> {
  checkArgument('the prefix of watch', target, PREFIX_OR_KEY);
  checkOptions('watch', options, WATCH);
  const { from = 'now', withPrevious = false } = options;
  const range =
    typeof target === 'object' && 'key' in target ? { key: target.key } : prefixRange(target);
  return iterate(context, options, async function* (operation) {
    for await (const step of changes(context, operation, range, { from, prevKv: withPrevious })) {
      if (step.type === 'page') {
        for (const kv of step.kvs) yield toPut(toEntry(kv, codec));
      } else if (step.type !== 'changes') {
        yield step;
      } else {
        for (const event of step.events) yield toEvent(event, codec);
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
export function toEvent<T>({ type, kv, prevKv }: KeyValueEvent, codec: Decoder<T>): ChangeEvent<T> {
  const previous = prevKv && { previous: toEntry(prevKv, codec) };
  return type === 'put'
    ? { ...toPut(toEntry(kv, codec)), ...previous }
    : { type, key: kv.key.toString('utf8'), revision: kv.modRevision, ...previous };
}

/** A page of the existing keys, or the changes up to a revision. */
export type Step =
  | { readonly type: 'page'; readonly kvs: readonly KeyValue[] }
  | {
      readonly type: 'changes';
      readonly events: readonly KeyValueEvent[];
      readonly revision: number;
    }
  | SyncEvent;

export interface ChangesOptions {
  readonly from: 'now' | 'snapshot' | number;
  readonly prevKv?: boolean;
  /** Called with each new watch. */
  readonly onWatcher?: (watcher: Watcher) => void;
}

/**
 * Watches a range until the operation ends, and then throws its error. If revisions were compacted
 * before the watch received them, yields `resync` and a new snapshot.
 */
export async function* changes(
  { client }: Context,
  operation: Operation,
  { key, rangeEnd }: KeySelector,
  { from, prevKv = false, onWatcher }: ChangesOptions,
): AsyncGenerator<Step, void, void> {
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
        signal: operation.signal,
      });
      onWatcher?.(watcher);
      if (startRevision === 0) yield { type: 'synced', revision: await watcher.created };
      for await (const { events, header } of watcher) {
        yield { type: 'changes', events, revision: header.revision };
      }
      throw operation.signal.reason;
    } catch (thrown) {
      const revision = compactRevisionOf(thrown);
      if (revision === null) throw thrown;
      yield { type: 'resync', revision };
    }
  }
}

/** Returns the oldest revision that remains, or null if the error is not about a compaction. */
function compactRevisionOf(thrown: unknown): number | null {
  return thrown instanceof ClientError && thrown.reason === 'COMPACTED'
    ? thrown.compactRevision
    : null;
}

/**
 * Waits for an event that `isWanted` accepts. Returns false if the start revision was compacted, in
 * which case the caller must read the keys again. Rejects with the operation's abort reason or with
 * CLIENT_REJECTED.
 */
export async function untilEvent(
  { client }: Context,
  { signal }: Operation,
  { key, rangeEnd }: KeySelector,
  options: WatchRequestOptions,
  isWanted: (event: KeyValueEvent) => boolean = () => true,
): Promise<boolean> {
  try {
    for await (const { events } of client.watch(key, { ...options, rangeEnd, signal })) {
      if (events.some(isWanted)) return true;
    }
  } catch (thrown) {
    if (compactRevisionOf(thrown) !== null) return false;
    throw thrown;
  }
  throw signal.reason;
}

/** The options of a call that waits for other clients. */
export interface WaitOptions extends Call {
  /**
   * How long to wait before failing with `COORDINATION_TIMEOUT`, in milliseconds. With 0, the call
   * tries once. Default: no limit.
   */
  readonly waitMs?: number | undefined;
}

export const WAIT: Rules<WaitOptions> = { waitMs: is.number, ...CALL };

/** The result of a read, or the revision at which nothing was found. */
export type ReadResult<T> = { readonly found: T } | { readonly nothingAt: number };

/**
 * Calls `read` until it finds something, and waits for an event in `range` between calls. It waits
 * at most `waitMs`, including time without a quorum. Each `read` may take at least `timeoutMs`.
 */
export async function waitUntil<T>(
  context: Context,
  options: WaitOptions,
  awaited: {
    readonly what: string;
    readonly range: KeySelector;
    readonly filter: WatchRequestOptions;
    readonly isWanted?: (event: KeyValueEvent) => boolean;
  },
  read: (operation: Operation) => Promise<ReadResult<T>>,
): Promise<T> {
  const { waitMs = Infinity, timeoutMs = context.defaultTimeoutMs, signal } = options;
  const until = context.clock.now() + waitMs;
  const leftMs = (): number => until - context.clock.now();
  const timeoutError = () => timedOut(`${awaited.what} within ${waitMs} ms`);
  for (;;) {
    const result = await run(context, { signal, timeoutMs: Math.max(timeoutMs, leftMs()) }, read);
    if ('found' in result) return result.found;
    const filter = { ...awaited.filter, startRevision: result.nothingAt + 1 };
    const event = (operation: Operation) =>
      untilEvent(context, operation, awaited.range, filter, awaited.isWanted);
    await within(context, leftMs(), timeoutError, (late) => run(context, { signal }, event, late));
  }
}
