import assert from 'node:assert/strict';
import { test } from 'node:test';
import { GrowingBuffer } from '../../../src/lib/growing-buffer.js';

test('holds at most four times the bytes that have arrived, and allocates little in total', () => {
  for (const announced of [5000, 65_537, 1_000_000, 1_500_001]) {
    for (const pieceBytes of [100, 16_384]) {
      const buffer = new GrowingBuffer();
      const capacities = new Set<number>();
      while (buffer.length < announced) {
        buffer.append(Buffer.alloc(Math.min(pieceBytes, announced - buffer.length)), announced);
        assert.ok(buffer.capacity <= Math.max(1024, 4 * buffer.length), `${buffer.capacity} bytes`);
        capacities.add(buffer.capacity);
      }
      const allocated = [...capacities].reduce((sum, bytes) => sum + bytes);
      assert.ok(allocated < 1.34 * announced, `${allocated} bytes for ${announced}`);
    }
  }
});
