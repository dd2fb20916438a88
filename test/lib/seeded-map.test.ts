import assert from 'node:assert/strict';
import { test } from 'node:test';
import { SeededMap } from '../../src/lib/seeded-map.js';
import { bufferBytes, collectGarbage } from '../api/heap.js';

test('iterates in the order of insertion, also over changes that happen meanwhile', () => {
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
