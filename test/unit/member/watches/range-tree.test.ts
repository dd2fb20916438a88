import assert from 'node:assert/strict';
import { test } from 'node:test';
import fc from 'fast-check';
import { NO_END } from '../../../../src/kv/key.js';
import type { WatchGroup } from '../../../../src/member/watches/watch.js';
import { RangeTree } from '../../../../src/member/watches/watch-index.js';

const group: WatchGroup = {
  name: '',
  from: '',
  end: '',
  isRange: true,
  noPut: false,
  noDelete: false,
  watches: new Set(),
};
const key = fc.string({ unit: fc.constantFrom('a', 'b', 'c'), maxLength: 3 });

test('finds the same ranges as a linear search, after random additions and removals', () => {
  const ranges = fc.array(
    fc.record({ from: key, end: fc.option(key, { freq: 5, nil: NO_END }), stays: fc.boolean() }),
  );
  fc.assert(
    fc.property(ranges, fc.array(key), (given, keys) => {
      const tree = new RangeTree();
      const items = given.map((range, id) => ({ ...group, ...range, name: String(id) }));
      for (const item of items) tree.add(item);
      for (const item of items) if (!item.stays) tree.remove(item);
      for (const wanted of keys) {
        const found: string[] = [];
        tree.visit(wanted, ({ name }) => found.push(name));
        const expected = items.filter(
          ({ from, end, stays }) => stays && from <= wanted && wanted < end,
        );
        assert.deepEqual(found.sort(), expected.map(({ name }) => name).sort());
      }
    }),
  );
});

test('finds one of ten thousand disjoint ranges in logarithmic time', () => {
  const tree = new RangeTree();
  let looks = 0;
  for (let id = 0; id < 10_000; id++) {
    const from = String(id).padStart(5, '0');
    tree.add({
      ...group,
      name: from,
      get from() {
        looks++;
        return from;
      },
      end: `${from}x`,
    });
  }
  looks = 0;
  const found: string[] = [];
  tree.visit('05000a', ({ name }) => found.push(name));
  assert.deepEqual(found, ['05000']);
  assert.ok(looks < 100, `looked at ${looks} ranges`);
});
