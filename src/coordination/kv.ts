import { opDelete, opGet, opPut, rangeResult } from '../client/messages.js';
import { pagesOf, toBuffer } from '../client/ranges.js';
import type { Bytes, KeyValue } from '../client/types.js';
import { is, type Rules } from '../lib/options.js';
import { CALL, checkArgument, checkCall, KEY_OR_PREFIX } from './arguments.js';
import type { Codec } from './codecs.js';
import { type Context, type Operation, run, runIterator } from './context.js';
import { badArgument, CoordinationError, timedOut } from './errors.js';
import { LEASE, type Lease, requireLeaseId, rethrowAsLost } from './lease.js';
import { withSharedLease } from './shared-leases.js';
import type { Call, Entry, Key, Prefix } from './types.js';
import {
  decodeAfterWrite,
  decodeForUpdate,
  encodeValue,
  isCreatedAt,
  isModifiedAt,
  keyText,
  prefixRange,
  toEntry,
  toRange,
} from './values.js';
import { runSerially } from './wait.js';

/** The options of {@link Coordinator.get}. */
export interface ReadOptions extends Call {
  /**
   * Reads from one member's local data, which may be stale. Such a read is faster, and works
   * without a quorum.
   */
  readonly serializable?: boolean | undefined;
  /**
   * Reads the state at this revision. If the revision is not available, the call rejects with the
   * reason `COMPACTED` or `FUTURE_REVISION`. Default: the latest revision.
   */
  readonly revision?: number | undefined;
}

const READ: Rules<ReadOptions> = { serializable: is.boolean, revision: is.integerFrom(0), ...CALL };

/**
 * The options of {@link Coordinator.list}. `timeoutMs` covers all pages of `list` and `keys`. The
 * default timeout, and the `timeoutMs` of `scan`, apply to each page.
 */
export interface ListOptions extends ReadOptions {
  /** The maximum number of keys per request. Default: 10,000. */
  readonly pageSize?: number | undefined;
  /** The maximum number of keys in total. Default: no limit. */
  readonly limit?: number | undefined;
  /** The order in which the keys are returned. Keys are compared bytewise. Default: `ascending`. */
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
   * The key expires after this time, in milliseconds. The time is rounded up to whole seconds, and
   * the server enforces a minimum, 2 seconds by default. The key can stay up to 10% or one second
   * longer, because keys with similar TTLs share a lease.
   */
  readonly ttlMs?: number | undefined;
  /** The key is deleted when this lease ends. Cannot be combined with `ttlMs`. */
  readonly lease?: Lease | undefined;
  /**
   * Writes only if the key has this revision; 0 means that the key must not exist. Passing
   * `undefined` is an error, so that `entry?.revision` cannot cause an unconditional write by
   * accident.
   */
  readonly ifRevision?: number;
  /** Writes only if the key does not exist. */
  readonly ifAbsent?: boolean | undefined;
}

const IF_REVISION = is.defined(is.integerFrom(0));

const PUT: Rules<PutOptions> = {
  ttlMs: is.positive,
  lease: LEASE,
  ifRevision: IF_REVISION,
  ifAbsent: is.boolean,
  ...CALL,
};

/** The result of {@link Coordinator.put}. */
export interface PutResult {
  /** The revision of the write. */
  readonly revision: number;
}

/** The options of {@link Coordinator.delete}. */
export interface DeleteOptions extends Call {
  /**
   * Deletes only if the key has this revision; 0 means that the key must not exist. As with `put`,
   * passing `undefined` is an error. Cannot be combined with a prefix.
   */
  readonly ifRevision?: number;
}

const DELETE: Rules<DeleteOptions> = { ifRevision: IF_REVISION, ...CALL };

/** The result of {@link Coordinator.delete}. */
export interface DeleteResult {
  /** The number of deleted keys. */
  readonly deleted: number;
  /** The revision of the cluster after the call. */
  readonly revision: number;
}

/** Reads and writes the keys of a namespace. {@link Coordinator} documents the methods. */
export class KeyStore<T, Input> {
  constructor(
    readonly context: Context,
    readonly codec: Codec<T, Input>,
  ) {}

