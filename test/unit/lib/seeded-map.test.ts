import assert from 'node:assert/strict';
import { test } from 'node:test';
import fc from 'fast-check';
import { MAX_HASHED_LENGTH, SeededMap, StringSet } from '../../../src/lib/seeded-map.js';
import { bufferBytes, collectGarbage, heapBytes } from '../api/heap.js';

test('iterates in insertion order, even if it changes during the iteration', () => {
  const map = new SeededMap<number, string[]>();
  for (const key of [3, 1, 2]) map.set(key, [`v${key}`]);
  const seen: number[] = [];
  for (const [key] of map) {
    seen.push(key);
    if (key === 3 && map.delete(1)) map.set(0, ['v0']);
  }
  assert.deepEqual(seen, [3, 2, 0]);
  assert.deepEqual([...map.values()], [['v3'], ['v2'], ['v0']]);
  assert.deepEqual(
    [map.size, map.get(2), map.get(1), map.delete(1)],
    [3, ['v2'], undefined, false],
  );
});

test('behaves like a Map while it grows, shrinks and is iterated', () => {
  const anyKey = fc.oneof(fc.nat(20), fc.maxSafeInteger(), fc.bigInt(-(2n ** 63n), 2n ** 64n - 1n));
  const anyKeys = fc.array(anyKey, { minLength: 1, maxLength: 600, size: 'max' });
  const anySteps = fc.array(fc.tuple(fc.boolean(), fc.nat()), { maxLength: 600, size: 'max' });
  fc.assert(
    fc.property(anyKeys, anySteps, (keys, steps) => {
      const run = (map: Map<number | bigint, number> | SeededMap<number | bigint, number>) => {
        for (const [index, key] of keys.entries()) map.set(key, index);
        const seen: unknown[] = [];
        const remaining = [...steps];
        for (const entry of map) {
          seen.push(entry, map.size);
          if (entry[1] % 2 === 0) map.delete(entry[0]);
          for (const [isSet, value] of remaining.splice(0, 3)) {
            const key = keys[value % keys.length]!;
            if (isSet) map.set(key, value);
            else seen.push(map.delete(key));
          }
        }
        for (const key of keys) seen.push(map.get(key), map.delete(key), map.size);
        return seen;
      };
      assert.deepEqual(run(new SeededMap()), run(new Map()));
    }),
  );
});

test('a collection of the young generation frees deleted values', () => {
  const map = new SeededMap<number, Buffer>();
  const before = bufferBytes(); // moves the map to the old generation
  const [count, sizeBytes] = [200, 20_000];
  for (let key = 0; key < count; key++) {
    map.set(key, Buffer.alloc(sizeBytes));
    map.delete(key - 4);
  }
  collectGarbage({ type: 'minor' });
  collectGarbage({ type: 'minor' }); // waits until the buffers of the first collection are freed
  const kept = (process.memoryUsage().arrayBuffers - before) / sizeBytes;
  assert.ok(kept < 2 * map.size, `${kept} of ${count} values are still in memory`);
});

test('short-lived entries leave no garbage in the old generation', () => {
  const map = new SeededMap<number, null>();
  const count = 100_000;
  const useKeys = () => {
    for (let key = 0; key < count; key++) {
      map.set(key, null);
      map.delete(key - 4);
    }
  };
  useKeys(); // the compiler also allocates
  collectGarbage();
  const before = heapBytes();
  useKeys();
  collectGarbage({ type: 'minor' });
  const bytesPerKey = (process.memoryUsage().heapUsed - before) / count;
  assert.ok(bytesPerKey < 10, `each entry left ${bytesPerKey} bytes`);
});

test('a StringSet behaves like a Set, with no key, one and several', () => {
  const keys = ['', 'a', 'b', 'c'.repeat(MAX_HASHED_LENGTH + 1)];
  const change = fc.tuple(fc.constantFrom('add', 'delete'), fc.constantFrom(...keys));
  const seen = (set: StringSet | Set<string>) => [set.size, [...set], keys.map((k) => set.has(k))];
  fc.assert(
    fc.property(fc.array(change), (changes) => {
      const [set, model] = [new StringSet(), new Set<string>()];
      for (const [method, key] of changes) {
        set[method](key);
        model[method](key);
        assert.deepEqual(seen(set), seen(model));
      }
    }),
  );
});
