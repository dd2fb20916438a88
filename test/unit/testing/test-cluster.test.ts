import assert from 'node:assert/strict';
import { test } from 'node:test';
import { RaftkvError } from '../../../src/lib/errors.js';
import { type TestCluster, testCluster } from '../../../src/testing/index.js';

/** The leader, and the others. */
function sides(cluster: TestCluster): { leader: string; others: [string, string] } {
  const leader = cluster.leader();
  const [one, two] = cluster.members.filter((name) => name !== leader);
  assert.ok(leader !== undefined && one !== undefined && two !== undefined);
  return { leader, others: [one, two] };
}

/** Locks, watches, a partition and a crash: everything that randomness could affect. */
async function eventfulRun(seed: number): Promise<string[]> {
  const lines: string[] = [];
  const cluster = await testCluster({
    seed,
    network: { meanDelayMs: 5, duplication: 0.1 },
    trace: (line) => lines.push(line),
  });
  const { leader, others } = sides(cluster);
  const seen: string[] = [];
  const watching = (async () => {
    for await (const event of cluster.coordinator(others[0]).watch('k')) {
      if (event.type === 'put') seen.push(event.key);
    }
  })();
  await cluster.run(cluster.coordinator(leader).lock('job', { ttlMs: 5_000 }));
  cluster.partition([leader]);
  const next = await cluster.run(cluster.coordinator(others[0]).lock('job', { timeoutMs: 30_000 }));
  cluster.heal();
  await cluster.settle();
  const follower = sides(cluster).others[0];
  cluster.crash(follower);
  await cluster.run(cluster.coordinator(cluster.leader()).put('k1', 'v'));
  cluster.restart(follower);
  await cluster.settle();
  await cluster.run(cluster.coordinator(follower).put('k2', 'v'));
  await cluster.until(() => seen.length === 2);
  assert.deepEqual(seen, ['k1', 'k2']);
  await cluster.run(next.release());
  await cluster.close();
  await watching.catch(() => undefined);
  return lines;
}

test('the same seed gives the same run to the microsecond, another seed a different one', async () => {
  const [first, again, other] = [
    await eventfulRun(42),
    await eventfulRun(42),
    await eventfulRun(43),
  ];
  assert.ok(first.length > 1000);
  assert.equal(
    first.findIndex((line, position) => line !== again[position]),
    -1,
  );
  assert.equal(first.length, again.length);
  assert.notDeepEqual(first.slice(0, 100), other.slice(0, 100));
});

test('a run is the same under fake timers', async (t) => {
  const expected = await eventfulRun(42);
  // Jest also holds back these callbacks. The test runner needs its own ones afterwards.
  const held: (() => void)[] = [];
  const hold = (callback: (...args: unknown[]) => void, ...args: unknown[]) =>
    void held.push(() => callback(...args));
  t.mock.method(globalThis, 'queueMicrotask', hold);
  const nextTick = Object.getOwnPropertyDescriptor(process, 'nextTick') ?? assert.fail();
  process.nextTick = Object.assign(hold, { clock: {} }) as typeof process.nextTick;
  t.mock.timers.enable({ apis: ['setImmediate', 'setTimeout', 'setInterval', 'Date'] });
  try {
    assert.deepEqual(await eventfulRun(42), expected);
  } finally {
    t.mock.reset();
    Object.defineProperty(process, 'nextTick', nextTick);
    for (const callback of held) callback();
  }
});

test('time passes only when the test advances it', async () => {
  await using cluster = await testCluster();
  const before = cluster.now;
  await new Promise((resolve) => setTimeout(resolve, 20));
  assert.equal(cluster.now, before);
  await cluster.advance(1_234);
  assert.equal(cluster.now, before + 1_234);
  let woke = false;
  void cluster.clock.sleep(500).then(() => (woke = true));
  await cluster.advance(499);
  assert.equal(woke, false);
  await cluster.advance(1);
  assert.equal(woke, true);
});

test('only a majority can write, and all members have the same data after the partition', async () => {
  await using cluster = await testCluster({ seed: 7 });
  const { leader, others } = sides(cluster);
  cluster.partition([leader], others);
  const lost = cluster.coordinator(leader).put('key', 'of the minority');
  await assert.rejects(cluster.run(lost), { maybeApplied: true });
  await cluster.settle();
  assert.notEqual(cluster.leader(), leader);
  await cluster.run(cluster.coordinator(others[0]).put('key', 'of the majority'));
  const stale = await cluster.run(cluster.coordinator(leader).get('key', { serializable: true }));
  assert.equal(stale, undefined);
  cluster.heal();
  await cluster.settle();
  for (const name of cluster.members) {
    assert.equal(
      (await cluster.run(cluster.coordinator(name).get('key')))?.value,
      'of the majority',
    );
  }
});

test('a disconnected lock holder is warned before another client gets the lock', async () => {
  for (let seed = 1; seed <= 10; seed++) {
    await using cluster = await testCluster({ seed });
    const { leader, others } = sides(cluster);
    const held = await cluster.run(cluster.coordinator(leader).lock('job', { ttlMs: 5_000 }));
    const next = cluster.coordinator(others[0]).lock('job', { timeoutMs: 60_000 });
    await cluster.advance(1_000);
    cluster.partition([leader]);
    let warnedAt = NaN;
    held.signal.addEventListener('abort', () => (warnedAt = cluster.now));
    const lock = await cluster.run(next);
    assert.ok(
      warnedAt < cluster.now,
      `seed ${seed}: warned at ${warnedAt}, taken at ${cluster.now}`,
    );
    assert.ok(lock.token > held.token);
    await cluster.run(lock.release());
  }
});

