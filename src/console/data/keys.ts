import { call, stream } from './api.js';
import { type Bytes, endOfPrefix } from './bytes.js';

/** A key with its value. The value is empty if only the key was read. */
export interface KeyEntry {
  readonly key: Bytes;
  readonly value: Bytes;
  readonly createRevision: number;
  readonly modRevision: number;
  readonly version: number;
  /** Decimal; `0`: no lease. */
  readonly lease: string;
}

interface RawEntry {
  readonly key: string;
  readonly value?: string;
  readonly create_revision?: string;
  readonly mod_revision?: string;
  readonly version?: string;
  readonly lease?: string;
}

interface RawRange {
  readonly header: { readonly revision: string };
  readonly kvs?: readonly RawEntry[];
  readonly more?: boolean;
  readonly count?: string;
}

function entryOf(raw: RawEntry): KeyEntry {
  return {
    key: atob(raw.key),
    value: atob(raw.value ?? ''),
    createRevision: Number(raw.create_revision ?? 0),
    modRevision: Number(raw.mod_revision ?? 0),
    version: Number(raw.version ?? 0),
    lease: raw.lease ?? '0',
  };
}

export interface Page {
  readonly entries: readonly KeyEntry[];
  readonly hasMore: boolean;
  readonly revision: number;
  /** Keys in the whole range. */
  readonly count: number;
}

export interface PageOptions {
  readonly limit?: number;
  readonly keysOnly?: boolean;
  readonly countOnly?: boolean;
  readonly signal?: AbortSignal;
}

export async function readRange(from: Bytes, end: Bytes, options: PageOptions = {}): Promise<Page> {
  const { limit = 0, keysOnly = false, countOnly = false, signal } = options;
  const request = {
    // An empty key stands for the first one.
    key: btoa(from === '' ? '\0' : from),
    range_end: btoa(end),
    limit: String(limit),
    keys_only: keysOnly,
    count_only: countOnly,
  };
  const {
    header,
    kvs = [],
    more = false,
    count = '0',
  } = await call<RawRange>('kv/range', request, signal);
  return {
    entries: kvs.map(entryOf),
    hasMore: more,
    revision: Number(header.revision),
    count: Number(count),
  };
}

export async function readKey(key: Bytes, signal: AbortSignal): Promise<KeyState> {
  const { header, kvs = [] } = await call<RawRange>('kv/range', { key: btoa(key) }, signal);
  return { entry: kvs[0] ? entryOf(kvs[0]) : null, revision: Number(header.revision) };
}

interface RawTxn {
  readonly header: { readonly revision: string };
  readonly succeeded?: boolean;
  readonly responses?: readonly { readonly response_range?: RawRange }[];
}

/** The modification revision that a key must have. 0 means that the key must not exist. */
interface Condition {
  readonly key: Bytes;
  readonly revision: number;
}

/** The result of a conditional write. After a conflict, `current` is what the key holds now. */
export type Saved =
  | { readonly isSaved: true; readonly revision: number }
  | { readonly isSaved: false; readonly revision: number; readonly current: KeyEntry | null };

async function changeIf(
  conditions: readonly Condition[],
  success: readonly object[],
): Promise<Saved> {
  const compare = conditions.map(({ key, revision }) => ({
    key: btoa(key),
    target: 'MOD',
    result: 'EQUAL',
    mod_revision: String(revision),
  }));
  const failure = conditions.map(({ key }) => ({ request_range: { key: btoa(key) } }));
  const {
    succeeded,
    header,
    responses = [],
  } = await call<RawTxn>('kv/txn', { compare, success, failure });
  const revision = Number(header.revision);
  if (succeeded) return { isSaved: true, revision };
  const found = responses
    .map(({ response_range: range }) => range?.kvs?.[0])
    .map((raw) => (raw ? entryOf(raw) : null));
  // If there are several conditions, report the first one that failed.
  const broken = conditions.findIndex(
    (one, position) => (found[position]?.modRevision ?? 0) !== one.revision,
  );
  return { isSaved: false, revision, current: found[broken] ?? null };
}

/** Writes the key if it still has `revision`. */
export function saveKey(key: Bytes, value: Bytes, revision: number, lease = '0'): Promise<Saved> {
  const put = { key: btoa(key), value: btoa(value), lease };
  return changeIf([{ key, revision }], [{ request_put: put }]);
}

export function deleteKey(key: Bytes, revision: number): Promise<Saved> {
  return changeIf([{ key, revision }], [{ request_delete_range: { key: btoa(key) } }]);
}

