import { call, stream, UnreachableError } from './api.js';
import { type Bytes, encodeRange } from './bytes.js';

/** A key with its value. The value is empty if only the key was read. */
export interface KeyEntry {
  readonly key: Bytes;
  readonly value: Bytes;
  readonly createRevision: number;
  readonly modRevision: number;
  readonly version: number;
  /** The lease ID in decimal, or `0` if the key has no lease. */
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

function parseEntry(raw: RawEntry): KeyEntry {
  return {
    key: atob(raw.key),
    value: atob(raw.value ?? ''),
    createRevision: Number(raw.create_revision ?? 0),
    modRevision: Number(raw.mod_revision ?? 0),
    version: Number(raw.version ?? 0),
    lease: raw.lease ?? '0',
  };
}

/** What a key holds at a revision of the cluster. */
export interface KeyState {
  /** Null if the key does not exist. */
  readonly entry: KeyEntry | null;
  readonly revision: number;
}

function parseState({ header, kvs: [raw] = [] }: RawRange): KeyState {
  return { entry: raw ? parseEntry(raw) : null, revision: Number(header.revision) };
}

export async function readKey(key: Bytes, signal: AbortSignal): Promise<KeyState> {
  return parseState(await call('kv/range', { key: btoa(key) }, signal));
}

export async function readRange(
  from: Bytes,
  end: Bytes,
  options: { readonly limit: number; readonly keys_only: boolean },
  signal?: AbortSignal,
) {
  const range = await call<RawRange>('kv/range', { ...encodeRange(from, end), ...options }, signal);
  return {
    entries: range.kvs?.map(parseEntry) ?? [],
    hasMore: range.more,
    revision: Number(range.header.revision),
    /** The number of keys in the whole range. */
    count: Number(range.count ?? 0),
  };
}

interface RawTxn extends RawRange {
  readonly succeeded?: boolean;
  readonly responses: readonly { readonly response_range?: RawRange }[];
}

/** The result of a conditional write, including the state of the key afterwards. */
interface Written extends KeyState {
  readonly isSaved: boolean;
}

/**
 * Builds the condition that the key's modification revision equals `revision`. If `revision` is 0,
 * the condition is that the key does not exist.
 */
function isAt(key: Bytes, revision: number): object {
  return { key: btoa(key), target: 'MOD', result: 'EQUAL', mod_revision: revision };
}

function put(key: Bytes, value: Bytes, lease: string): object {
  return { request_put: { key: btoa(key), value: btoa(value), lease } };
}

function remove(key: Bytes): object {
  return { request_delete_range: { key: btoa(key) } };
}

async function writeIf(key: Bytes, compare: object[], writes: object[]): Promise<Written> {
  const read = { request_range: { key: btoa(key) } };
  const txn = { compare, success: [...writes, read], failure: [read] };
  const { header, succeeded = false, responses } = await call<RawTxn>('kv/txn', txn);
  return { isSaved: succeeded, ...parseState({ ...responses.at(-1)?.response_range, header }) };
}

/**
 * Writes the key, provided that it has not changed since `base` was read. If `base` is null, the
 * key must not exist.
 */
export function saveKey(key: Bytes, value: Bytes, base: KeyEntry | null, lease = base?.lease) {
  return writeIf(key, [isAt(key, base?.modRevision ?? 0)], [put(key, value, lease ?? '0')]);
}

/** Deletes the key if it has not changed. */
export function deleteKey({ key, modRevision }: KeyEntry) {
  return writeIf(key, [isAt(key, modRevision)], [remove(key)]);
}

/** Renames the key if it has not changed and `target` does not exist. */
export function renameKey({ key, value, modRevision, lease }: KeyEntry, target: Bytes) {
  const compare = [isAt(key, modRevision), isAt(target, 0)];
  return writeIf(key, compare, [put(target, value, lease), remove(key)]);
}

/** One change of a key. A deleted key has no value. */
export interface KeyEvent {
  readonly isDelete: boolean;
  readonly entry: KeyEntry;
}

interface RawWatch {
  readonly canceled?: boolean;
  readonly cancel_reason?: string;
  readonly compact_revision?: string;
  readonly events?: readonly { readonly type?: string; readonly kv: RawEntry }[];
}

/** Thrown if changes after the requested revision have been compacted. */
export class CompactedError extends Error {}

/**
 * Watches a range, and yields the changes in each watch response as one batch. Throws when the
 * watch ends, for example after a compaction.
 *
 * @param end empty to watch only `key`
 */
export async function* watchKeys(
  key: Bytes,
  end: Bytes,
  fromRevision: number,
  signal: AbortSignal,
): AsyncGenerator<readonly KeyEvent[]> {
  const request = { create_request: { ...encodeRange(key, end), start_revision: fromRevision } };
  for await (const response of stream<RawWatch>('watch', request, signal)) {
    const { canceled, cancel_reason, compact_revision, events } = response;
    if (compact_revision) {
      throw new CompactedError(`the history before revision ${compact_revision} was compacted`);
    }
    if (canceled) throw new Error(cancel_reason ?? 'the member has cancelled the watch');
    if (!events) continue;
    yield events.map(({ type, kv }) => ({ isDelete: type === 'DELETE', entry: parseEntry(kv) }));
  }
  throw new UnreachableError();
}

/**
 * Yields the current state of a key, and then its new state after each change. Throws when the
 * watch ends.
 */
export async function* followKey(key: Bytes, signal: AbortSignal): AsyncGenerator<KeyState> {
  const state = await readKey(key, signal);
  yield state;
  // Start after the revision at which the key was read. Starting at the key's `modRevision` could
  // fail, because that revision may have been compacted.
  for await (const events of watchKeys(key, '', state.revision + 1, signal)) {
    const { isDelete, entry } = events.at(-1)!;
    yield { entry: isDelete ? null : entry, revision: entry.modRevision };
  }
}

/**
 * The time limit for the watch that reads the history of a deleted key. The revision of the
 * deletion is unknown, so the console cannot tell when the watch has delivered all events.
 */
const LAST_EVENT_MS = 1_000;

/**
 * Returns up to `limit` versions of a key since the last compaction, newest first.
 *
 * @param lastRevision the key's latest revision, or Infinity if the key was deleted
 */
export async function readHistory(
  key: Bytes,
  compactRevision: number,
  lastRevision: number,
  limit: number,
  signal: AbortSignal,
): Promise<readonly KeyEvent[]> {
  if (lastRevision <= compactRevision) return [];
  const end =
    lastRevision === Infinity
      ? AbortSignal.any([signal, AbortSignal.timeout(LAST_EVENT_MS)])
      : signal;
  let versions: KeyEvent[] = [];
  try {
    for await (const events of watchKeys(key, '', Math.max(compactRevision, 0) + 1, end)) {
      versions = [...versions, ...events].slice(-limit);
      if (events.at(-1)!.entry.modRevision >= lastRevision) break;
    }
  } catch (error) {
    if (!end.aborted) throw error;
  }
  return versions.reverse();
}