test('acknowledged writes survive a crash of all members, and running calls fail', async () => {
  await using cluster = await testCluster({ seed: 3 });
  const { leader } = sides(cluster);
  const coordinator = cluster.coordinator(leader);
  const { revision } = await cluster.run(coordinator.put('key', 'kept'));
  const waiting = cluster.client(leader).put('key', 'perhaps');
  await cluster.advance(0.1); // it is in flight, and not on any disk
  for (const name of cluster.members) cluster.crash(name);
  await assert.rejects(waiting, {
    code: 'CLIENT_UNAVAILABLE',
    message: 'etcdserver: server stopped',
    maybeApplied: true,
  });
  assert.equal(cluster.leader(), undefined);
  await assert.rejects(cluster.run(cluster.client(leader).get('key')), {
    code: 'CLIENT_UNREACHABLE',
  });
  for (const name of cluster.members) cluster.restart(name);
  await cluster.settle();
  const entry = await cluster.run(coordinator.get('key'));
  assert.ok(entry && (entry.revision === revision || entry.value === 'perhaps'));
});

test('with message loss, a successful write was applied, and a failed one may have been', async () => {
  await using cluster = await testCluster({
    seed: 5,
    network: { loss: 0.05, duplication: 0.1, meanDelayMs: 20 },
  });
  const coordinator = cluster.coordinator();
  let [done, perhaps] = [0, 0];
  for (let number = 0; number < 40; number++) {
    const counted = coordinator.update('count', (old) => String(Number(old ?? 0) + 1));
    await cluster.run(counted).then(
      () => done++,
      (error: unknown) => {
        assert.ok(error instanceof RaftkvError);
        perhaps++;
      },
    );
  }
  const count = Number((await cluster.run(coordinator.get('count', { timeoutMs: 60_000 })))?.value);
  assert.ok(done > 0);
  assert.ok(
    count >= done && count <= done + perhaps,
    `${count} counted, ${done} acknowledged, ${perhaps} unknown`,
  );
});

test('five members tolerate two failures, and a single member works alone', async () => {
  await using five = await testCluster({ members: 5 });
  five.crash(0);
  five.crash('n2');
  await five.settle();
  await five.run(five.coordinator(4).put('a', 'b'));
  await using single = await testCluster({ members: 1 });
  await single.run(single.coordinator('n1').put('a', 'b'));
});

test('invalid calls are rejected with a clear message', async () => {
  await using cluster = await testCluster();
  const bad = (message: RegExp) => ({ code: 'TESTING_BAD_CALL', message });
  assert.throws(() => cluster.coordinator('n4'), bad(/no member n4; the members are n1, n2, n3/));
  assert.throws(() => cluster.crash(3), bad(/no member 3/));
  assert.throws(() => cluster.restart(0), bad(/n1 is up already/));
  cluster.crash(0);
  assert.throws(() => cluster.crash(0), bad(/n1 is down already/));
  const passing = cluster.advance(100);
  await assert.rejects(cluster.advance(100), bad(/is already advancing the virtual time/));
  await passing;
  await assert.rejects(cluster.run(new Promise(() => undefined), { limitMs: 100 }), {
    code: 'TESTING_TOO_LONG',
  });
  await assert.rejects(
    cluster.until(() => false, { limitMs: 100 }),
    { code: 'TESTING_TOO_LONG' },
  );
  await cluster.close();
  await cluster.close();
  assert.throws(() => cluster.coordinator(), bad(/closed/));
});

test('rejects a cluster without members', async () => {
  for (const members of [0, -1, 1.5, NaN]) {
    await assert.rejects(testCluster({ members }), { code: 'TESTING_BAD_CALL' });
  }
});

test('a transaction that only compares does not answer from a member that lags', async () => {
  const cluster = await testCluster();
  const { leader, others } = sides(cluster);
  cluster.partition([others[0]]);
  await cluster.run(cluster.coordinator(leader).put('key', 'v'));
  const comparing = cluster.coordinator(others[0]).txn({ if: [{ key: 'key', exists: true }] });
  await cluster.run(cluster.clock.sleep(100));
  cluster.heal();
  const { succeeded, results } = await cluster.run(comparing);
  assert.deepEqual([succeeded, results], [true, []]);
  const failed = cluster.coordinator(leader).txn({ if: [{ key: 'key', exists: false }] });
  assert.deepEqual((await cluster.run(failed)).results, []);
  await cluster.close();
});

test('after settle() the leader has a write that a follower has answered', async (t) => {
  const cluster = await testCluster();
  t.after(() => cluster.close());
  const leader = cluster.coordinator(cluster.leader());
  const follower = cluster.coordinator(cluster.members.find((name) => name !== cluster.leader()));
  for (let round = 0; round < 10; round++) {
    await cluster.run(follower.put('key', String(round)));
    await cluster.settle();
    const entry = await cluster.run(leader.get('key', { serializable: true }));
    assert.equal(entry?.value, String(round));
  }
});

test('time passes while all members are down', async () => {
  await using cluster = await testCluster();
  for (const member of cluster.members) cluster.crash(member);
  const start = cluster.now;
  await cluster.advance(3_600_000);
  assert.equal(Math.round(cluster.now - start), 3_600_000);
  await assert.rejects(cluster.settle({ limitMs: 1_000 }), { code: 'TESTING_TOO_LONG' });
  assert.equal(Math.round(cluster.now - start), 3_601_000);
});

test('advance rejects what is not a duration', async () => {
  await using cluster = await testCluster();
  for (const ms of [-1, NaN, Infinity, '5', undefined]) {
    await assert.rejects(cluster.advance(ms as number), { code: 'TESTING_BAD_CALL' });
  }
});
