import { ClientError } from '../client/errors.js';
import { compare, kvsOf, opGet, opPut } from '../client/messages.js';
import { pagesOf, toBuffer } from '../client/ranges.js';
import type { Bytes, KeyValue } from '../client/types.js';
import { is, type Rules } from '../lib/options.js';
import { CALL, checkArgument, checkOptions, KEY_OR_PREFIX } from './arguments.js';
import type { Codec, Decoder, Encoder } from './codecs.js';
import { type Context, Operation, run } from './context.js';
import { badArgument, CoordinationError } from './errors.js';
import { grantOnce, LEASE, type Lease, leaseIdOf, rethrowAsLost, revoke } from './lease.js';
import type { Call, Entry, Key, Prefix } from './types.js';
import {
  decodeValue,
  encodeValue,
  isCreatedAt,
  keyText,
  prefixRange,
  rangeOf,
  toEntry,
} from './values.js';

/** The options of {@link Coordinator.get}. */
export interface ReadOptions extends Call {
  /** Reads local data of a member, which may be stale. Faster, and works without a quorum. */
  readonly serializable?: boolean | undefined;
  /**
   * Reads the state at this revision. Rejects with the reason `COMPACTED` or `FUTURE_REVISION`.
   * Default: the latest.
   */
  readonly revision?: number | undefined;
}

const READ: Rules<ReadOptions> = { serializable: is.boolean, revision: is.integerFrom(0), ...CALL };

/** The options of {@link Coordinator.list}. `timeoutMs` applies to each page. */
export interface ListOptions extends ReadOptions {
  /** The maximum number of keys per request. Default: 1000. */
  readonly pageSize?: number | undefined;
  /** The maximum number of keys in total. Default: no limit. */
  readonly limit?: number | undefined;
  /** The order of the keys, by their bytes. Default: `ascending`. */
  readonly order?: 'ascending' | 'descending' | undefined;
}

const LIST: Rules<ListOptions> = {
  pageSize: is.integerFrom(1),
  limit: is.number,
  order: is.oneOf('ascending', 'descending'),
  ...READ,
};

/** The options of {@link Coordinator.put}. */
export interface PutOptions extends Call {
  /**
   * The key expires after this time, in milliseconds. Rounded up to seconds, and to the server's
   * minimum of 2 seconds by default.
   */
  readonly ttlMs?: number | undefined;
  /** The key is deleted when this lease ends. Cannot be combined with `ttlMs`. */
  readonly lease?: Lease | undefined;
  /**
   * Writes only if the key has this revision; 0 means that it does not exist. `undefined` is an
   * error, so that `entry?.revision` cannot turn into a write without a condition.
   */
  readonly ifRevision?: number;
  /** Writes only if the key does not exist. */
  readonly ifAbsent?: boolean | undefined;
}

const PUT: Rules<PutOptions> = {
  ttlMs: is.positive,
  lease: LEASE,
  ifRevision: is.defined(is.integerFrom(0)),
  ifAbsent: is.boolean,
  ...CALL,
};

/** The result of {@link Coordinator.put}. */
export interface PutResult {
  /** The revision of the write. */
  readonly revision: number;
}

/** The result of {@link Coordinator.delete}. */
export interface DeleteResult {
  /** The number of deleted keys. */
  readonly deleted: number;
  /** The revision of the cluster after the call. */
  readonly revision: number;
}

const DEFAULT_PAGE_SIZE = 1_000;

export async function get<T>(
  context: Context,
  codec: Decoder<T>,
  key: Key,
  options: ReadOptions = {},
): Promise<Entry<T> | undefined> {
  checkArgument('the key of get', key, is.bytes);
  checkOptions('get', options, READ);
  const { serializable = false, revision = 0 } = options;
  return run(context, options, async ({ request }) => {
    const [kv] = (await context.client.get(key, { serializable, revision }, request)).kvs;
    return kv && toEntry(kv, codec);
  });
}

export async function list<T>(
  context: Context,
  codec: Decoder<T>,
  prefix: Key,
  options: ListOptions = {},
): Promise<Entry<T>[]> {
  checkListing('list', prefix, options);
  return toArray(readAll(context, prefix, options, (kv) => toEntry(kv, codec)));
}

export async function keys(
  context: Context,
  prefix: Key,
  options: ListOptions = {},
): Promise<string[]> {
  checkListing('keys', prefix, options);
  const withoutValues = { ...options, keysOnly: true };
  return toArray(readAll(context, prefix, withoutValues, ({ key }) => key.toString('utf8')));
}

export function scan<T>(
  context: Context,
  codec: Decoder<T>,
  prefix: Key,
  options: ListOptions = {},
): AsyncIterable<Entry<T>> {
  checkListing('scan', prefix, options);
  return readAll(context, prefix, options, (kv) => toEntry(kv, codec));
}

function checkListing(owner: string, prefix: Key, options: ListOptions): void {
  checkArgument(`the prefix of ${owner}`, prefix, is.bytes);
  checkOptions(owner, options, LIST);
}

async function toArray<Item>(items: AsyncIterable<Item>): Promise<Item[]> {
  const all = [];
  for await (const item of items) all.push(item);
  return all;
}

