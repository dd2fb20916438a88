import assert from 'node:assert/strict';
import { test } from 'node:test';
import { ResponseEncoder } from '../../../src/api/services/handler.js';
import { CommandKind } from '../../../src/kv/commands.js';
import { KeyHistory } from '../../../src/kv/key-history.js';
import { STEP_BYTES } from '../../../src/kv/steps.js';
import { joinInSteps } from '../../../src/kv/wire/responses.js';
import { joined, LARGE_PART_BYTES, partsOf } from '../../../src/lib/parts.js';
import {
  DeleteRangeRequest,
  RangeRequest_SortOrder as SortOrder,
  RangeResponse,
  TxnRequest,
} from '../../../src/rpc/generated/etcdserverpb.js';
import { startLeader } from '../member/support.js';
import { Driver, rangeOf, txnOf } from './support.js';

test('a range of several MiB returns each key once, and obeys limit and order', async () => {
  const driver = await Driver.start();
  const keys = [...'abcdefghijklmnopqrst'];
  for (const key of keys) driver.put(key, key.repeat(400_000));
  for (const limit of [0, 3, 4, 19, 20]) {
    for (const sortOrder of [SortOrder.NONE, SortOrder.DESCEND]) {
      const { body } = driver.range({ key: 'a', rangeEnd: 'z', limit, sortOrder });
      const { kvs, more, count } = RangeResponse.decode(joined(body));
      const expected = (sortOrder === SortOrder.NONE ? keys : keys.toReversed()).slice(
        0,
        limit || undefined,
      );
      const found = kvs.map(({ value }) =>
        expected.find((key) => value.equals(Buffer.alloc(400_000, key))),
      );
      assert.deepEqual(
        { found, more, count },
        { found: expected, more: expected.length < 20, count: 20 },
      );
    }
  }
});

test('builds a large response in steps, and does not copy it again for its header', async (t) => {
  const { member } = await startLeader(t);
  const driver = await Driver.start();
  for (const key of 'abcdefghijklmnopqrst') driver.put(key, key.repeat(400_000));
  const result = driver.range({ key: 'a', rangeEnd: 'z' });
  const parts = partsOf(result.body);
  assert.ok(parts.every(({ length }) => length <= STEP_BYTES));

  const encoder = new ResponseEncoder(member);
  const first = encoder.gather(result);
  // Another response with the same body must not overwrite the header of the first.
  const second = encoder.gather({ ...result, revision: 2 ** 40 });
  assert.ok(parts.every((part) => partsOf(first).includes(part)));
  assert.ok(joined(first).equals(encoder.encode(result.revision, joined(result.body))));
  assert.ok(joined(second).equals(encoder.encode(2 ** 40, joined(result.body))));
});

test('the depth of a transaction does not multiply the copies of its response', async (t) => {
  const driver = await Driver.start();
  driver.put('large', 'v'.repeat(LARGE_PART_BYTES + 1000));
  driver.put('small', 'v'.repeat(LARGE_PART_BYTES - 1000));
  let request = txnOf({
    success: Array.from({ length: 20 }, (_, index) => ({
      request: { case: 'requestRange', value: rangeOf({ key: index % 2 ? 'small' : 'large' }) },
    })),
  });
  for (let depth = 0; depth < 20; depth++) {
    request = txnOf({ success: [{ request: { case: 'requestTxn', value: request } }] });
  }
  const encoded = TxnRequest.encode(request);
  const { mock } = t.mock.method(Buffer, 'concat');
  const { body } = driver.done(CommandKind.txn, encoded);
  const copiedBytes = mock.calls.reduce((sum, { result }) => sum + result!.length, 0);
  assert.ok(body.length > 20 * LARGE_PART_BYTES);
  assert.ok(copiedBytes < body.length, `${copiedBytes} bytes were copied for ${body.length}`);
});

test('the previous values of a deletion hold little more memory than their size', async () => {
  const driver = await Driver.start();
  for (let i = 0; i < 3000; i++) driver.put(`k${i}`, 'v'.repeat(1000));
  const request = DeleteRangeRequest.encode({ key: 'k', rangeEnd: 'l', prevKv: true });
  const { body } = driver.done(CommandKind.deleteRange, request);
  const heldBytes = partsOf(body).reduce((sum, { buffer }) => sum + buffer.byteLength, 0);
  // The first and the last part can be views of Node's pool, whose size depends on its version.
  const allowedBytes = body.length + 2 * Buffer.poolSize;
  assert.ok(heldBytes <= allowedBytes, `${heldBytes} bytes are held for ${body.length}`);
});

test('joins the parts of a large response in steps', () => {
  const parts = Array.from({ length: 6 }, (_, index) => Buffer.alloc(STEP_BYTES / 2, index));
  const joining = joinInSteps(parts);
  assert.deepEqual([joining.next().done, joining.next().done], [false, false]);
  assert.ok(joining.next().value!.equals(Buffer.concat(parts)));
});

test('the pages of an older revision have exact counts, and visit each key about twice', async (t) => {
  const driver = await Driver.start();
  const total = 1000;
  for (let number = 0; number < total; number++) driver.put(`k${1000 + number}`, '');
  const { revision } = driver.machine;
  driver.put('k1500x', '');
  driver.done(CommandKind.deleteRange, DeleteRangeRequest.encode({ key: 'k17', rangeEnd: 'k18' }));
  const visits = t.mock.method(KeyHistory.prototype, 'livePositionAt').mock;
  // The filter passes over the first five keys.
  const request = { rangeEnd: 'l', revision, limit: 50, minModRevision: 7 };
  for (let key = 'k', left = total, more = true; more;) {
    const page = RangeResponse.decode(joined(driver.range({ ...request, key }).body));
    assert.equal(page.count, left);
    const last = page.kvs.at(-1)!.key.toString();
    [key, left, more] = [`${last}\0`, 1999 - Number(last.slice(1)), page.more];
  }
  assert.ok(visits.callCount() < 2.1 * total, `${visits.callCount()} visits`);
});

test('descending pages visit each key about once, also at an old revision', async (t) => {
  const driver = await Driver.start();
  const keys = Array.from({ length: 2_000 }, (_, n) => `k${1000 + n}`);
  for (const key of ['j', ...keys, 'l']) driver.put(key, '');
  const { revision } = driver.range({ key: 'j' });
  driver.put('k2000x', 'later');
  const visits = t.mock.method(KeyHistory.prototype, 'livePositionAt').mock;
  const found: string[] = [];
  for (let more = true; more;) {
    const page = { rangeEnd: found.at(-1) ?? 'l', limit: 50, sortOrder: SortOrder.DESCEND };
    const response = RangeResponse.decode(
      joined(driver.range({ key: 'k', revision, ...page }).body),
    );
    assert.equal(response.count, keys.length - found.length);
    found.push(...response.kvs.map(({ key }) => key.toString()));
    ({ more } = response);
  }
  assert.deepEqual(found, keys.toReversed());
  assert.ok(visits.callCount() < 3 * keys.length, `${visits.callCount()} visits`);
});
