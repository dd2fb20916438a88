import assert from 'node:assert/strict';
import { test } from 'node:test';
import { CoordinationError } from '../../../src/coordination/errors.js';
import type { Lock } from '../../../src/coordination/recipes/lock.js';
import { settle } from '../../support/manual-clock.js';
import type { InstantMember } from './instant-member.js';
import { codeOf, watched, world } from './support.js';

const queued = async (cluster: InstantMember) =>
  (await cluster.keys()).filter((key) => key.startsWith('jobs/'));
/** Its key in the queue, and its label. */
const keysOf = ({ key }: Lock) => [key, key.replace('/', '@')];

test('clients get a lock in the order of their requests, with increasing tokens', async () => {
  const { cluster, join } = await world();
  const parties = Array.from({ length: 5 }, () => join().coordinator);
  const first = await (parties[0] as (typeof parties)[0]).lock('jobs');
  const waiting = [];
  for (const party of parties.slice(1)) {
    waiting.push(watched(party.lock('jobs')));
    await settle();
  }
  assert.equal((await queued(cluster)).length, 5);
  assert.match(first.key, /^jobs\/[1-9a-f][0-9a-f]*$/);
  let holder = first;
  for (const next of waiting) {
    assert.equal(next.isPending, true);
    await holder.release();
    await settle();
    assert.ok(next.value !== undefined);
    assert.ok(next.value.token > holder.token);
    holder = next.value;
  }
});

test('a leader keeps its election when it has proclaimed with another lease', async () => {
  const { cluster, join } = await world();
  const { client, coordinator } = join();
  const [first, second] = [0x694d77aa9e38260fn, 0x694d77aa9e382611n];
  for (const id of [first, second]) await client.leaseGrant(60, id);
  const key = `jobs/${first.toString(16)}`;
  await client.put(key, 'campaign', { lease: first });
  // As Go's ResumeElection does with a new session.
  await client.put(key, 'proclaim', { lease: second });
  assert.equal(await coordinator.tryLock('jobs'), null);
  for (const value of ['a', 'b']) await client.put('jobs/42', value, { lease: first });
  await cluster.compact();
  assert.equal(await coordinator.tryLock('jobs'), null);

  await client.del(key);
  await coordinator.once(key, () => undefined);
  await client.put(`jobs/${second.toString(16)}`, 'data', { lease: first });
  assert.ok(await coordinator.tryLock('jobs'));
});

test('a release wakes only the next waiting client', async () => {
  const { join } = await world();
  const first = await join().coordinator.lock('jobs');
  const channels = Array.from({ length: 20 }, () => {
    const { coordinator, channel } = join();
    void watched(coordinator.lock('jobs'));
    return channel;
  });
  await settle();
  for (const { requests } of channels) requests.length = 0;
  await first.release();
  await settle();
  const busy = channels.map(({ requests }) => requests).filter(({ length }) => length > 0);
  assert.deepEqual(busy, [['Txn', 'Txn']]);
});

test('waitMs 0 makes one attempt and leaves no key behind', async () => {
  const { cluster, join } = await world();
  const lock = await join().coordinator.lock('jobs');
  const other = join().coordinator;
  await assert.rejects(other.lock('jobs', { waitMs: 0 }), {
    code: 'COORDINATION_TIMEOUT',
    retryable: true,
  });
  assert.deepEqual(await cluster.keys(), keysOf(lock));
  await lock.release();
  assert.ok(await other.lock('jobs', { waitMs: 0 }));
});

test('waitMs includes times without a cluster, beyond the default timeout', async () => {
  for (const failing of ['LeaseGrant', 'Txn']) {
    const { clock, join } = await world();
    const { coordinator, channel } = join();
    channel.fate = (request) => (request === failing ? 'noLeader' : 'done');
    const waiting = watched(coordinator.lock('jobs', { waitMs: Infinity }));
    await clock.run(60_000);
    assert.equal(waiting.isPending, true, String(waiting.error));
    channel.fate = () => 'done';
    await clock.run(2_000);
    assert.ok(waiting.value !== undefined, String(waiting.error));
    assert.equal(waiting.value.signal.aborted, false);
  }
});

