import { ClientError } from '../../client/errors.js';
import { pagesOf } from '../../client/ranges.js';
import type { KeyValue, KeyValueEvent, Watcher, WatchRequestOptions } from '../../client/types.js';
import { EtcdError } from '../../rpc/status.js';
import { type Context, iterate, type Operation, run, within } from '../context.js';
import { CoordinationError } from '../errors.js';
import type { Call, Encoding, Entry, Key, WatchEvent, WatchOptions } from '../types.js';
import { type KeySelector, prefixRange, toEntry } from '../values.js';

export function watch<T>(
  context: Context,
  target: Key | { readonly key: Key },
  options: WatchOptions = {},
): AsyncIterable<WatchEvent<T>> {
  const {
    encoding = context.encoding,
    keysOnly = false,
    from = 'now',
    withPrevious = false,
  } = options;
  const range =
    typeof target === 'object' && 'key' in target ? { key: target.key } : prefixRange(target);
  return iterate(context, options, async function* (operation) {
    for await (const step of changes(context, operation, range, { from, prevKv: withPrevious })) {
      if (step.type === 'page') {
        for (const kv of step.kvs) yield toPut(toEntry<T>(kv, encoding, keysOnly));
      } else if (step.type !== 'changes') {
        yield step;
      } else {
        for (const event of step.events) yield toEvent<T>(event, encoding, keysOnly);
      }
    }
  });
}

function toPut<T>(entry: Entry<T>): WatchEvent<T> & { readonly type: 'put' } {
  return { type: 'put', key: entry.key, value: entry.value, revision: entry.revision, entry };
}

/** A change of one key. */
export type ChangeEvent<T> = Extract<WatchEvent<T>, { readonly type: 'put' | 'delete' }>;

/** @throws CoordinationError COORDINATION_BAD_VALUE */
export function toEvent<T>(
  { type, kv, prevKv }: KeyValueEvent,
  encoding: Encoding,
  keysOnly = false,
): ChangeEvent<T> {
  const previous = prevKv && { previous: toEntry<T>(prevKv, encoding, keysOnly) };
  return type === 'put'
    ? { ...toPut(toEntry<T>(kv, encoding, keysOnly)), ...previous }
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
  | { readonly type: 'synced' | 'resync'; readonly revision: number };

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

/** The first revision that is left. Null: the error has another reason. */
function compactRevisionOf(thrown: unknown): number | null {
  return thrown instanceof ClientError && thrown.message.includes(EtcdError.compacted)
    ? thrown.compactRevision
    : null;
}

/**
 * Waits for an event that `isWanted`. Returns false if the start revision was compacted: the caller
 * must read the keys again. Rejects like the operation, and with CLIENT_REJECTED.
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

/** `waitMs`: no limit by default. 0: one attempt. */
export type WaitOptions = Call & { readonly waitMs?: number };

/** The result of a read, or the revision at which nothing was found. */
export type ReadResult<T> = { readonly found: T } | { readonly nothingAt: number };

/**
 * Calls `read` until it finds something, and waits for an event in `range` in between, for at most
 * `waitMs`. This includes times without a quorum. Each `read` has at least `timeoutMs`.
 */
export async function waitUntil<T>(
  context: Context,
  options: WaitOptions,
  awaited: {
    readonly what: string;
    readonly range: KeySelector;
    readonly filter: WatchRequestOptions;
  },
  read: (operation: Operation) => Promise<ReadResult<T>>,
): Promise<T> {
  const { waitMs = Infinity, timeoutMs = context.defaultTimeoutMs, signal } = options;
  const until = context.clock.now() + waitMs;
  const leftMs = (): number => until - context.clock.now();
  const timeoutError = () =>
    new CoordinationError('COORDINATION_TIMEOUT', `${awaited.what} within ${waitMs} ms`, {
      retryable: true,
    });
  for (;;) {
    const result = await run(context, { signal, timeoutMs: Math.max(timeoutMs, leftMs()) }, read);
    if ('found' in result) return result.found;
    const filter = { ...awaited.filter, startRevision: result.nothingAt + 1 };
    const event = (operation: Operation) => untilEvent(context, operation, awaited.range, filter);
    await within(context, leftMs(), timeoutError, (late) => run(context, { signal }, event, late));
  }
}
