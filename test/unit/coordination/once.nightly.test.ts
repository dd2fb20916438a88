import assert from 'node:assert/strict';
import { test } from 'node:test';
import { world } from './support.js';

test('at most 1,000 records share a lease', async () => {
  const { cluster, join } = await world();
  const { coordinator } = join();
  const record = (key: string) => coordinator.once(key, () => 0, { keepMs: 60_000 });
  for (let count = 0; count < 1_000; count++) await record(`k${count}`);
  assert.equal(cluster.leases.size, 1);
  await record('last');
  assert.equal(cluster.leases.size, 2);
});
