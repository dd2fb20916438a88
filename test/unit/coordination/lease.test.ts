import assert from 'node:assert/strict';
import { test } from 'node:test';
import type { Coordinator } from '../../../src/coordination/coordinator.js';
import { settle } from '../../support/manual-clock.js';
import { codeOf, watched, world } from './support.js';

async function leaseOf(coordinator: Coordinator, ttlMs: number) {
  const seen = watched(coordinator.lease(ttlMs));
  await settle();
  assert.ok(seen.value !== undefined, String(seen.error));
  return seen.value;
}

test('renews a lease after each third of its TTL until it is closed', async () => {
  const { clock, cluster, join } = await world();
  const { coordinator, channel } = join();
  const lease = await leaseOf(coordinator, 9_000);
  assert.equal(lease.ttlMs, 9_000);
  assert.match(lease.id, /^[0-9a-f]{16}$/);
  await clock.run(60_000);
  assert.equal(lease.signal.aborted, false);
  assert.equal(channel.requests.filter((request) => request === 'LeaseKeepAlive').length, 20);
  await lease.close();
  assert.equal(cluster.leases.size, 0);
  assert.equal(codeOf(lease.signal.reason), 'COORDINATION_CLOSED');
  assert.throws(() => lease.throwIfLost(), /is closed/);
});

test('uses the TTL of the server if the requested one is below the minimum', async () => {
  assert.equal((await leaseOf((await world()).join().coordinator, 1)).ttlMs, 2_000);
});

for (const fate of ['noLeader', 'stuck'] as const) {
  test(`reports the loss of a lease before it expires on the server: ${fate}`, async () => {
    const { clock, cluster, join } = await world();
    const { coordinator, channel } = join();
    const lease = await leaseOf(coordinator, 10_000);
    let wasAlive: boolean | null = null;
    lease.signal.addEventListener('abort', () => (wasAlive = cluster.leases.size === 1));
    channel.fate = () => fate;
    await clock.run(8_900);
    assert.equal(lease.signal.aborted, false);
    await clock.run(200);
    assert.equal(wasAlive, true);
    assert.equal(codeOf(lease.signal.reason), 'COORDINATION_LEASE_LOST');
    const closing = watched(lease.close());
    await settle();
    assert.equal(closing.isPending, false, 'closing a lost lease needs no time');
    channel.fate = () => 'done';
    await clock.run(10_000);
    assert.equal(lease.signal.aborted, true, 'a lost lease stays lost');
  });
}

test('a put that fails does not revoke the lease that it was given', async () => {
  const { clock, cluster, join } = await world();
  const { coordinator } = join();
  const lease = await leaseOf(coordinator, 10_000);
  await coordinator.put('k', 'first', { lease });
  await assert.rejects(coordinator.put('k', 'second', { lease, ifAbsent: true }));
  await clock.run(10_000);
  assert.deepEqual([lease.signal.aborted, await cluster.keys()], [false, ['k']]);
});

test('the first check after a pause reports the lost lease, but not after a short pause', async () => {
  const { clock, join } = await world();
  const lease = await leaseOf(join().coordinator, 10_000);
  clock.jump(8_900);
  lease.throwIfLost();
  await clock.run(0);
  clock.jump(9_000);
  assert.throws(() => lease.throwIfLost(), { code: 'COORDINATION_LEASE_LOST' });
  assert.equal(lease.signal.aborted, true);
});

test('the signal of a lost lease fires within a second after the machine was suspended', async () => {
  const { clock, join } = await world();
  const lease = await leaseOf(join().coordinator, 60_000);
  let isLost = false;
  lease.signal.addEventListener('abort', () => (isLost = true));
  clock.suspend(3_600_000);
  await clock.run(1_000);
  assert.equal(isLost, true);
});

test('the TTL counts from sending a renewal, not from its response', async () => {
  const { clock, join } = await world();
  const { coordinator, client } = join();
  const lease = await leaseOf(coordinator, 10_000);
  const renew = client.leaseKeepAlive.bind(client);
  let answer = (): void => undefined;
  client.leaseKeepAlive = async (id, call) => {
    const response = await renew(id, call);
    await new Promise<void>((resolve) => (answer = resolve));
    return response;
  };
  await clock.run(3_400); // sent at 3,333
  clock.jump(2_000);
  answer();
  await settle();
  clock.jump(12_332 - 5_400);
  lease.throwIfLost();
  clock.jump(2);
  assert.throws(() => lease.throwIfLost());
});

test('grants another lease if the response was late', async () => {
  const { clock, cluster, join } = await world();
  const { coordinator, client } = join();
  const grant = client.leaseGrant.bind(client);
  let delayMs = 1_900;
  client.leaseGrant = async (...args) => {
    const granted = await grant(...args);
    await clock.sleep(delayMs);
    delayMs = 0;
    return granted;
  };
  const leasing = watched(coordinator.lease(2_000));
  await clock.run(2_000);
  assert.equal(leasing.value?.signal.aborted, false);
  assert.equal(cluster.leases.size, 1);
});

test('a lease that another client revoked is lost at the next renewal', async () => {
  const { clock, cluster, join } = await world();
  const { coordinator, channel } = join();
  const lease = await leaseOf(coordinator, 9_000);
  await cluster.client.leaseRevoke(lease.leaseId);
  await clock.run(3_001);
  assert.equal(lease.signal.aborted, true);
  await lease.close();
  assert.equal(channel.requests.includes('LeaseRevoke'), false);
});

test('close() ends in time if no member answers, and leaves no timer', async () => {
  const { clock, join } = await world();
  const { coordinator, channel, client } = join();
  await leaseOf(coordinator, 60_000);
  channel.fate = () => 'stuck';
  const closed = watched(coordinator.close());
  await clock.run(1_900);
  assert.equal(closed.isPending, true);
  await clock.run(200);
  assert.equal(closed.isPending, false);
  assert.equal(client.closed.aborted, true);
  await settle();
  assert.equal(clock.sleepers, 0);
});

test('the warning about a lost lease names the lock with its namespace', async () => {
  const { clock, log, join } = await world();
  const { coordinator, channel } = join();
  await coordinator.namespace('app/').lock('l');
  channel.fate = () => 'stuck';
  await clock.run(10_000);
  assert.equal(log.with('lost a lease')[0]?.['holds'], 'app/l');
});
