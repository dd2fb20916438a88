import type { Bytes, CallOptions, GetRequestOptions, GetResponse, KeyValue } from './types.js';

export function toBuffer(bytes: Bytes): Buffer {
  if (typeof bytes === 'string') return Buffer.from(bytes, 'utf8');
  return Buffer.isBuffer(bytes)
    ? bytes
    : Buffer.from(bytes.buffer, bytes.byteOffset, bytes.byteLength);
}

/**
 * If `rangeEnd` is this byte, the range has no upper bound. If both `key` and `rangeEnd` are this
 * byte, the range covers all keys.
 */
export const ZERO_BYTE = Buffer.of(0);

/**
 * Returns the `rangeEnd` that selects all keys with this prefix. Like clientv3's
 * `GetPrefixRangeEnd`, it drops any trailing 0xff bytes, and increments the last remaining byte.
 */
export function prefixEnd(prefix: Bytes): Buffer {
  const end = Buffer.from(toBuffer(prefix));
  const position = end.findLastIndex((byte) => byte < 0xff);
  if (position < 0) return ZERO_BYTE;
  end[position] = end.readUInt8(position) + 1;
  return end.subarray(0, position + 1);
}

/** Returns the range of all keys with this prefix. An empty prefix selects all keys. */
export function prefixRange(prefix: Bytes): { readonly key: Buffer; readonly rangeEnd: Buffer } {
  return prefix.length === 0
    ? { key: ZERO_BYTE, rangeEnd: ZERO_BYTE }
    : { key: toBuffer(prefix), rangeEnd: prefixEnd(prefix) };
}

/** The number of keys per page adapts so that the page size stays between these two limits. */
const SMALL_PAGE_BYTES = 1024 * 1024;
const LARGE_PAGE_BYTES = 4 * 1024 * 1024;
export const FIRST_PAGE_KEYS = 100;
const MAX_PAGE_KEYS = 10_000;

/**
 * Returns how many keys to request for the next page. `keys` is the number of keys that the
 * previous request asked for, and `kvs` is what that request returned.
 */
export function nextPageKeys(keys: number, kvs: readonly KeyValue[], most = MAX_PAGE_KEYS): number {
  const bytes = kvs.reduce((sum, { key, value }) => sum + key.length + value.length, 0);
  if (bytes > LARGE_PAGE_BYTES) return Math.ceil(keys / 2);
  return bytes < SMALL_PAGE_BYTES ? Math.min(keys * 2, most) : keys;
}

/** The part of a client that {@link pagesOf} needs. */
export interface RangeReader {
  /** See {@link Client.get}. */
  get(key: Bytes, options: GetRequestOptions, call?: CallOptions): Promise<GetResponse>;
}

/**
 * Reads a range of any size page by page, in key order. All pages are read at the same revision.
 * @param maxPageKeys the largest number of keys per page
 */
export async function* pagesOf(
  client: RangeReader,
  key: Bytes,
  options: GetRequestOptions,
  call?: CallOptions,
  maxPageKeys = MAX_PAGE_KEYS,
): AsyncGenerator<GetResponse, void, undefined> {
  let { revision = 0, rangeEnd } = options;
  let from = key;
  let left = options.limit || Infinity;
  for (let keys = Math.min(FIRST_PAGE_KEYS, maxPageKeys); ;) {
    const page = await client.get(
      from,
      { ...options, rangeEnd, revision, limit: Math.min(keys, left) },
      call,
    );
    yield page;
    const last = page.kvs.at(-1);
    left -= page.kvs.length;
    if (!page.more || last === undefined || left === 0) return;
    revision ||= page.header.revision;
    if (options.sortOrder === 'DESCEND') rangeEnd = last.key;
    else from = Buffer.concat([last.key, ZERO_BYTE]);
    keys = nextPageKeys(keys, page.kvs, maxPageKeys);
  }
}