/** Reads all pages at one revision: the requested revision, or else the first page's. */
async function* readAll<Item>(
  context: Context,
  prefix: Key,
  options: ListOptions & { readonly keysOnly?: boolean },
  toItem: (kv: KeyValue) => Item,
): AsyncGenerator<Item, void, undefined> {
  const { pageSize = DEFAULT_PAGE_SIZE, limit = Infinity, keysOnly = false, order } = options;
  const { timeoutMs = context.defaultTimeoutMs, revision = 0, serializable = false } = options;
  if (limit <= 0) return;
  const { key, rangeEnd } = prefixRange(prefix);
  // NONE returns keys in ascending order without the cost of sorting.
  const sortOrder = order === 'descending' ? 'DESCEND' : 'NONE';
  const range = { rangeEnd, revision, serializable, keysOnly, limit, sortOrder } as const;
  const operation = new Operation(context, options);
  try {
    operation.signal.throwIfAborted();
    const call = { ...operation.request, timeoutMs };
    for await (const { kvs } of pagesOf(context.client, key, range, call, pageSize)) {
      for (const kv of kvs) yield toItem(kv);
    }
  } catch (thrown) {
    throw operation.errorFor(thrown);
  } finally {
    operation.end();
  }
}

export async function put<T>(
  context: Context,
  codec: Encoder<T>,
  key: Key,
  value: T,
  options: PutOptions = {},
): Promise<PutResult> {
  checkArgument('the key of put', key, is.bytes);
  checkOptions('put', options, PUT);
  const { lease, ttlMs } = options;
  const bytes = encodeValue(key, value, codec);
  if (ttlMs !== undefined && lease !== undefined) {
    throw badArgument('a key has one lease: give ttlMs or lease, not both');
  }
  return run(context, options, async (operation) => {
    const leaseId =
      ttlMs === undefined ? leaseIdOf(lease) : await grantOnce(context, ttlMs, operation);
    try {
      return await putOnce(context, operation, key, bytes, leaseId, options);
    } catch (thrown) {
      // If the put may have been applied, revoking the lease would delete the key.
      const maybeApplied = thrown instanceof ClientError && thrown.maybeApplied;
      if (ttlMs !== undefined && !maybeApplied) void revoke(context, leaseId);
      return rethrowAsLost(thrown);
    }
  });
}

async function putOnce(
  { client }: Context,
  { request }: Operation,
  key: Key,
  value: Bytes,
  lease: bigint,
  { ifRevision, ifAbsent = false }: PutOptions,
): Promise<PutResult> {
  if (!ifAbsent && ifRevision === undefined) {
    return { revision: (await client.put(key, value, { lease }, request)).header.revision };
  }
  const conditions = [
    ...(ifAbsent ? [isCreatedAt(key, 0)] : []),
    ...(ifRevision === undefined ? [] : [compare(key, 'modRevision', '=', ifRevision)]),
  ];
  const txn = { compare: conditions, success: [opPut(key, value, { lease })] };
  const { header, succeeded } = await client.txn(txn, request);
  if (succeeded) return { revision: header.revision };
  const wanted = ifAbsent ? 'absent' : `at revision ${ifRevision}`;
  throw new CoordinationError('COORDINATION_CONFLICT', `key ${keyText(key)} is not ${wanted}`);
}

export async function remove(
  context: Context,
  target: Key | Prefix,
  call: Call = {},
): Promise<DeleteResult> {
  checkArgument('the key of delete', target, KEY_OR_PREFIX);
  checkOptions('delete', call, CALL);
  const { key, rangeEnd } = rangeOf(target);
  const { deleted, header } = await run(context, call, ({ request }) =>
    context.client.del(key, { rangeEnd }, request),
  );
  return { deleted, revision: header.revision };
}

export async function update<T, Input>(
  context: Context,
  codec: Codec<T, Input>,
  key: Key,
  change: (old: T | undefined) => Input | Promise<Input>,
  call: Call = {},
): Promise<Entry<T>> {
  checkArgument('the key of update', key, is.bytes);
  checkArgument('the change of update', change, is.function);
  checkOptions('update', call, CALL);
  return run(context, call, (operation) => swap(context, operation, codec, key, change));
}

/**
 * Repeats a compare-and-swap until no other client has written in between. The key keeps its lease.
 * Errors with `maybeApplied` are not retried, because `change` could be applied twice.
 */
export async function swap<T, Input>(
  { client }: Context,
  operation: Operation,
  codec: Codec<T, Input>,
  key: Key,
  change: (old: T | undefined) => Input | Promise<Input>,
): Promise<Entry<T>> {
  let [old] = (await client.get(key, {}, operation.request)).kvs;
  for (;;) {
    const value = encodeValue(key, await change(old && decodeValue(old, codec)), codec);
    const { succeeded, header, responses } = await client.txn(
      {
        compare: [compare(key, 'modRevision', '=', old?.modRevision ?? 0)],
        success: [opPut(key, value, { ignoreLease: old !== undefined })],
        failure: [opGet(key)],
      },
      operation.request,
    );
    if (succeeded) {
      const { revision: modRevision } = header;
      const { createRevision = modRevision, version = 0, lease = 0n } = old ?? {};
      const written = { key: toBuffer(key), value: toBuffer(value), lease };
      return toEntry({ ...written, modRevision, createRevision, version: version + 1 }, codec);
    }
    [old] = kvsOf(responses[0]);
  }
}
