/* Who owns a lock after an operator has restored a backup or deleted keys. */
import assert from 'node:assert/strict';
import { test, type TestContext } from 'node:test';
import type { Coordinator } from '../../../src/client.js';
import type { ClusterClient } from '../../../src/client/cluster-client.js';
import { opDelete } from '../../../src/client/messages.js';
import { silentLogger as logger } from '../../../src/lib/logger.js';
import { KeyValue } from '../../../src/rpc/generated/mvccpb.js';
import { ElectionService } from '../../../src/rpc/generated/v3electionpb.js';
import { LockService } from '../../../src/rpc/generated/v3lockpb.js';
import { testCluster } from '../../../src/testing/index.js';
import { settle } from '../../support/manual-clock.js';
import { backUp, watched, world } from './support.js';

const JUMP = 1_000_000_000;
const AT_ONCE = { waitMs: 0 };
const PATIENT = { timeoutMs: Infinity };
const TIMEOUT = { code: 'COORDINATION_TIMEOUT' };

type Work = (held: { token: number; signal: AbortSignal }) => Promise<void>;

/** How to run work with each recipe, and how many clients may do so together. */
const RECIPES: Record<string, [(c: Coordinator, work: Work) => unknown, number]> = {
  lock: [(c, work) => c.withLock('x', work), 1],
  semaphore: [(c, work) => c.semaphore('x', 2).withPermit(work), 2],
  writer: [(c, work) => c.readWriteLock('x').withWrite(work), 1],
  election: [(c, work) => c.lead('x', work), 1],
};

const SERVICES: Record<string, (client: ClusterClient, lease: bigint) => Promise<unknown>> = {
  Lock: (client, lease) => client.call(LockService.Lock, { name: 'x', lease }, PATIENT),
  Campaign: (client, lease) =>
    client.call(ElectionService.Campaign, { name: 'x', lease, value: Buffer.from('v') }, PATIENT),
};

async function runningCluster(t: TestContext) {
  const cluster = await testCluster({ members: 1 });
  t.after(() => cluster.close());
  await cluster.advance(500);
  return cluster;
}

for (const [name, [runWork, permits]] of Object.entries(RECIPES)) {
  test(`${name}: after a restore, waiters take turns with new tokens`, async (t) => {
    const cluster = await runningCluster(t);
    const started: Parameters<Work>[0][] = [];
    const work: Work = (held) => {
      started.push(held);
      return new Promise((resolve) => held.signal.addEventListener('abort', () => resolve()));
    };
    for (let client = 0; client < permits + 3; client++) {
      watched(Promise.resolve(runWork(cluster.coordinator(0, { logger }), work)));
    }
    await cluster.advance(500);
    const revision = await (await backUp(cluster))();
    // The former owners and waiters delete their restored keys, so nobody waits for a TTL.
    await cluster.advance(2_000);

    assert.deepEqual(
      started.map(({ token, signal }) => [token > Number(revision), signal.aborted]),
      [
        ...Array<unknown>(permits).fill([false, true]),
        ...Array<unknown>(permits).fill([true, false]),
      ],
    );
  });
}

for (const [name, call] of Object.entries(SERVICES)) {
  test(`${name} grants nothing to a caller that waited during a restore`, async (t) => {
    const cluster = await runningCluster(t);
    const client = cluster.client();
    const calls = [];
    for (const ttlSeconds of [5, 60]) {
      const { ID } = await cluster.run(client.leaseGrant(ttlSeconds));
      calls.push(watched(call(client, ID)));
      await cluster.advance(100);
    }
    await (
      await backUp(cluster)
    )();
    await cluster.advance(10_000);
    assert.match(String(calls[1]!.error), /session is expired|not leader/);
  });

  test(`${name} does not adopt a restored key`, async (t) => {
    const { cluster, clock } = await world();
    const { client } = cluster;
    await client.leaseGrant(10, 7n);
    await call(client, 7n);
    await cluster.restore(t, JUMP);
    await clock.run(500);
    await assert.rejects(call(client, 7n), /requested lease not found/);

    // A client that chooses its IDs can grant the lease again. It then waits like any other.
    await client.leaseGrant(60, 7n);
    const again = watched(call(client, 7n));
    await settle();
    assert.equal(again.isPending, true);
    await clock.run(15_000);
    assert.ok(again.value);
    assert.ok((await client.get('x/7')).kvs[0]!.createRevision > JUMP);
  });

  test(`${name} continues with its lease after a restore without a jump`, async (t) => {
    const { cluster, clock } = await world();
    const { ID } = await cluster.client.leaseGrant(10);
    await call(cluster.client, ID);
    const before = await cluster.keys();
    await cluster.restore(t, 0);
    await clock.run(500);
    assert.equal((await cluster.client.leaseKeepAlive(ID)).TTL, 10);
    await call(cluster.client, ID);
    assert.deepEqual(await cluster.keys(), before);
  });
}

for (const [form, lease, suffix] of [
  ['a large ID', 0x694d_7f3a_b2c4_1d05n, '694d7f3ab2c41d05'],
  ['a small ID', 7n, '7'],
  ['a negative ID', -0xabn, '-ab'],
  ['a decimal ID', 7_587_859_231_466_790_149n, '7587859231466790149'],
] as const) {
  test(`a restored key with ${form} blocks every kind of client for its TTL`, async (t) => {
    const { cluster, clock, join } = await world();
    await cluster.client.leaseGrant(5, lease);
    await cluster.client.put(`x/${suffix}`, '', { lease });
    await cluster.restore(t, JUMP);
    await cluster.restore(t, JUMP);
    await clock.run(500);

    const { coordinator } = join();
    await assert.rejects(coordinator.lock('x', AT_ONCE), TIMEOUT);
    await assert.rejects(coordinator.readWriteLock('x').read(AT_ONCE), TIMEOUT);
    assert.equal((await coordinator.holder('x'))?.token, 2);
    const { ID } = await cluster.client.leaseGrant(60);
    const service = watched(SERVICES['Lock']!(cluster.client, ID));
    await settle();
    assert.equal(service.isPending, true);
    await clock.run(10_000);
    assert.ok(service.value);
  });
}

