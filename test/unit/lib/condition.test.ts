import assert from 'node:assert/strict';
import { test } from 'node:test';
import { Condition } from '../../../src/lib/condition.js';
import { ManualClock } from '../../support/manual-clock.js';

test('a waiter that times out does not wake the others', async (t) => {
  const [condition, clock] = [new Condition(), new ManualClock()];
  const isDone = t.mock.fn(() => false);
  const waits = [100, 200, 300].map((ms) => condition.waitUntil(isDone, clock, ms));
  await clock.run(300);
  await Promise.all(waits);
  assert.equal(isDone.mock.callCount(), 3);
});
