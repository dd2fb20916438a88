import assert from 'node:assert/strict';
import { test } from 'node:test';
import type { AssignedItem, AssignOptions } from '../../../src/client.js';
import { until } from '../../support/until.js';
import { codeOf, never, watched, world } from './support.js';

const itemsUpTo = (count: number) => Array.from({ length: count }, (_, index) => `t${index}`);

/** Replicas whose work takes `stopMs` to stop. It fails the test if an item has two owners. */
async function replicas(stopMs: (item: string) => number = () => 0) {
  const here = await world();
  const owners = new Map<string, AssignedItem>();
  const errors: unknown[] = [];
  const counts = { starts: 0 };
  const start = (items: string[], options?: AssignOptions) => {
    const { coordinator, channel } = here.join();
    const owned = new Set<string>();
    const work = async (assigned: AssignedItem): Promise<void> => {
      const { item, signal } = assigned;
      assert.ok(!owners.has(item), `${item} has two owners`);
      owners.set(item, assigned);
      owned.add(item);
      counts.starts++;
      await new Promise((resolve) => signal.addEventListener('abort', resolve));
      if (stopMs(item) > 0) await here.clock.sleep(stopMs(item));
      owners.delete(item);
      owned.delete(item);
    };
    const onError = (error: Error) => errors.push(error);
    const assignment = coordinator.assign('a', items, work, { onError, ...options });
    return { coordinator, channel, owned, assignment };
  };
  const run = async (ms: number): Promise<void> => {
    await here.clock.run(ms);
    assert.deepEqual(errors, []);
  };
  return { ...here, owners, counts, start, run };
}

test('only the items of the replica that joins or leaves move, with one lease each', async () => {
  const { cluster, counts, start, run } = await replicas();
  const items = itemsUpTo(200);
  const all = [];
  for (const sizes of [[200], [100, 100], [67, 67, 66], [50, 50, 50, 50]]) {
    counts.starts = 0;
    all.push(start(items));
    await run(500);
    assert.deepEqual(
      all.map(({ owned }) => owned.size).sort((a, b) => b - a),
      sizes,
    );
    assert.deepEqual([counts.starts, cluster.leases.size], [all.at(-1)?.owned.size, sizes.length]);
  }
  counts.starts = 0;
  await all[1]?.coordinator.close();
  await run(500);
  const sizes = all.map(({ owned }) => owned.size).sort();
  assert.deepEqual([counts.starts, sizes], [50, [0, 66, 67, 67]]);
});

test('an item moves only after its work has ended, with a greater token', async () => {
  const { owners, start, run } = await replicas(() => 30_000);
  start(['x', 'y']);
  await run(500);
  const before = owners.get('y');
  const second = start(['x', 'y']);
  await run(29_000);
  assert.equal(codeOf(before?.signal.reason), 'COORDINATION_REASSIGNED');
  before?.throwIfLost();
  assert.equal(second.owned.size, 0);
  await run(2_000);
  assert.deepEqual([...second.owned], ['y']);
  assert.ok((owners.get('y')?.token ?? 0) > (before?.token ?? Infinity));
});

test('close() hands each item over when its own work has ended', async () => {
  const { cluster, start, run } = await replicas((item) => (item === 't0' ? 3_000 : 0));
  const first = start(itemsUpTo(4));
  await run(500);
  const second = start(itemsUpTo(4));
  await run(500);
  const closing = watched(first.coordinator.close());
  await run(2_900);
  assert.deepEqual([closing.isPending, [...first.owned], second.owned.size], [true, ['t0'], 3]);
  await run(500);
  assert.deepEqual([closing.isPending, second.owned.size, cluster.leases.size], [false, 4, 1]);
});

test('a replica that is cut off stops before others take over, and comes back', async () => {
  const { owners, start, run } = await replicas();
  const [cut, other] = [start(itemsUpTo(4), { ttlMs: 2_000 }), start(itemsUpTo(4))];
  await run(500);
  const lost = owners.get([...cut.owned][0] ?? '');
  cut.channel.fate = () => 'noLeader';
  await run(3_000);
  assert.deepEqual([codeOf(lost?.signal.reason), other.owned.size], ['COORDINATION_LEASE_LOST', 4]);
  cut.channel.fate = () => 'done';
  await run(1_000);
  assert.deepEqual([cut.owned.size, other.owned.size], [2, 2]);
});