  async get(key: Key, options: ReadOptions = {}): Promise<Entry<T> | undefined> {
    checkCall('get', { key }, options, READ);
    const { serializable = false, revision = 0 } = options;
    const { kv } = await run(this.context, options, (operation) =>
      operation.get(key, { serializable, revision }),
    );
    return kv && toEntry(kv, this.codec);
  }

  /** @param method the name of the public method that was called, for use in error messages */
  entries(method: 'list' | 'scan', prefix: Key, options?: ListOptions): AsyncIterable<Entry<T>> {
    checkCall(method, { prefix }, options, LIST);
    return this.#readAll(method, prefix, (kv) => toEntry(kv, this.codec), options);
  }

  keys(prefix: Key, options?: ListOptions): AsyncIterable<string> {
    checkCall('keys', { prefix }, options, LIST);
    return this.#readAll('keys', prefix, ({ key }) => keyText(key), options);
  }

  async put(key: Key, value: Input, options: PutOptions = {}): Promise<PutResult> {
    checkCall('put', { key }, options, PUT);
    const { lease, ttlMs } = options;
    const bytes = encodeValue(key, value, this.codec);
    if (ttlMs !== undefined && lease !== undefined) {
      throw badArgument('a key can have only one lease: pass either ttlMs or lease');
    }
    const { header } = await run(this.context, options, (operation) => {
      const send = (leaseId: bigint) => sendPut(operation, key, bytes, leaseId, options);
      if (ttlMs === undefined) return send(requireLeaseId(lease)).catch(rethrowAsLost);
      return withSharedLease(operation, { key, ttlMs, method: 'put' }, send);
    });
    return { revision: header.revision };
  }

  async delete(target: Key | Prefix, options: DeleteOptions = {}): Promise<DeleteResult> {
    checkArgument('the key of delete', target, KEY_OR_PREFIX);
    checkCall('delete', {}, options, DELETE);
    const { key, rangeEnd } = toRange(target);
    const { ifRevision } = options;
    if (ifRevision !== undefined) {
      if (rangeEnd !== undefined) {
        throw badArgument(
          'a prefix has no revision: pass ifRevision with a single key, or use txn',
        );
      }
      return run(this.context, options, (operation) => deleteAt(operation, key, ifRevision));
    }
    const { deleted, header } = await run(this.context, options, ({ request }) =>
      this.context.client.del(key, { rangeEnd }, request),
    );
    return { deleted, revision: header.revision };
  }

  /**
   * Reads the key, applies `change` and writes the result with a compare-and-swap. If another
   * client has written the key since the read, this method tries again. The key keeps its lease.
   * Errors with `maybeApplied` are not retried, because `change` could be applied twice.
   * @param ttlMs if the key has no lease, it expires after this time
   */
  async update(
    key: Key,
    change: (old: T | undefined) => Input | Promise<Input>,
    call: Call = {},
    ttlMs?: number,
  ): Promise<Entry<T>> {
    checkCall('update', { key, change }, call);
    const { context, codec } = this;
    const tooSlow = () =>
      timedOut(`the function that updates key ${keyText(key)} did not return in time`);
    return runSerially(context, key, call, async (operation) => {
      let { kv } = await operation.get(key);
      for (;;) {
        const changed = Promise.resolve(change(kv && decodeForUpdate(kv, codec)));
        const value = encodeValue(key, await operation.waitFor(changed, tooSlow), codec);
        const { isWritten, current } =
          !kv?.lease && ttlMs !== undefined
            ? await swapExpiring(operation, key, value, kv, ttlMs)
            : await swap(operation, key, value, kv);
        if (isWritten) return decodeAfterWrite('the update', () => toEntry(current, codec));
        kv = current;
      }
    });
  }

