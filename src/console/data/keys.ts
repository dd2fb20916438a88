/* Reads and conditional writes of keys. */
import { call, callWithTimeline } from './api.js';
import type { Bytes } from './bytes.js';
import { encodeRange, END, onlyKey, type Range, type Scope, within } from './ranges.js';

/** A key with its value. If only the key was read, the value is empty and the lease is unknown. */
export interface KeyEntry {
  readonly key: Bytes;
  readonly value: Bytes;
  readonly createRevision: number;
  readonly modRevision: number;
  readonly version: number;
  /** The lease ID in decimal, or `NO_LEASE`. */
  readonly lease: string;
}

export const NO_LEASE = '0';

export interface RawEntry {
  readonly key: string;
  readonly value?: string;
  readonly create_revision?: string;
  readonly mod_revision?: string;
  readonly version?: string;
  readonly lease?: string;
}

interface RangeResponse {
  readonly header: { readonly revision: string };
  readonly kvs?: readonly RawEntry[];
  readonly more?: boolean;
  readonly count?: string;
}

export function parseEntry(raw: RawEntry): KeyEntry {
  return {
    key: atob(raw.key),
    value: atob(raw.value ?? ''),
    createRevision: Number(raw.create_revision ?? 0),
    modRevision: Number(raw.mod_revision ?? 0),
    version: Number(raw.version ?? 0),
    lease: raw.lease ?? NO_LEASE,
  };
}

/** Fields of `RangeRequest`. */
interface ReadOptions {
  readonly limit?: number;
  readonly keys_only?: boolean;
  readonly count_only?: boolean;
  readonly revision?: number;
  readonly max_create_revision?: number;
}

export async function readRange(range: Range, options: ReadOptions, signal?: AbortSignal) {
  const request = { ...encodeRange(range), ...options };
  const { reply, timelineId } = await callWithTimeline<RangeResponse>('kv/range', request, signal);
  const { header, kvs = [], more, count } = reply;
  return {
    entries: kvs.map(parseEntry),
    hasMore: more ?? false,
    /** The number of keys in the whole range. */
    count: Number(count ?? 0),
    /** The current revision of the cluster. */
    revision: Number(header.revision),
    timelineId,
  };
}

interface Page {
  readonly entries: readonly KeyEntry[];
  /** The part of the scope that follows the entries. */
  readonly rest: Scope;
}

/** Reads the first keys of `scope`. The page is empty only if the scope has no keys. */
export async function readPage(
  scope: Scope,
  options: ReadOptions,
  signal?: AbortSignal,
): Promise<Page> {
  for (const range of scope) {
    const { entries, hasMore } = await readRange(range, options, signal);
    const last = entries.at(-1);
    if (last === undefined) continue;
    return {
      entries,
      rest: within(scope, { from: hasMore ? `${last.key}\0` : range.to, to: END }),
    };
  }
  return { entries: [], rest: [] };
}

/** The sizes of pages that the browser decodes without a noticeable delay. */
const KEYS_PER_PAGE = 1_000;
const VALUES_PER_PAGE = 200;

/** Yields all keys of `scope`, a page at a time. */
export async function* scanKeys(
  scope: Scope,
  withValues: boolean,
  signal: AbortSignal,
): AsyncGenerator<readonly KeyEntry[], void> {
  const options = { limit: withValues ? VALUES_PER_PAGE : KEYS_PER_PAGE, keys_only: !withValues };
  for (let rest = scope; rest.length > 0;) {
    const page = await readPage(rest, options, signal);
    yield page.entries;
    rest = page.rest;
  }
}

/** Returns null if the key does not exist, at `revision` if that is given. */
export async function readKey(
  key: Bytes,
  signal?: AbortSignal,
  revision = 0,
): Promise<KeyEntry | null> {
  return (await readRange(onlyKey(key), { revision }, signal)).entries[0] ?? null;
}

/** A cluster that was created anew can repeat a revision, and even its ID, with another value. */
export function isSameVersion(a: KeyEntry | null, b: KeyEntry | null): boolean {
  return a?.modRevision === b?.modRevision && a?.value === b?.value && a?.lease === b?.lease;
}

/** The average rate at which `rereadKey` transfers a value whose revision has not changed. */
const REREAD_BYTES_PER_MS = 64;
const transferredAt = new WeakMap<KeyEntry, number>();