test('an item has an owner as long as any replica lists it', async () => {
  const { cluster, owners, start, run } = await replicas();
  const [one, other] = [start(['a', 'b', 'old']), start(['b', 'a', 'new', 'new'])];
  await run(500);
  assert.deepEqual([one.owned.size, other.owned.size], [2, 2]);
  assert.ok(one.owned.has('old') && other.owned.has('new'));
  one.assignment.update(new Set(['a', 'b']));
  other.assignment.update([]);
  await run(500);
  assert.deepEqual([[...one.owned].sort(), owners.size], [['a', 'b'], 2]);
  assert.deepEqual(
    (await cluster.keys()).filter((key) => key.includes('@raftkv/assign/items')),
    ['a/@raftkv/assign/items/a', 'a/@raftkv/assign/items/b'],
  );
});

test('work stops and begins again when its keys are deleted, and after lost responses', async () => {
  const { cluster, owners, start, run } = await replicas(() => 200);
  const { channel } = start(['x']);
  await run(500);
  const before = owners.get('x');
  let requests = 0;
  channel.fate = (method) => (method === 'Txn' && ++requests % 2 === 1 ? 'lost' : 'done');
  for (const key of await cluster.keys()) await cluster.client.del(key);
  await run(1_000);
  assert.equal(codeOf(before?.signal.reason), 'COORDINATION_LEASE_LOST');
  assert.equal(owners.get('x')?.signal.aborted, false);
});

test('the lease is renewed while the work of many items begins', async () => {
  const { clock, join } = await world();
  const signals: AbortSignal[] = [];
  join().coordinator.assign('a', itemsUpTo(12), ({ signal }) => {
    signals.push(signal);
    clock.tick(1_000); // blocks the event loop
  });
  await clock.run(100);
  await until('all have begun', () => signals.length >= 12 || signals[0]?.aborted === true);
  assert.deepEqual([signals.length, signals.some(({ aborted }) => aborted)], [12, false]);
});

test('work that throws runs again after a backoff, and work that returns does not', async () => {
  const { clock, join } = await world();
  const events: string[] = [];
  const work = ({ item }: AssignedItem): void => {
    if (events.push(item) === 1) throw new Error('down');
  };
  const onError = (error: Error, item?: string) => events.push(`${item} is ${error.message}`);
  join().coordinator.assign('a', ['x', 'y'], work, { onError });
  await clock.run(900);
  assert.deepEqual(events, ['x', 'y', 'x is down']);
  await clock.run(10_000);
  assert.deepEqual(events.slice(3), ['x']);
});

test('other keys do not disturb an item, and a key in its reserved range is reported', async () => {
  const { clock, cluster, start } = await replicas();
  await cluster.client.put('a/@items/x', 'data');
  await cluster.client.put('a/@raftkv/assign/items/y', 'data');
  const errors: string[] = [];
  const onError = (error: Error, item?: string) => errors.push(`${item} ${codeOf(error)}`);
  const { owned } = start(['x', 'y'], { onError });
  await clock.run(500);
  assert.deepEqual([[...owned], errors], [['x'], ['y COORDINATION_BAD_VALUE']]);
  await cluster.client.del('a/@raftkv/assign/items/y');
  await clock.run(500);
  assert.equal(owned.size, 2);
});

test('a foreign key of an item is reported even if it has a lease', async () => {
  const { clock, join } = await world();
  const { coordinator } = join();
  const almostLabel = JSON.stringify({ pid: 1, since: new Date(0) });
  await coordinator.put('a/@raftkv/assign/items/x', almostLabel, { ttlMs: 60_000 });
  const errors: string[] = [];
  coordinator.assign('a', ['x'], () => 0, { onError: (error) => errors.push(codeOf(error)) });
  await clock.run(500);
  assert.deepEqual(errors, ['COORDINATION_BAD_VALUE']);
});

test('the error for an item that is too long names the limit', async () => {
  const { coordinator } = (await world()).join();
  assert.throws(() => coordinator.assign('a', ['x'.repeat(1_001)], () => 0), /at most 1000 char/);
});

