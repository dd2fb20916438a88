import assert from 'node:assert/strict';
import { test } from 'node:test';
import fc from 'fast-check';
import { exclusiveEnd, type KeyRange } from '../../../src/kv/key.js';
import { KeySet } from '../../../src/kv/key-set.js';

const KEYS = 'abcdefg\xff';
const anyRange = fc.record({
  key: fc.constantFrom(...KEYS),
  rangeEnd: fc.constantFrom('', '\0', ...KEYS),
});

test('covers a range if and only if it covers each of its keys', () => {
  const holds = ({ key, rangeEnd }: KeyRange, probe: string) => {
    const end = exclusiveEnd(key, rangeEnd);
    return probe >= key && (end === null || probe < end);
  };
  // Keys at each letter, between two letters, and after the last one.
  const probes = [...KEYS].flatMap((key) => [key, `${key}\0`, `${key}m`]);
  fc.assert(
    fc.property(fc.array(anyRange, { maxLength: 6 }), anyRange, (permitted, request) => {
      const wanted = probes.filter((probe) => holds(request, probe));
      if (wanted.length === 0) wanted.push(request.key);
      const expected = wanted.every((probe) => permitted.some((range) => holds(range, probe)));
      const set = new KeySet(permitted.slice(0, 2));
      set.addAll(new KeySet(permitted.slice(2)));
      assert.equal(set.covers(request), expected);
    }),
    { numRuns: 2000 },
  );
});