  /**
   * Reads all pages at one revision: the requested revision, or else the revision at which the
   * first page was read.
   */
  #readAll<Item>(
    method: 'list' | 'keys' | 'scan',
    prefix: Key,
    toItem: (kv: KeyValue) => Item,
    options: ListOptions = {},
  ): AsyncIterable<Item> {
    const { context } = this;
    const { pageSize, limit = Infinity, order } = options;
    const { timeoutMs = context.defaultTimeoutMs(), revision = 0, serializable = false } = options;
    const { key, rangeEnd } = prefixRange(prefix);
    // NONE returns keys in ascending order without the cost of sorting.
    const sortOrder = order === 'descending' ? 'DESCEND' : 'NONE';
    const keysOnly = method === 'keys';
    const coversAllPages = method !== 'scan' && options.timeoutMs !== undefined;
    const range = { rangeEnd, revision, serializable, keysOnly, limit, sortOrder } as const;
    return runIterator(context, options, async function* ({ request, series }) {
      if (limit <= 0) return;
      const call = coversAllPages ? series : { ...request, timeoutMs };
      const pages = pagesOf(context.client, key, range, call, pageSize);
      for await (const { kvs } of pages) for (const kv of kvs) yield toItem(kv);
    });
  }
}

export async function toArray<Item>(items: AsyncIterable<Item>): Promise<Item[]> {
  const all = [];
  for await (const item of items) all.push(item);
  return all;
}

async function sendPut(
  operation: Operation,
  key: Key,
  value: Bytes,
  lease: bigint,
  { ifRevision, ifAbsent }: PutOptions,
) {
  const compare = ifAbsent ? [isCreatedAt(key, 0)] : [];
  if (ifRevision !== undefined) compare.push(isModifiedAt(key, ifRevision));
  if (compare.length === 0) {
    return operation.context.client.put(key, value, { lease }, operation.request);
  }
  const response = await operation.txn({ compare, success: [opPut(key, value, { lease })] });
  if (response.succeeded) return response;
  throw conflict(key, ifAbsent ? 'absent' : `at revision ${ifRevision}`);
}

async function deleteAt(operation: Operation, key: Key, revision: number): Promise<DeleteResult> {
  const txn = { compare: [isModifiedAt(key, revision)], success: [opDelete(key)] };
  const { succeeded, header } = await operation.txn(txn);
  if (!succeeded) throw conflict(key, `at revision ${revision}`);
  return { deleted: revision === 0 ? 0 : 1, revision: header.revision };
}

function conflict(key: Key, expected: string): CoordinationError {
  return new CoordinationError('COORDINATION_CONFLICT', `key ${keyText(key)} is not ${expected}`);
}

/** The outcome of a compare-and-swap, and the key as it is afterwards. */
type Swapped =
  | { readonly isWritten: true; readonly current: KeyValue }
  | { readonly isWritten: false; readonly current: KeyValue | undefined };

/**
 * Writes the key if it is still `old`.
 * @param newLease the lease for a key that has none
 */
async function swap(
  operation: Operation,
  key: Key,
  value: Bytes,
  old: KeyValue | undefined,
  newLease = 0n,
): Promise<Swapped> {
  const { succeeded, header, responses } = await operation.txn({
    compare: [isModifiedAt(key, old?.modRevision)],
    success: [opPut(key, value, old?.lease ? { ignoreLease: true } : { lease: newLease })],
    failure: [opGet(key)],
  });
  if (!succeeded) return { isWritten: false, current: rangeResult(responses[0])[0] };
  const { revision: modRevision } = header;
  const { createRevision = modRevision, version = 0 } = old ?? {};
  const written = { key: toBuffer(key), value: toBuffer(value), lease: old?.lease || newLease };
  const current = { ...written, modRevision, createRevision, version: version + 1 };
  return { isWritten: true, current };
}

/** Like `swap` for a key that has no lease, and must expire after `ttlMs`. */
async function swapExpiring(
  operation: Operation,
  key: Key,
  value: Bytes,
  old: KeyValue | undefined,
  ttlMs: number,
): Promise<Swapped> {
  let refused: Swapped | undefined;
  try {
    return await withSharedLease(operation, { key, ttlMs, method: 'put' }, async (lease) => {
      const swapped = await swap(operation, key, value, old, lease);
      if (swapped.isWritten) return swapped;
      // An error tells `withSharedLease` that the lease got no key, and can be revoked.
      refused = swapped;
      throw conflict(key, 'unchanged');
    });
  } catch (thrown) {
    if (refused === undefined) throw thrown;
    return refused;
  }
}