test('holder() names the owner of an item', async () => {
  const { owners, start, run } = await replicas();
  const { coordinator } = start(['eu/x']);
  await run(500);
  const holder = await coordinator.holder('a/eu/x');
  assert.deepEqual([holder?.pid, holder?.token], [1, owners.get('eu/x')?.token]);
  assert.equal(await coordinator.holder('a/eu'), undefined);
});

test('without a logger, items whose work ignores its signal cause one warning', async (t) => {
  const warn = t.mock.method(process, 'emitWarning', () => undefined);
  const { clock, join } = await world();
  const { coordinator } = join({ logger: undefined });
  const assignment = coordinator.assign('a', itemsUpTo(10), never);
  await clock.run(500);
  assignment.update([]);
  await clock.run(16_000);
  const warnings = warn.mock.calls.map((call) => String(call.arguments[0]));
  assert.equal(warnings.length, 1);
  assert.match(
    warnings.join(),
    /^work is still running after its abort signal has fired .*"item":"t0"/,
  );
});

test('stuck work on each replica delays only its own item after an outage', async () => {
  const { clock, join, log } = await world();
  const items = itemsUpTo(300);
  const all = [0, 1, 2].map(() => {
    const { coordinator, channel } = join();
    const served = new Set<string>();
    let stuck: string | undefined;
    const assignment = coordinator.assign('a', items, async ({ item, signal }) => {
      served.add(item);
      await new Promise((resolve) => signal.addEventListener('abort', resolve));
      served.delete(item);
      if ((stuck ??= item) === item) await never();
    });
    return { channel, served, assignment };
  });
  const countServed = () => all.reduce((sum, { served }) => sum + served.size, 0);
  await clock.run(1_000);
  for (const { channel } of all) channel.fate = () => 'noLeader';
  await clock.run(11_000);
  assert.deepEqual(all[0]?.assignment.owned, []);
  for (const { channel } of all) channel.fate = () => 'done';
  await clock.run(3_000);
  assert.ok(countServed() >= 297, `${countServed()} items are served`);
  await clock.run(10_000);
  assert.equal(countServed(), 300);
  for (const { assignment, served } of all) assert.deepEqual(new Set(assignment.owned), served);
  const lost = log
    .with('this replica has lost all items that were assigned to it')
    .map((line) => line['items']);
  assert.deepEqual(lost, [100, 100, 100]);
  assert.equal(log.with('work is still running after its abort signal has fired').length, 3);
});

test('assignments with one item each go to different replicas', async () => {
  const { clock, join } = await world();
  const counts = [];
  for (let replica = 0; replica < 3; replica++) {
    const { coordinator } = join();
    const running = new Set<string>();
    for (const name of itemsUpTo(30)) {
      coordinator.assign(name, ['only'], ({ signal }) => {
        running.add(name);
        signal.addEventListener('abort', () => running.delete(name));
      });
    }
    counts.push(running);
    await clock.run(500);
  }
  const sizes = counts.map(({ size }) => size);
  assert.ok(sizes.every((size) => size >= 5) && sizes.reduce((a, b) => a + b) === 30, sizes.join());
});

for (const stuck of [[], ['t0']]) {
  test(`a lost lease that outlives an outage blocks only stuck items: ${stuck.length}`, async () => {
    const { clock, cluster, owners, start, run } = await replicas((item) =>
      stuck.includes(item) ? 60_000 : 0,
    );
    const all = [start(itemsUpTo(20))];
    // A new leader extends all leases.
    clock.onStep = () => undefined;
    await run(500);
    const before = new Map(owners);
    for (const { channel } of all) channel.fate = () => 'noLeader';
    await run(12_000);
    for (const { channel } of all) channel.fate = () => 'done';
    await run(2_000);
    const waiting = itemsUpTo(20).filter((item) => owners.get(item)?.signal.aborted !== false);
    assert.deepEqual([waiting, cluster.leases.size], [stuck, 1 + stuck.length]);
    for (const item of stuck) {
      const holder = await all[0]?.coordinator.holder(`a/${item}`);
      assert.equal(holder?.token, before.get(item)?.token);
    }
  });
}
