import { ClientError } from '../client/errors.js';
import { compare, kvsOf, opGet, opPut } from '../client/messages.js';
import { pagesOf } from '../client/ranges.js';
import type { Bytes } from '../client/types.js';
import { formatPaddedId } from '../lib/ids.js';
import { type Context, Operation, run } from './context.js';
import { badArgument, CoordinationError } from './errors.js';
import { grantOnce, type Lease, revoke } from './lease.js';
import type { Call, Encoding, Entry, Key, ListOptions, ReadOptions } from './types.js';
import {
  decodeValue,
  encodeValue,
  isCreatedAt,
  keyText,
  prefixRange,
  rangeOf,
  toEntry,
} from './values.js';

export interface PutOptions extends Call {
  readonly encoding?: Encoding;
  /** The key expires after this time. Rounded up to seconds, and to the server's minimum. */
  readonly ttlMs?: number;
  readonly lease?: Lease;
  /** Writes only if the key has this revision. Otherwise rejects with COORDINATION_CONFLICT. */
  readonly ifRevision?: number;
  /** Writes only if the key does not exist. Otherwise rejects with COORDINATION_CONFLICT. */
  readonly ifAbsent?: boolean;
}

const DEFAULT_PAGE_SIZE = 1_000;

export function get<T>(
  context: Context,
  key: Key,
  options: ReadOptions = {},
): Promise<Entry<T> | undefined> {
  const { serializable = false, revision = 0, encoding = context.encoding } = options;
  return run(context, options, async ({ request }) => {
    const [kv] = (await context.client.get(key, { serializable, revision }, request)).kvs;
    return kv && toEntry<T>(kv, encoding);
  });
}

/** Reads all pages at the same revision: the requested one, or that of the first page. */
export async function* list<T>(
  context: Context,
  prefix: Key,
  options: ListOptions = {},
): AsyncGenerator<Entry<T>, void, undefined> {
  const {
    pageSize = DEFAULT_PAGE_SIZE,
    limit = Infinity,
    encoding = context.encoding,
    keysOnly = false,
  } = options;
  const {
    timeoutMs = context.defaultTimeoutMs,
    revision = 0,
    serializable = false,
    order,
  } = options;
  if (!(pageSize >= 1)) throw badArgument(`a page of ${pageSize} keys holds none`);
  if (limit <= 0) return;
  const { key, rangeEnd } = prefixRange(prefix);
  // NONE is ascending, without sorting.
  const sortOrder = order === 'descending' ? 'DESCEND' : 'NONE';
  const range = { rangeEnd, revision, serializable, keysOnly, limit, sortOrder } as const;
  const operation = new Operation(context, options);
  try {
    operation.signal.throwIfAborted();
    for await (const { kvs } of pagesOf(
      context.client,
      key,
      range,
      { ...operation.request, timeoutMs },
      pageSize,
    )) {
      for (const kv of kvs) yield toEntry<T>(kv, encoding, keysOnly);
    }
  } catch (thrown) {
    throw operation.errorFor(thrown);
  } finally {
    operation.end();
  }
}

export async function put(
  context: Context,
  key: Key,
  value: unknown,
  options: PutOptions = {},
): Promise<{ readonly revision: number }> {
  const { lease, ttlMs, encoding = context.encoding } = options;
  const bytes = encodeValue(value, encoding);
  if (ttlMs !== undefined && lease !== undefined) {
    throw badArgument('a key has one lease: give ttlMs or lease, not both');
  }
  return run(context, options, async (operation) => {
    if (ttlMs === undefined) {
      return putOnce(context, operation, key, bytes, leaseIdOf(lease), options);
    }
    const leaseId = await grantOnce(context, ttlMs, operation);
    try {
      return await putOnce(context, operation, key, bytes, leaseId, options);
    } catch (thrown) {
      // If the put may have been applied, revoking the lease would delete the key.
      if (!(thrown instanceof ClientError && thrown.maybeApplied)) void revoke(context, leaseId);
      throw thrown;
    }
  });
}

/** @throws CoordinationError COORDINATION_LEASE_LOST */
export function leaseIdOf(lease: Lease | undefined): bigint {
  lease?.throwIfLost();
  return lease?.leaseId ?? 0n;
}

async function putOnce(
  { client }: Context,
  { request }: Operation,
  key: Key,
  value: Bytes,
  lease: bigint,
  { ifRevision, ifAbsent = false }: PutOptions,
): Promise<{ readonly revision: number }> {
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
  keys: Key | { readonly prefix: Key },
  call: Call = {},
): Promise<{ readonly deleted: number; readonly revision: number }> {
  const { key, rangeEnd } = rangeOf(keys);
  const { deleted, header } = await run(context, call, ({ request }) =>
    context.client.del(key, { rangeEnd }, request),
  );
  return { deleted, revision: header.revision };
}

/**
 * Compares and swaps until no other client has written in between. The key keeps its lease. Errors
 * with `maybeApplied` are not retried, because `change` could be applied twice.
 */
export function update<T>(
  context: Context,
  key: Key,
  change: (old: T | undefined) => T | Promise<T>,
  options: Call & { readonly encoding?: Encoding } = {},
): Promise<Entry<T>> {
  const { client } = context;
  const { encoding = context.encoding } = options;
  return run(context, options, async (operation) => {
    let [old] = (await client.get(key, {}, operation.request)).kvs;
    for (;;) {
      const value = await change(old && decodeValue<T>(old, encoding));
      const response = await client.txn(
        {
          compare: [compare(key, 'modRevision', '=', old?.modRevision ?? 0)],
          success: [opPut(key, encodeValue(value, encoding), { ignoreLease: old !== undefined })],
          failure: [opGet(key)],
        },
        operation.request,
      );
      if (!response.succeeded) {
        [old] = kvsOf(response.responses[0]);
        continue;
      }
      const { revision } = response.header;
      const entry = {
        key: keyText(key),
        value,
        revision,
        createRevision: old?.createRevision ?? revision,
      };
      const lease =
        old === undefined || old.lease === 0n ? {} : { lease: formatPaddedId(old.lease) };
      return { ...entry, version: (old?.version ?? 0) + 1, ...lease };
    }
  });
}
