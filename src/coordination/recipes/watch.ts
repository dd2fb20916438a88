import { type ClientError, hasReason } from '../../client/errors.js';
import { pagesOf, type RangeReader, ZERO_BYTE } from '../../client/ranges.js';
import type {
  KeyValue,
  KeyValueEvent,
  Watcher,
  WatchRequestOptions,
  WatchResponse,
} from '../../client/types.js';
import { onAbort } from '../../lib/on-abort.js';
import { is, rule, type Rules } from '../../lib/options.js';
import { checkArgument, checkOptions, keyOr } from '../arguments.js';
import { type Context, iterate, type Operation, runUntil, setTimer } from '../context.js';
import { CoordinationError } from '../errors.js';
import { outlastRefusals } from '../retry.js';
import type { Cancellable, Entry, Key } from '../types.js';
import {
  type Decoder,
  type KeySelector,
  keyText,
  prefixRange,
  toEntryOrError,
  toRange,
} from '../values.js';
import { SeenHistory } from './history.js';
import { isOwn, type OwnKeys } from './own-keys.js';
import { callBack } from './work.js';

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
  /** Adds the previous entry to each event as `previous`, unless it is compacted or unreadable. */
  readonly withPrevious?: boolean | undefined;
  /**
   * Called instead of a `put` event if the codec rejects the value. The error has its `key` and
   * `revision`. The watch continues. Default: logs a warning.
   */
  readonly onUnreadable?: ((error: CoordinationError, key: string) => void) | undefined;
}