test('a wait ends after waitMs', async () => {
  const { clock, cluster, join } = await world();
  await join().coordinator.lock('jobs');
  const waiting = watched(join().coordinator.lock('jobs', { waitMs: 1_000 }));
  await clock.run(999);
  assert.equal(waiting.isPending, true);
  await clock.run(2);
  assert.equal(codeOf(waiting.error), 'COORDINATION_TIMEOUT');
  assert.equal((await queued(cluster)).length, 1);
});

test('an aborted wait deletes its key', async () => {
  const { cluster, join } = await world();
  await join().coordinator.lock('jobs');
  const abort = new AbortController();
  const waiting = watched(join().coordinator.lock('jobs', { signal: abort.signal }));
  await settle();
  assert.equal((await queued(cluster)).length, 2);
  // This is the reason when the lock is requested by a job that then times out.
  abort.abort(new CoordinationError('COORDINATION_TIMEOUT', 'no time'));
  await settle();
  assert.equal(waiting.error, abort.signal.reason);
  assert.equal((await queued(cluster)).length, 1);
});

test('finds its key again if the response to its creation was lost', async () => {
  const { clock, cluster, join } = await world();
  const { coordinator, channel } = join();
  let tries = 0;
  channel.fate = (request) => (request === 'Txn' && ++tries === 1 ? 'lost' : 'done');
  const seen = watched(coordinator.lock('jobs'));
  await clock.run(100);
  assert.equal(seen.value?.token, 2);
  assert.deepEqual(await cluster.keys(), keysOf(seen.value));
});

test('a lock is lost at once when another client deletes its key', async () => {
  const { cluster, join } = await world();
  const { coordinator } = join();
  const lock = await coordinator.lock('jobs');
  assert.equal(lock.signal.aborted, false);
  await cluster.client.del(lock.key);
  await settle();
  assert.equal(codeOf(lock.signal.reason), 'COORDINATION_LEASE_LOST');
  await lock.release();
  await settle();
  assert.equal(cluster.leases.size, 0);
});

test('a client that loses its key while it waits continues at the end of the queue', async () => {
  const { cluster, join } = await world();
  const first = await join().coordinator.lock('jobs');
  const waiting = watched(join().coordinator.lock('jobs'));
  await settle();
  await cluster.client.leaseRevoke([...cluster.leases.all()][1]?.id ?? 0n);
  await settle();
  const third = watched(join().coordinator.lock('jobs'));
  await settle();
  await first.release();
  await settle();
  // The client detects the lost key when the lock becomes free.
  assert.equal(waiting.isPending, true);
  await (third.value as Lock).release();
  await settle();
  assert.ok(waiting.value !== undefined);
});

test('a client does not get the lock after a pause longer than its lease', async () => {
  const { clock, cluster, join } = await world();
  const first = await join().coordinator.lock('jobs');
  const { coordinator, channel } = join();
  const waiting = watched(coordinator.lock('jobs', { ttlMs: 5_000 }));
  await settle();
  channel.fate = () => 'stuck';
  clock.jump(4_600);
  void first.release();
  channel.fate = () => 'done';
  await settle();
  // The old key still exists and is the oldest. The new key is behind it.
  assert.ok((waiting.value?.token ?? 0) > first.token);
  assert.equal(waiting.value?.signal.aborted, false);
  assert.deepEqual(await cluster.keys(), keysOf(waiting.value));
});

test('a wait ends when the application closes the client', async () => {
  const { clock, join } = await world();
  await join().coordinator.lock('l');
  const { coordinator, client } = join();
  const waiting = watched(coordinator.lock('l'));
  const watching = coordinator.watch('k')[Symbol.asyncIterator]();
  await watching.next();
  const next = watching.next();
  await clock.run(100);
  client.close();
  await clock.run(0);
  assert.equal(codeOf(waiting.error), 'COORDINATION_CLOSED');
  assert.equal((await next).done, true);
  await assert.rejects(coordinator.get('k'), { code: 'COORDINATION_CLOSED' });
});

test('a forced close() releases locks and rejects waiting calls', async () => {
  const { cluster, join } = await world();
  const { coordinator } = join();
  const lock = await coordinator.lock('jobs');
  const waiting = watched(coordinator.lock('jobs'));
  const other = watched(join().coordinator.lock('jobs'));
  await settle();
  await coordinator.close({ force: true });
  assert.equal(codeOf(waiting.error), 'COORDINATION_CLOSED');
  assert.equal(lock.signal.aborted, true);
  await settle();
  assert.ok(other.value !== undefined);
  assert.deepEqual(await cluster.keys(), keysOf(other.value));
  await assert.rejects(coordinator.lock('jobs'), { code: 'COORDINATION_CLOSED' });
});

