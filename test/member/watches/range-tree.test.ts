import assert from 'node:assert/strict';
import { test } from 'node:test';
import fc from 'fast-check';
import { type Interval, RangeTree } from '../../../src/member/watches/watch-index.js';

interface Item extends Interval {
  readonly id: number;
}

const compare = (a: Item, b: Item) => (a.from === b.from ? a.id - b.id : a.from < b.from ? -1 : 1);
const key = fc.string({ unit: fc.constantFrom('a', 'b', 'c'), maxLength: 3 });

test('finds the same ranges as a linear search, after random additions and removals', () => {
  const ranges = fc.array(
    fc.record({ from: key, end: fc.option(key, { freq: 5 }), stays: fc.boolean() }),
  );
  fc.assert(
    fc.property(ranges, fc.array(key), (given, keys) => {
      const tree = new RangeTree<Item>(compare);
      const items = given.map((range, id) => ({ ...range, id }));
      for (const item of items) tree.add(item);
      for (const item of items) if (!item.stays) tree.remove(item);
      for (const wanted of keys) {
        const found: number[] = [];
        tree.visit(wanted, ({ id }) => found.push(id));
        const expected = items.filter(
          ({ from, end, stays }) => stays && from <= wanted && (end === null || wanted < end),
        );
        assert.deepEqual(found.sort(), expected.map(({ id }) => id).sort());
      }
    }),
  );
});

test('finds one of ten thousand disjoint ranges in logarithmic time', () => {
  const tree = new RangeTree<Item>(compare);
  let looks = 0;
  for (let id = 0; id < 10_000; id++) {
    const from = String(id).padStart(5, '0');
    tree.add({
      id,
      get from() {
        looks++;
        return from;
      },
      end: `${from}x`,
    });
  }
  looks = 0;
  const found: number[] = [];
  tree.visit('05000a', ({ id }) => found.push(id));
  assert.deepEqual(found, [5000]);
  assert.ok(looks < 100, `looked at ${looks} ranges`);
});
