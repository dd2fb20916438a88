import assert from 'node:assert/strict';
import { test } from 'node:test';
import fc from 'fast-check';
import { Fifo } from '../../src/lib/fifo.js';

test('returns items in the order of an array', () => {
  fc.assert(
    fc.property(fc.array(fc.option(fc.integer())), (steps) => {
      const [queue, array]: [Fifo<number>, number[]] = [new Fifo(), []];
      for (const step of steps) {
        if (step === null) assert.equal(queue.shift(), array.shift());
        else queue.push(array[array.push(step) - 1] as number);
        assert.deepEqual([queue.length, queue.first], [array.length, array[0]]);
      }
      while (array.length > 0) assert.equal(queue.shift(), array.shift());
      assert.deepEqual([queue.length, queue.shift()], [0, undefined]);
    }),
  );
});
