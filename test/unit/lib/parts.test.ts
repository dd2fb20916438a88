import assert from 'node:assert/strict';
import { test } from 'node:test';
import fc from 'fast-check';
import {
  allocateSingleUse,
  copyInto,
  freeIfSingleUse,
  joined,
  JOINED_PART_BYTES,
  LARGE_PART_BYTES,
  Parts,
  partsOf,
} from '../../../src/lib/parts.js';

const gather = (pieces: readonly Buffer[]) =>
  pieces.reduce((parts, piece) => parts.add(piece), new Parts());

test('a message has the bytes of its pieces in order, also if they are nested', () => {
  const size = fc.constantFrom(0, 1, 100, LARGE_PART_BYTES - 1, LARGE_PART_BYTES);
  const property = fc.property(fc.array(fc.array(size)), (groups) => {
    let fill = 0;
    const pieces = groups.map((sizes) => sizes.map((bytes) => Buffer.alloc(bytes, ++fill)));
    const message = pieces.reduce((parts, group) => parts.add(gather(group)), new Parts()).finish();
    const expected = Buffer.concat(pieces.flat());
    assert.equal(message.length, expected.length);
    assert.ok(joined(message).equals(expected));
    const target = Buffer.alloc(3 + message.length);
    copyInto(target, 3, message);
    assert.ok(target.subarray(3).equals(expected));
  });
  fc.assert(property);
});

test('copies a large piece only if it would keep a much larger buffer in memory', () => {
  const own = Buffer.alloc(LARGE_PART_BYTES);
  const view = Buffer.alloc(10 * LARGE_PART_BYTES).subarray(0, LARGE_PART_BYTES);
  const [first, second] = gather([own, view]).list;
  assert.ok(first === own);
  assert.equal(second!.buffer.byteLength, LARGE_PART_BYTES);
});

test('joins small pieces into parts of a limited size', () => {
  const pieces = Array<Buffer>((3 * JOINED_PART_BYTES) / 64).fill(Buffer.alloc(64));
  const sizes = partsOf(gather(pieces).finish()).map(({ length }) => length);
  assert.deepEqual(sizes, Array(3).fill(JOINED_PART_BYTES));
  assert.ok(Buffer.isBuffer(gather(pieces.slice(0, 10)).finish()));
});

test('frees only a large part that was allocated for a single use', () => {
  const [single, small, shared] = [
    allocateSingleUse(100_000),
    allocateSingleUse(100),
    Buffer.alloc(100_000),
  ];
  for (const part of [single, small, shared]) freeIfSingleUse(part);
  const canFree = 'transfer' in ArrayBuffer.prototype;
  assert.deepEqual(
    [single.length, small.length, shared.length],
    [canFree ? 0 : 100_000, 100, 100_000],
  );
});
