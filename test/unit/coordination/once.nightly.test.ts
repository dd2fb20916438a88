import assert from 'node:assert/strict';
import { test } from 'node:test';
import { world } from './support.js';

test('at most 5000 records share a lease', async () => {
  const { cluster, join } = await world();
  const { coordinator } = join();
  for (let record = 0; record <= 5_000; record++) {
    await coordinator.once(`k${record}`, () => 0, { keepMs: 60_000 });
  }
  assert.equal(cluster.leases.size, 2);
});
