import assert from 'node:assert/strict';
import { test } from 'node:test';
import { settle } from '../../support/manual-clock.js';
import { codeOf, watched, world } from './support.js';

/* How calls end if the cluster does not answer, and when the coordinator is closed. */

test('calls without an answer end at their timeouts, with maybeApplied only for writes', async () => {
  const { clock, join } = await world();
  const { coordinator, channel } = join();
  channel.fate = () => 'stuck';
  const { signal } = new AbortController();
  const writes = [
    coordinator.put('k', 'v', { timeoutMs: 300 }),
    coordinator.delete('k', { timeoutMs: 300, signal }),
    coordinator.txn({ then: [{ put: 'k', value: 'v' }] }, { timeoutMs: 300 }),
  ].map(watched);
  const read = watched(coordinator.get('k', { timeoutMs: 500 }));
  await clock.run(299);
  assert.equal(writes[0]?.isPending, true);
  await clock.run(2);
  for (const { error } of writes) {
    assert.equal(codeOf(error), 'CLIENT_TIMEOUT');
    assert.equal((error as { maybeApplied: boolean }).maybeApplied, true);
  }
  assert.equal(read.isPending, true);
  await clock.run(200);
  assert.deepEqual(
    [codeOf(read.error), (read.error as { retryable: boolean }).retryable],
    ['CLIENT_TIMEOUT', true],
  );
});

test('an incomplete list throws when its coordinator is closed', async () => {
  const { cluster, join } = await world();
  const { coordinator } = join();
  for (let key = 0; key < 10; key++) await cluster.client.put(`k/${key}`, 'v');
  const seen: string[] = [];
  const reading = async () => {
    for await (const { key } of coordinator.scan('k/', { pageSize: 3 })) {
      seen.push(key);
      if (seen.length === 3) void coordinator.close();
    }
  };
  await assert.rejects(reading(), { code: 'COORDINATION_CLOSED' });
  assert.equal(seen.length, 3);
});

test('an incomplete list throws when its revision is compacted', async () => {
  const { cluster, join } = await world();
  const { coordinator } = join();
  for (let key = 0; key < 10; key++) await cluster.client.put(`k/${key}`, 'v');
  const reading = async () => {
    for await (const { key } of coordinator.scan('k/', { pageSize: 3 })) {
      await cluster.client.del(key);
      await cluster.compact();
    }
  };
  await assert.rejects(reading(), { code: 'CLIENT_REJECTED', reason: 'COMPACTED' });
});

test('concurrent additions to a counter take turns, and end at their own timeouts', async () => {
  const { clock, join } = await world();
  const { coordinator, channel } = join();
  await Promise.all(Array.from({ length: 50 }, () => coordinator.counter('n').add()));
  assert.equal(channel.requests.length, 2 * 50);
  channel.fate = () => 'stuck';
  const add = (timeoutMs: number) => watched(coordinator.counter('n').add(1, { timeoutMs }));
  const [stuck, hasty, patient] = [add(1_000), add(100), add(2_000)];
  await clock.run(101);
  assert.equal(codeOf(hasty.error), 'COORDINATION_TIMEOUT');
  channel.fate = () => 'done';
  await clock.run(1_000);
  assert.deepEqual([codeOf(stuck.error), patient.value], ['CLIENT_TIMEOUT', 51]);
});

test('rejects arguments that contradict each other, and leases that are lost', async () => {
  const { coordinator } = (await world()).join();
  const lease = await coordinator.lease(5_000);
  await assert.rejects(coordinator.put('k', 'v', { lease, ttlMs: 5_000 }), {
    code: 'COORDINATION_BAD_ARGUMENT',
  });
  assert.throws(() => coordinator.semaphore('s', 0), { code: 'COORDINATION_BAD_ARGUMENT' });
  await lease.close();
  const lost = { code: 'COORDINATION_LEASE_LOST' };
  await assert.rejects(coordinator.put('k', 'v', { lease }), lost);
  await assert.rejects(coordinator.txn({ then: [{ put: 'k', value: 'v', lease }] }), lost);
});

test('the stack trace of an error contains the calling function of the application', async () => {
  const { clock, join } = await world();
  const { coordinator, channel } = join();
  const { signal } = new AbortController();
  const calls = {
    get: () => coordinator.get('k', { timeoutMs: 300 }),
    put: () => coordinator.put('k', 'v', { timeoutMs: 300, signal }),
    update: () => coordinator.update('k', () => 'v', { timeoutMs: 300 }),
    txn: () => coordinator.txn({ then: [{ put: 'k', value: 'v' }] }, { timeoutMs: 300 }),
    lock: () => coordinator.lock('l', { waitMs: 300, timeoutMs: 300 }),
  };
  async function placeAnOrder(call: () => Promise<unknown>): Promise<void> {
    await call();
  }
  channel.fate = () => 'stuck';
  for (const [name, call] of Object.entries(calls)) {
    const order = watched(placeAnOrder(call));
    await clock.run(10_000);
    assert.ok(order.error instanceof Error, name);
    assert.equal(
      order.error.stack?.match(/placeAnOrder/g)?.length,
      1,
      `${name}: ${order.error.stack}`,
    );
  }
});

test('a lock that waits with the signal of another lock ends when that lock is lost', async () => {
  const { join } = await world();
  const [one, other] = [join().coordinator, join().coordinator];
  await other.lock('b');
  const a = await one.lock('a');
  const waiting = watched(one.lock('b', { signal: a.signal }));
  await settle();
  await other.delete(a.key);
  await settle();
  assert.equal(codeOf(waiting.error), 'COORDINATION_LEASE_LOST');
});

test('a transaction reads and deletes all keys of a prefix', async () => {
  const { coordinator } = (await world()).join();
  for (const key of ['a/1', 'a/2', 'b']) await coordinator.put(key, '');
  const range = { prefix: 'a/' };
  const { results } = await coordinator.txn({ then: [{ get: range }, { delete: range }] });
  assert.match(JSON.stringify(results[0]), /a\/1.*a\/2/);
  assert.deepEqual(await coordinator.keys(''), ['b']);
});
