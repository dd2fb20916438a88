import assert from 'node:assert/strict';
import { test } from 'node:test';
import type { Claim } from '../../../src/client.js';
import { settle } from '../../support/manual-clock.js';
import { codeOf, never, watched, world } from './support.js';

const HOUR_MS = 3_600_000;

test('other clients wait for work that takes longer than the TTL, at most for waitMs', async () => {
  const { clock, cluster, join } = await world();
  const first = watched(join().coordinator.once('k', () => clock.sleep(30_000).then(() => 42)));
  await settle();
  const patient = watched(join().coordinator.once('k', () => 0));
  const hasty = watched(join().coordinator.once('k', () => 0, { waitMs: 1_000 }));
  await clock.run(29_000);
  assert.deepEqual([patient.isPending, codeOf(hasty.error)], [true, 'COORDINATION_TIMEOUT']);
  await clock.run(1_001);
  assert.deepEqual([first.value, patient.value], [{ ran: true, value: 42 }, { ran: false }]);
  assert.equal(cluster.leases.size, 0);
});

test('the record expires after keepMs, and by default never', async () => {
  const { clock, cluster, join } = await world();
  const { coordinator } = join();
  await coordinator.once('short', () => 0, { keepMs: HOUR_MS });
  await coordinator.once('long', () => 0);
  await coordinator.once('upgraded', () => 0, { keepMs: HOUR_MS });
  assert.deepEqual(await coordinator.once('upgraded', () => 0), { ran: false });
  await coordinator.close();
  const keysAfter = async (hours: number) => {
    await clock.run(hours * HOUR_MS);
    return cluster.keys();
  };
  assert.deepEqual(await keysAfter(0.9), ['long', 'short', 'upgraded']);
  assert.deepEqual(await keysAfter(100), ['long', 'upgraded']);
  assert.equal(cluster.leases.size, 0);
});

test('records share a few leases, however many there are', async () => {
  const { clock, cluster, join } = await world();
  const { coordinator } = join();
  const record = (key: string) => coordinator.once(key, () => 0, { keepMs: HOUR_MS });
  await Promise.all(Array.from({ length: 50 }, (_, number) => record(`burst ${number}`)));
  assert.equal(cluster.leases.size, 1);
  for (let minute = 0; minute < 180; minute++) {
    await record(`minute ${minute}`);
    clock.tick(60_000);
    await settle();
    assert.ok(cluster.leases.size <= 22, `${cluster.leases.size} leases`);
    assert.equal(await cluster.valueOf(`minute ${Math.max(minute - 58, 0)}`), 'done');
    assert.equal(await cluster.valueOf(`minute ${minute - 66}`), undefined);
  }
});

test('work does not begin unless its record has a lease, which outlasts the work', async () => {
  const { clock, cluster, join } = await world();
  const { coordinator, channel } = join();
  let [runs, maxLeases] = [0, 1];
  channel.fate = (method) =>
    method === 'LeaseGrant' && cluster.leases.size >= maxLeases ? 'refused' : 'done';
  const work = () => clock.sleep(20_000).then(() => ++runs);
  const refused = watched(coordinator.once('k', work, { keepMs: 5_000 }));
  await clock.run(21_000);
  assert.match(String(refused.error), /corrupt cluster/);
  maxLeases = 2;
  const result = watched(coordinator.once('k', work, { keepMs: 5_000 }));
  await settle();
  maxLeases = 0;
  await clock.run(24_000);
  assert.deepEqual([result.value, await cluster.valueOf('k')], [{ ran: true, value: 1 }, 'done']);
});

test('work that hangs does not keep other records from expiring', async () => {
  const { clock, cluster, join } = await world();
  const { coordinator } = join();
  void coordinator.once('hangs', never, { keepMs: 60_000 });
  await coordinator.once('returns', () => 0, { keepMs: 60_000 });
  await clock.run(66_000);
  assert.deepEqual(
    [await cluster.valueOf('hangs'), await cluster.valueOf('returns')],
    ['running', undefined],
  );
});