/** Fails with a conflict if `target` exists, or if the key has changed. */
export function renameKey(
  { key, value, modRevision, lease }: KeyEntry,
  target: Bytes,
): Promise<Saved> {
  return changeIf(
    [
      { key, revision: modRevision },
      { key: target, revision: 0 },
    ],
    [
      { request_put: { key: btoa(target), value: btoa(value), lease } },
      { request_delete_range: { key: btoa(key) } },
    ],
  );
}

/** Resolves to the id of the new lease. */
export async function grantLease(ttlSeconds: number): Promise<string> {
  const { ID } = await call<{ readonly ID: string }>('lease/grant', { TTL: String(ttlSeconds) });
  return ID;
}

/** One change of a key. A deleted key has no value. */
export interface KeyEvent {
  readonly isDelete: boolean;
  readonly entry: KeyEntry;
}

interface RawWatch {
  readonly header?: { readonly revision: string };
  readonly created?: boolean;
  readonly canceled?: boolean;
  readonly cancel_reason?: string;
  readonly compact_revision?: string;
  readonly events?: readonly { readonly type?: string; readonly kv: RawEntry }[];
}

export interface WatchedRange {
  readonly key: Bytes;
  readonly end?: Bytes;
  /** 0: from now on. */
  readonly fromRevision?: number;
}

/**
 * Yields the changes of each response of the server. Throws when the watch is cancelled, for
 * example after a compaction.
 */
export async function* watchKeys(
  { key, end = '', fromRevision = 0 }: WatchedRange,
  signal: AbortSignal,
): AsyncGenerator<readonly KeyEvent[], void> {
  const create = {
    key: btoa(key === '' ? '\0' : key),
    range_end: btoa(end),
    start_revision: String(fromRevision),
  };
  for await (const response of stream<RawWatch>('watch', [{ create_request: create }], signal)) {
    throwIfCancelled(response);
    const events = response.events?.map(({ type, kv }) => ({
      isDelete: type === 'DELETE',
      entry: entryOf(kv),
    }));
    if (events) yield events;
  }
}

/** The changes after the requested revision are no longer known. */
export class CompactedError extends Error {}

function throwIfCancelled({ canceled, cancel_reason, compact_revision = '0' }: RawWatch): void {
  if (!canceled) return;
  if (compact_revision !== '0') {
    throw new CompactedError(`the history before revision ${compact_revision} was compacted`);
  }
  throw new Error(cancel_reason || 'the member has cancelled the watch');
}

/** What a key holds at a revision of the cluster. */
export interface KeyState {
  /** Null: the key does not exist. */
  readonly entry: KeyEntry | null;
  readonly revision: number;
}

/** Yields the state of a key, and again after each change. Ends or throws when the watch does. */
export async function* followKey(key: Bytes, signal: AbortSignal): AsyncGenerator<KeyState, void> {
  const state = await readKey(key, signal);
  yield state;
  // Watch from the revision of the read, because the key's own revision may have been compacted.
  for await (const events of watchKeys({ key, fromRevision: state.revision + 1 }, signal)) {
    const last = events.at(-1);
    if (last) yield { entry: last.isDelete ? null : last.entry, revision: last.entry.modRevision };
  }
}

/**
 * How long to wait for the history of a deleted key, where we cannot tell which event is the last.
 */
const LAST_EVENT_MS = 1_000;

/**
 * Returns up to `limit` versions of a key since the last compaction, newest first.
 *
 * @param lastRevision the key's latest revision, or 0 if the key was deleted
 */
export async function readHistory(
  key: Bytes,
  compactRevision: number,
  lastRevision: number,
  limit: number,
  signal: AbortSignal,
): Promise<readonly KeyEvent[]> {
  const fromRevision = Math.max(compactRevision + 1, 1);
  if (lastRevision > 0 && lastRevision < fromRevision) return [];
  const end = new AbortController();
  const timer = lastRevision === 0 ? setTimeout(() => end.abort(), LAST_EVENT_MS) : 0;
  let versions: KeyEvent[] = [];
  try {
    for await (const events of watchKeys(
      { key, fromRevision },
      AbortSignal.any([signal, end.signal]),
    )) {
      versions = [...versions, ...events].slice(-limit);
      if (lastRevision > 0 && (events.at(-1)?.entry.modRevision ?? 0) >= lastRevision) break;
    }
  } catch (error) {
    if (!end.signal.aborted) throw error;
  } finally {
    clearTimeout(timer);
  }
  return versions.reverse();
}

export function prefixRange(prefix: Bytes): { readonly key: Bytes; readonly end: Bytes } {
  return { key: prefix, end: endOfPrefix(prefix) };
}