test('restored data with a lease keeps its TTL, and blocks no lock', async (t) => {
  const { cluster, clock, join } = await world();
  const keys = ['x/1', 'x/2026', 'x/694d7f3ab2c41d05', 'x/1798761600000'];
  for (const key of keys) await join().coordinator.put(key, 'data', { ttlMs: 60_000 });
  await cluster.restore(t, JUMP);
  await clock.run(500);
  await (await join().coordinator.lock('x', AT_ONCE)).release();
  assert.deepEqual(await cluster.keys(), keys.toSorted());
  await clock.run(70_000);
  assert.deepEqual(await cluster.keys(), []);
});

for (const bump of [JUMP, 0]) {
  test(`an owner is told when its predecessor's key comes back (jump: ${bump})`, async (t) => {
    const { cluster, clock, join } = await world();
    const first = await join().coordinator.lock('x');
    const waiting = join().coordinator.lock('x');
    await settle();
    await cluster.backUp(t, bump);
    await first.release();
    const { signal } = await waiting;
    await settle();
    await cluster.rollBack();
    await clock.run(1_000);
    assert.equal((signal.reason as { code: string }).code, 'COORDINATION_LEASE_LOST');
  });
}

test('an owner keeps its lock if a gap in its watch has changed nothing', async (t) => {
  const { cluster, clock, join } = await world();
  await cluster.client.put('x/data', '');
  const { signal } = await join().coordinator.lock('x');
  watched(join().coordinator.lock('x'));
  await settle();
  await cluster.restore(t, 0);
  await clock.run(20_000);
  assert.equal(signal.aborted, false);
});

test('a reused lease does not adopt the key of a released lock that has come back', async (t) => {
  const { cluster, clock, join } = await world();
  const { coordinator } = join();
  const first = await coordinator.lock('x');
  await cluster.backUp(t);
  await first.release();
  await cluster.rollBack();
  await clock.run(500);
  assert.ok((await coordinator.lock('x')).token > first.token);
});

test('withLock rejects if a restore has taken the lock just before its release', async (t) => {
  const { cluster, clock, join } = await world();
  const done = watched(join().coordinator.withLock('x', () => cluster.restore(t, JUMP)));
  while (done.isPending) await clock.run(10).then(() => new Promise(setImmediate));
  assert.equal((done.error as { code: string }).code, 'COORDINATION_LEASE_LOST');
});

for (const [kind, permits] of [
  ['a semaphore', 2],
  ['a lock with data below its name', 1],
] as const) {
  test(`a client whose key is deleted while it joins ${kind} joins again`, async () => {
    const { cluster, join } = await world();
    const acquire = (c: Coordinator) =>
      permits === 1 ? c.lock('x') : c.semaphore('x', permits).acquire();
    await cluster.client.put('x/data', '');
    for (let owner = 0; owner < permits; owner++) await acquire(join().coordinator);

    const { coordinator, channel } = join();
    const unary = channel.unary.bind(channel);
    let deletedAt = 0;
    channel.unary = async (call, request) => {
      const response = await unary(call, request);
      if (call.path.endsWith('/Txn')) {
        deletedAt ||= (await cluster.client.txn({ success: [opDelete('x/', { rangeEnd: 'x0' })] }))
          .header.revision;
      }
      return response;
    };
    assert.ok((await acquire(coordinator)).token > deletedAt);
  });
}

test('a long queue at a semaphore costs each client as much as a short one', async (t) => {
  const keysPerClient = async (clients: number) => {
    const { join } = await world();
    const decode = t.mock.method(KeyValue, 'read').mock;
    const releases: (() => void)[] = [];
    const work = () => new Promise<void>((release) => releases.push(release));
    const all = Array.from({ length: clients }, () =>
      join().coordinator.semaphore('x', 3).withPermit(work),
    );
    for (let left = clients; left > 0; left--) {
      for (let round = 0; round < 3; round++) await settle();
      assert.equal(releases.length, Math.min(3, left));
      // The oldest owner keeps its permit, and the others leave in turn.
      releases.splice(left % 2 === 0 ? -1 : Math.min(1, left - 1), 1)[0]!();
    }
    await Promise.all(all);
    const count = decode.callCount();
    decode.restore();
    return count / clients;
  };
  const [short, long] = [await keysPerClient(20), await keysPerClient(120)];
  assert.ok(short > 0 && long < 2 * short, `${long} keys per client instead of ${short}`);
});

test('the holder of a restored lock still has its host', async (t) => {
  const cluster = await runningCluster(t);
  const client = cluster.client();
  const label = JSON.stringify({ host: 'web-1', pid: 7, since: new Date(0) });
  await cluster.run(client.leaseGrant(60, 0xabcn));
  await cluster.run(client.put('l/abc', '', { lease: 0xabcn }));
  await cluster.run(client.put('l@abc', label, { lease: 0xabcn }));
  const restore = await backUp(cluster);
  await restore();
  await cluster.advance(2_000);
  const holder = await cluster.run(cluster.coordinator(0, { logger }).holder('l'));
  assert.equal(holder?.host, 'web-1');
});