/**
 * Like `readKey`, but returns `known` if the key has not changed. For a large value, most calls
 * compare only the revision.
 */
export async function rereadKey(known: KeyEntry, signal: AbortSignal): Promise<KeyEntry | null> {
  const ageMs = Date.now() - (transferredAt.get(known) ?? 0);
  if (ageMs * REREAD_BYTES_PER_MS < known.value.length) {
    const { entries } = await readRange(onlyKey(known.key), { keys_only: true }, signal);
    if (entries[0]?.modRevision === known.modRevision) return known;
  }
  const read = await readKey(known.key, signal);
  const entry = isSameVersion(read, known) ? known : read;
  if (entry) transferredAt.set(entry, Date.now());
  return entry;
}

interface TxnResponse {
  readonly succeeded?: boolean;
  readonly responses: readonly { readonly response_range?: RangeResponse }[];
}

/** The result of a conditional write. */
interface Written {
  readonly isSaved: boolean;
  /** What the key holds afterwards, or null if it does not exist. */
  readonly entry: KeyEntry | null;
}

/**
 * Builds the condition that the key's modification revision equals `revision`. If `revision` is 0,
 * the condition is that the key does not exist.
 */
function isAt(key: Bytes, revision: number): object {
  return { key: btoa(key), target: 'MOD', result: 'EQUAL', mod_revision: revision };
}

/** No key has this revision. */
const IMPOSSIBLE_REVISION = -1;

/**
 * Builds the condition that the key is still `seen`. The data of another timeline can have the same
 * revision with another value, so this reads the key first. Comparing the value in the transaction
 * would make the request too large for a large value.
 */
async function isStill(seen: KeyEntry): Promise<object> {
  const current = await readKey(seen.key);
  return isAt(seen.key, isSameVersion(current, seen) ? seen.modRevision : IMPOSSIBLE_REVISION);
}

/** A `lease` of null keeps the key's lease. Naming it would need permission for all its keys. */
function put(key: Bytes, value: Bytes, lease: string | null): object {
  const attachment = lease === null ? { ignore_lease: true } : { lease };
  return { request_put: { key: btoa(key), value: btoa(value), ...attachment } };
}

function remove(range: Range): object {
  return { request_delete_range: encodeRange(range) };
}

async function writeIf(key: Bytes, compare: object[], writes: object[]): Promise<Written> {
  const read = { request_range: { key: btoa(key) } };
  const txn = { compare, success: [...writes, read], failure: [read] };
  const { succeeded = false, responses } = await call<TxnResponse>('kv/txn', txn);
  const raw = responses.at(-1)?.response_range?.kvs?.[0];
  return { isSaved: succeeded, entry: raw ? parseEntry(raw) : null };
}

/**
 * Writes the key, provided that it has not changed since `base` was read. If `base` is null, the
 * key must not exist, and gets `lease`. Otherwise it keeps its lease.
 */
export async function saveKey(key: Bytes, value: Bytes, base: KeyEntry | null, lease = NO_LEASE) {
  const isUnchanged = base ? await isStill(base) : isAt(key, 0);
  return writeIf(key, [isUnchanged], [put(key, value, base ? null : lease)]);
}

/** Deletes the key if it has not changed. */
export async function deleteKey(seen: KeyEntry) {
  return writeIf(seen.key, [await isStill(seen)], [remove(onlyKey(seen.key))]);
}

/** Renames the key if it has not changed and `target` does not exist. Returns the target. */
export async function renameKey(seen: KeyEntry, target: Bytes) {
  const { key, value, lease } = seen;
  const compare = [await isStill(seen), isAt(target, 0)];
  return writeIf(target, compare, [put(target, value, lease), remove(onlyKey(key))]);
}

/**
 * Deletes all keys in `range`, unless one may have been added after they were counted. Returns
 * whether it did.
 */
export async function deleteRange(
  range: Range,
  { revision, timelineId }: { readonly revision: number; readonly timelineId: string },
): Promise<boolean> {
  // A restore adds keys whose revisions are older than the count.
  const now = await readRange(range, { count_only: true });
  if (now.timelineId !== timelineId) return false;
  const isOld = { target: 'CREATE', result: 'LESS', create_revision: revision + 1 };
  const txn = { compare: [{ ...encodeRange(range), ...isOld }], success: [remove(range)] };
  return (await call<TxnResponse>('kv/txn', txn)).succeeded ?? false;
}
