import assert from 'node:assert/strict';
import { test } from 'node:test';
import fc from 'fast-check';
import {
  nextPageKeys,
  pagesOf,
  prefixEnd,
  toBuffer,
  ZERO_BYTE,
} from '../../../src/client/ranges.js';
import type { Bytes, GetRequestOptions, GetResponse, KeyValue } from '../../../src/client/types.js';

test('the end of a prefix has the last byte incremented, with a carry over 0xff', () => {
  assert.deepEqual(prefixEnd('ab'), Buffer.from('ac'));
  assert.deepEqual(prefixEnd(Buffer.of(0x61, 0xff)), Buffer.of(0x62));
  assert.deepEqual(prefixEnd(Buffer.of(0xff, 0xff)), ZERO_BYTE);
});

test('only keys with the prefix are between a prefix and its end', () => {
  const bytes = fc.uint8Array({ minLength: 1, maxLength: 4 });
  fc.assert(
    fc.property(bytes, fc.uint8Array({ maxLength: 6 }), (prefix, key) => {
      const end = prefixEnd(prefix);
      const hasPrefix = Buffer.from(key.subarray(0, prefix.length)).equals(Buffer.from(prefix));
      const below = end.equals(ZERO_BYTE) || Buffer.compare(key, end) < 0;
      assert.equal(hasPrefix, Buffer.compare(key, prefix) >= 0 && below);
    }),
  );
});

test('reads a large range in pages at one revision, with more keys per page while they are small', async (t) => {
  const now = performance.now();
  t.mock.method(performance, 'now', () => now);
  const keys = Array.from({ length: 1_000 }, (_, number) =>
    Buffer.from(`k${String(number).padStart(4, '0')}`),
  );
  const limits: unknown[] = [];
  const get = async (
    key: Bytes,
    { limit = 0, revision }: GetRequestOptions = {},
  ): Promise<GetResponse> => {
    limits.push([limit, revision]);
    const rest = keys.filter((stored) => stored.compare(toBuffer(key)) >= 0);
    const fields = {
      value: Buffer.alloc(0),
      createRevision: 1,
      modRevision: 1,
      version: 1,
      lease: 0n,
    };
    const kvs = rest.slice(0, limit).map((stored) => ({ key: stored, ...fields }));
    const header = { clusterId: 1n, memberId: 1n, revision: 7, raftTerm: 1 };
    return { header, kvs, more: rest.length > kvs.length, count: rest.length };
  };
  const read: Buffer[] = [];
  for await (const { kvs } of pagesOf({ get }, 'k', { rangeEnd: 'l' })) {
    read.push(...kvs.map(({ key }) => key));
  }
  assert.deepEqual(read, keys);
  assert.deepEqual(limits, [
    [100, 0],
    [400, 7],
    [1600, 7],
  ]);
});

test('the next page is smaller after large values, and after a slow page', () => {
  const page = (keys: number, bytes: number) =>
    Array<KeyValue>(keys).fill({
      key: Buffer.alloc(1),
      value: Buffer.alloc(bytes - 1),
    } as KeyValue);
  assert.equal(nextPageKeys(page(100, 1024 * 1024), 1), 4);
  assert.equal(nextPageKeys(page(1_000, 10), 4_000), 250);
});
