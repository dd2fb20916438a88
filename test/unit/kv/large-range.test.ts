import assert from 'node:assert/strict';
import { test } from 'node:test';
import { STEP_BYTES } from '../../../src/kv/steps.js';
import { joinInSteps, responseWith } from '../../../src/kv/wire/responses.js';
import {
  RangeRequest_SortOrder as SortOrder,
  RangeResponse,
} from '../../../src/rpc/generated/etcdserverpb.js';
import { Driver } from './support.js';

test('a range of several MiB returns each key once, and obeys limit and order', async () => {
  const driver = await Driver.start();
  const keys = [...'abcdefghijklmnopqrst'];
  for (const key of keys) driver.put(key, key.repeat(400_000));
  for (const limit of [0, 3, 4, 19, 20]) {
    for (const sortOrder of [SortOrder.NONE, SortOrder.DESCEND]) {
      const { body } = driver.range({ key: 'a', rangeEnd: 'z', limit, sortOrder });
      const { kvs, more, count } = RangeResponse.decode(body);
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

for (const size of [26, 44]) {
  test(`copies a large body in steps, and not again for a header of ${size} bytes`, () => {
    const parts = Array.from({ length: 6 }, (_, place) => Buffer.alloc(STEP_BYTES / 2, place));
    const joining = joinInSteps(parts);
    assert.deepEqual([joining.next().done, joining.next().done], [false, false]);
    const body = joining.next().value!;

    const first = responseWith(size, body).fill('a', 0, size);
    assert.ok(first.buffer === body.buffer);
    // Another response with the same body must not overwrite this header.
    const second = responseWith(4, body).fill('b', 0, 4);
    assert.ok(first.equals(Buffer.concat([Buffer.alloc(size, 'a'), ...parts])));
    assert.ok(second.equals(Buffer.concat([Buffer.alloc(4, 'b'), ...parts])));
  });
}