test('readers share a read-write lock, writers own it alone, and no reader overtakes a writer', async () => {
  const { join } = await world();
  const gate = () => join().coordinator.readWriteLock('file');
  const one = watched(gate().read());
  await settle();
  const two = watched(gate().read());
  await settle();
  assert.ok(one.value !== undefined && two.value !== undefined);
  const writer = watched(gate().write());
  await settle();
  const late = watched(gate().read());
  await settle();
  assert.deepEqual([writer.isPending, late.isPending], [true, true]);
  await one.value.release();
  await settle();
  assert.equal(writer.isPending, true);
  await two.value.release();
  await settle();
  assert.deepEqual([writer.isPending, late.isPending], [false, true]);
  await writer.value?.release();
  await settle();
  assert.equal(late.isPending, false);
});

test('a lock and its release are two requests, and the unused lease ends by itself', async () => {
  const { clock, cluster, join } = await world();
  const { coordinator, channel } = join();
  const first = await coordinator.withLock('other', ({ token }) => token);
  channel.requests.length = 0;
  assert.ok((await coordinator.withLock('jobs', ({ token }) => token)) > first);
  assert.equal(channel.watches.size, 0);
  assert.deepEqual(await cluster.keys(), []);
  await clock.run(11_000);
  assert.deepEqual(channel.requests, ['Txn', 'Txn']);
  assert.equal(cluster.leases.size, 0);
});

for (const fate of ['lost', 'stuck', 'refused', 'noLeader'] as const) {
  test(`revokes the lease if the release is ${fate}`, async () => {
    const { clock, cluster, join } = await world();
    const { coordinator, channel } = join();
    const lock = await coordinator.lock('jobs');
    channel.fate = (request) => (request === 'Txn' ? fate : 'done');
    void lock.release();
    await clock.run(1_000);
    assert.equal(cluster.leases.size, 0);
  });
}

test('does not reuse a lease if a late request could create the key again', async () => {
  const { clock, cluster, join } = await world();
  const { coordinator, channel } = join();
  let tries = 0;
  channel.fate = (request) => (request === 'Txn' && ++tries === 1 ? 'lost' : 'done');
  await Promise.all([coordinator.withLock('jobs', () => {}), clock.run(100)]);
  assert.equal(cluster.leases.size, 0);
});

test("a release also deletes the application's keys on the lease of the lock", async () => {
  const { cluster, join } = await world();
  const { coordinator } = join();
  await coordinator.withLock('jobs', ({ lease }) => coordinator.put('progress', '', { lease }));
  assert.deepEqual(await cluster.keys(), []);
});

test('takes a new lease if the unused one was revoked, or has another TTL', async () => {
  const { cluster, join } = await world();
  const { coordinator } = join();
  await coordinator.withLock('jobs', () => {});
  await cluster.client.leaseRevoke([...cluster.leases.all()][0]!.id);
  await (await coordinator.tryLock('jobs'))!.release();
  assert.equal((await coordinator.lock('jobs', { ttlMs: 30_000 })).lease.ttlMs, 30_000);
});

test('a burst of locks does not take a lease for each', async () => {
  const { cluster, join } = await world();
  const { coordinator, channel } = join();
  const names = Array.from({ length: 1_000 }, (_, index) => `jobs-${index}`);
  await Promise.all(names.map((name) => coordinator.withLock(name, () => {})));
  assert.ok(channel.requests.filter((request) => request === 'LeaseGrant').length < 400);
  await coordinator.close();
  assert.equal(cluster.leases.size, 0);
});

test('the first lock after a burst and a pause does not wait for revocations', async () => {
  const { clock, cluster, join } = await world();
  const { coordinator, channel } = join();
  await Promise.all([...'abc'].map((name) => coordinator.withLock(name, () => {})));
  await clock.run(5_000);
  channel.requests.length = 0;
  await coordinator.withLock('a', () => {});
  assert.deepEqual(channel.requests, ['LeaseGrant', 'Txn', 'Txn']);
  await coordinator.close();
  assert.equal(cluster.leases.size, 0);
});