const WATCH: Rules<WatchOptions> = {
  from: rule(
    "'now', 'snapshot' or a revision",
    (value) => value === 'now' || value === 'snapshot' || is.integerFrom(0).accepts(value),
  ),
  withPrevious: is.boolean,
  onUnreadable: is.function,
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
   * `resync`: revisions were compacted before the watch received them, or the store was replaced.
   * Discard your state: a snapshot follows, then `synced`.
   */
  readonly type: 'synced' | 'resync';
  /**
   * For `synced`, the revision that the watch has reached. For `resync`, the oldest revision that
   * the cluster still has, or 0 if that revision is not known.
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
  const isSingle = typeof target === 'object' && 'key' in target;
  const range = toRange(isSingle ? target.key : { prefix: target });
  const subject = { watch: context.prefix + keyText(isSingle ? target.key : target) };
  const {
    from = 'now',
    withPrevious = false,
    onUnreadable = (err, key) =>
      context.logger.warn(
        { ...subject, key, err },
        'a watch skipped a value that it cannot decode',
      ),
  } = options;
  return iterate(context, options, async function* (operation) {
    for await (const step of changes(operation, range, { from, prevKv: withPrevious })) {
      if (step.type !== 'page' && step.type !== 'changes') {
        yield step;
        continue;
      }
      const events =
        step.type === 'page'
          ? step.kvs.map((kv) => ({ type: 'put', kv, prevKv: undefined }) as const)
          : step.response.events;
      for (const raw of events) {
        const event = toEvent(raw, codec);
        if (!(event instanceof CoordinationError)) yield event;
        else callBack(context, subject, () => onUnreadable(event, keyText(raw.kv.key)));
      }
    }
  });
}

export function toPut<T>(entry: Entry<T>): PutEvent<T> {
  return { type: 'put', key: entry.key, value: entry.value, revision: entry.revision, entry };
}

/** A change of one key. */
export type ChangeEvent<T> = PutEvent<T> | DeleteEvent<T>;

/** Returns the error instead if the codec rejects the new value. */
function toEvent<T>(
  { type, kv, prevKv }: KeyValueEvent,
  codec: Decoder<T>,
): ChangeEvent<T> | CoordinationError {
  const before = prevKv && toEntryOrError(prevKv, codec);
  const previous = before && !(before instanceof CoordinationError) && { previous: before };
  if (type !== 'put') return { type, key: keyText(kv.key), revision: kv.modRevision, ...previous };
  const entry = toEntryOrError(kv, codec);
  return entry instanceof CoordinationError ? entry : { ...toPut(entry), ...previous };
}

/** A page of the existing keys, or a response of the watch. */
type Step =
  | { readonly type: 'page'; readonly kvs: readonly KeyValue[] }
  | { readonly type: 'changes'; readonly response: WatchResponse }
  | SyncEvent;

interface ChangesOptions {
  readonly from: 'now' | 'snapshot' | number;
  readonly prevKv?: boolean;
  /** Called whenever `changes` opens a watch. Closing that watch causes a `resync`. */
  readonly onWatcher?: (watcher: Watcher) => void;
}

/**
 * Watches a range of keys until `operation` is aborted, and then throws the abort reason. If
 * revisions were compacted before the watch received them, or if the store was replaced, this
 * function yields a `resync` event, followed by a new snapshot.
 */
export async function* changes(
  operation: Operation,
  range: KeySelector,
  options: ChangesOptions,
): AsyncIterable<Step> {
  const { logger, prefix } = operation.context;
  for (let { from } = options; ; from = 'snapshot') {
    try {
      yield* untilReplaced(operation, range, { ...options, from });
      operation.signal.throwIfAborted();
      const fields = { watch: range.key === ZERO_BYTE ? prefix : prefix + keyText(range.key) };
      logger.warn(fields, 'the store was replaced or rolled back, so a watch starts again');
      yield { type: 'resync', revision: 0 };
    } catch (thrown) {
      if (!hasReason(thrown, 'COMPACTED', 'FUTURE_REVISION')) throw thrown;
      yield { type: 'resync', revision: (thrown as ClientError).compactRevision };
    }
  }
}

/** Ends when the store lacks what was yielded so far, or when the watcher is closed. */
async function* untilReplaced(
  operation: Operation,
  range: KeySelector,
  { from, prevKv = false, onWatcher }: ChangesOptions,
): AsyncIterable<Step> {
  const { client } = operation.context;
  const { signal } = operation;
  const { key, rangeEnd } = range;
  const seen = new SeenHistory(range);
  let startRevision = typeof from === 'number' ? from : 0;
  if (from === 'snapshot') {
    const reader: RangeReader = {
      get: (...request) => outlastRefusals(operation, () => client.get(...request)),
    };
    for await (const { header, kvs } of pagesOf(reader, key, { rangeEnd }, operation.series)) {
      seen.addPage(header, kvs);
      yield { type: 'page', kvs };
    }
    startRevision = seen.revision + 1;
    yield { type: 'synced', revision: seen.revision };
  }
  const reports = { progressNotify: true, reportsCreation: true };
  const watcher = client.watch(key, { rangeEnd, startRevision, prevKv, signal, ...reports });
  onWatcher?.(watcher);
  for await (const response of watcher) {
    if (response.creation === undefined) {
      seen.addChanges(response);
      yield { type: 'changes', response };
    } else if (await seen.isLost(operation, response)) {
      return;
    } else if (response.creation === 'first' && from !== 'snapshot') {
      const { revision } = response.header;
      // The caller may have asked for a revision that does not exist yet.
      seen.revision = startRevision === 0 ? revision : Math.min(startRevision - 1, revision);
      if (startRevision === 0) yield { type: 'synced', revision };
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
  /** If true, a reconnection ends the wait only if the store has lost revisions. */
  readonly resumes?: boolean;
}

/** Returns a filter that matches when one of the recipe's own keys is written. */
export function newKeyFilter(keys: OwnKeys): EventFilter {
  return { ...prefixRange(keys.prefix), noDelete: true, isWanted: ({ kv }) => isOwn(keys, kv) };
}

/**
 * Waits for a matching event at `startRevision` or later, and returns true when one arrives.
 * Returns false if `startRevision` was compacted, the store may have been replaced, or the `wake`
 * signal fired. The caller must then read the keys again. Rejects with the operation's abort reason
 * or with CLIENT_REJECTED.
 */
export async function untilEvent(
  operation: Operation,
  startRevision: number,
  { key, isWanted = () => true, wake, resumes, ...options }: EventFilter,
): Promise<boolean> {
  const { context, signal } = operation;
  const seen = new SeenHistory({ key }, startRevision - 1);
  const watcher = context.client.watch(key, {
    ...options,
    startRevision,
    signal,
    reportsCreation: true,
  });
  const removeListener = wake && onAbort(wake, () => watcher.close());
  try {
    for await (const response of watcher) {
      if (response.events.some(isWanted)) return true;
      if (response.creation === 'resumed' && !resumes) return false;
      if (response.creation === undefined || !seen.isInDoubt(response)) continue;
      const signals = wake ? [signal, wake] : [signal];
      if (await runUntil(context, signals, (check) => seen.isLost(check, response))) return false;
    }
  } catch (thrown) {
    if (hasReason(thrown, 'COMPACTED')) return false;
    if (!wake?.aborted) throw thrown;
  } finally {
    removeListener?.();
  }
  if (wake?.aborted && !signal.aborted) return false;
  throw signal.reason;
}

/** Like `untilEvent` for one key, but also returns false after `ms`. */
export function untilEventWithin(
  operation: Operation,
  ms: number,
  startRevision: number,
  key: string,
): Promise<boolean> {
  const late = new AbortController();
  const cancelTimer = setTimer(operation.context, ms, () => late.abort(null));
  return untilEvent(operation, startRevision, { key, wake: late.signal, resumes: true }).finally(
    cancelTimer,
  );
}
