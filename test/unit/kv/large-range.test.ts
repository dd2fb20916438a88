import assert from 'node:assert/strict';
import { test } from 'node:test';
import { ResponseEncoder } from '../../../src/api/services/handler.js';
import { STEP_BYTES } from '../../../src/kv/steps.js';
import { joinInSteps } from '../../../src/kv/wire/responses.js';
import { joined, partsOf } from '../../../src/lib/parts.js';
import {
  RangeRequest_SortOrder as SortOrder,
  RangeResponse,
} from '../../../src/rpc/generated/etcdserverpb.js';
import { startLeader } from '../member/support.js';
import { Driver } from './support.js';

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

test('joins the parts of a large response in steps', () => {
  const parts = Array.from({ length: 6 }, (_, place) => Buffer.alloc(STEP_BYTES / 2, place));
  const joining = joinInSteps(parts);
  assert.deepEqual([joining.next().done, joining.next().done], [false, false]);
  assert.ok(joining.next().value!.equals(Buffer.concat(parts)));
});
