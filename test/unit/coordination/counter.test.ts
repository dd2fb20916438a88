import assert from 'node:assert/strict';
import { test } from 'node:test';
import { world } from './support.js';

const MINUTE = { ttlMs: 60_000 };

test('a counter expires after the TTL of the add that created it', async () => {
  const { clock, cluster, join } = await world();
  const { coordinator, channel } = join();
  const quota = coordinator.counter('quota');
  assert.equal(await quota.add(1, MINUTE), 1);
  await clock.run(59_000);
  channel.requests.length = 0;
  assert.deepEqual([await quota.add(1, MINUTE), await quota.add()], [2, 3]);
  assert.deepEqual(channel.requests, ['Range', 'Txn', 'Range', 'Txn']);
  await clock.run(3_000);
  assert.deepEqual([await cluster.keys(), cluster.leases.size], [[], 0]);
  assert.equal(await quota.add(1, MINUTE), 1);
  await coordinator.close();
  assert.equal(await cluster.valueOf('quota'), '1');
  await clock.run(65_000);
  assert.deepEqual([await cluster.keys(), cluster.leases.size], [[], 0]);
});

test('ttlMs gives an expiry to a counter that has none', async () => {
  const { clock, join } = await world();
  const total = join().coordinator.counter('total');
  await total.add(-1);
  assert.equal(await total.add(3, MINUTE), 2);
  await clock.run(59_000);
  assert.equal(await total.get(), 2);
  await clock.run(9_000);
  assert.equal(await total.get(), 0);
  await assert.rejects(total.add(1, { ttlMs: 0 }), { code: 'COORDINATION_BAD_ARGUMENT' });
});

test('clients that create a counter at the same time lose no add, and leave one lease', async () => {
  const { clock, cluster, join } = await world();
  const adds = Array.from({ length: 5 }, () => join().coordinator.counter('quota').add(1, MINUTE));
  assert.deepEqual((await Promise.all(adds)).sort(), [1, 2, 3, 4, 5]);
  await clock.run(0);
  assert.equal(cluster.leases.size, 1);
});

test('counters with the same TTL share leases', async () => {
  const { cluster, join } = await world();
  const { coordinator } = join();
  for (let user = 0; user < 100; user++) await coordinator.counter(`quota/${user}`).add(1, MINUTE);
  assert.ok(cluster.leases.size <= 2, `${cluster.leases.size} leases`);
  assert.ok((await coordinator.list('quota/')).every(({ lease }) => lease !== undefined));
});

test('a counter that expires between the read and the write begins again', async () => {
  const { clock, cluster, join } = await world();
  const { coordinator, channel } = join();
  await coordinator.counter('quota').add(5, MINUTE);
  const [expiring] = cluster.leases.all();
  channel.fate = (request) => {
    if (request !== 'Txn') return 'done';
    channel.fate = () => 'done';
    void cluster.client.leaseRevoke(expiring!.id);
    return 'noLeader';
  };
  const [count] = await Promise.all([coordinator.counter('quota').add(1, MINUTE), clock.run(500)]);
  assert.equal(count, 1);
  assert.ok((await coordinator.get('quota'))?.lease);
});