test('a waiting client takes over from one that is cut off, after its signal has fired', async () => {
  const { clock, join } = await world();
  const { coordinator, channel } = join();
  const claims: Claim[] = [];
  void coordinator.once('k', (claim) => (claims.push(claim), never()), { ttlMs: 5_000 });
  await settle();
  channel.fate = () => 'stuck';
  const next = watched(join().coordinator.once('k', (claim) => claims.push(claim)));
  await clock.run(4_600);
  assert.deepEqual([claims.length, claims[0]?.signal.aborted], [1, true]);
  await clock.run(1_000);
  assert.deepEqual(next.value, { ran: true, value: 2 });
  assert.ok((claims[1]?.token ?? 0) > (claims[0]?.token ?? Infinity));
});

test('work that returns after its claim was lost is recorded, and reports the loss', async () => {
  const { clock, join } = await world();
  const blocking = watched(join().coordinator.once('k', () => clock.jump(20_000)));
  await clock.run(100);
  assert.equal(codeOf(blocking.error), 'COORDINATION_LEASE_LOST');
  assert.equal((blocking.error as { maybeApplied: boolean }).maybeApplied, true);
  assert.deepEqual(await join().coordinator.once('k', () => 0), { ran: false });
});

test('the record is written when the cluster is back, or its absence is reported', async () => {
  const { clock, cluster, join } = await world();
  const { coordinator, channel } = join();
  const work = () => clock.sleep(10).then(() => (channel.fate = () => 'noLeader'));
  const patient = watched(coordinator.once('a', work, { ttlMs: 60_000 }));
  const hasty = watched(coordinator.once('b', work, { ttlMs: 60_000, waitMs: 1_000 }));
  await clock.run(10_000);
  assert.match(String(hasty.error), /for key b is done, but its completion could not be recorded/);
  assert.equal(codeOf(hasty.error), 'COORDINATION_LEASE_LOST');
  channel.fate = () => 'done';
  await clock.run(1_000);
  assert.deepEqual([patient.value?.ran, await cluster.valueOf('a')], [true, 'done']);
});

test('reports a claim that was lost between the end of the work and its record', async () => {
  const { clock, join } = await world();
  const { coordinator, channel } = join();
  const first = watched(coordinator.once('k', () => (channel.fate = () => 'noLeader')));
  await settle();
  const second = watched(join().coordinator.once('k', () => 0));
  await clock.run(12_000);
  assert.equal(second.value?.ran, true);
  channel.fate = () => 'done';
  await clock.run(1_000);
  assert.equal(codeOf(first.error), 'COORDINATION_LEASE_LOST');
  assert.match(String(first.error), /another client may run it too/);
});

test('close() waits for the work and its record, so no other client repeats it', async () => {
  const { clock, join } = await world();
  const { coordinator } = join();
  const first = watched(coordinator.once('k', () => clock.sleep(3_000)));
  await settle();
  const other = watched(join().coordinator.once('k', () => 0));
  const closing = watched(coordinator.close());
  await clock.run(3_001);
  assert.deepEqual([first.value?.ran, other.value?.ran, closing.isPending], [true, false, false]);
});

test('the signal of a claim fires after a failure, but not after a success', async () => {
  const { coordinator } = (await world()).join();
  const signals: AbortSignal[] = [];
  await coordinator.once('a', ({ signal }) => signals.push(signal));
  const failing = coordinator.once('b', ({ signal }) => {
    signals.push(signal);
    throw new Error('of the work');
  });
  await assert.rejects(failing, /of the work/);
  await coordinator.close();
  assert.deepEqual(
    signals.map(({ aborted }) => aborted),
    [false, true],
  );
});

test('does not mistake another value for its record', async () => {
  const { cluster, join } = await world();
  await cluster.client.put('k', 'data');
  await assert.rejects(join().coordinator.once('k', never), { code: 'COORDINATION_BAD_VALUE' });
});

test('close() revokes a lease that has no record because the work has failed', async () => {
  const { cluster, join } = await world();
  const { coordinator } = join();
  await assert.rejects(
    coordinator.once('k', () => assert.fail('down'), { keepMs: HOUR_MS }),
    /down/,
  );
  await coordinator.close();
  assert.equal(cluster.leases.size, 0);
});
