import assert from 'node:assert/strict';
import { test } from 'node:test';
import { setImmediate as turn } from 'node:timers/promises';
import { MemoryBudget, type ConnectionMemory } from '../../src/net/memory-budget.js';
import { stopTime } from '../manual-clock.js';
import { until } from '../until.js';

const MIB = 1024 * 1024;

/** A budget whose connections have no requests to reject. `evicted` lists their names. */
function budgetOf(limitBytes: number, isAuthEnabled = false) {
  const budget = new MemoryBudget({ limitBytes, isAuthEnabled: () => isAuthEnabled });
  const evicted: string[] = [];
  const open = (peerAddress: string, bytes = 0): ConnectionMemory => {
    const memory = budget.open({
      peerAddress,
      rejectRequests() {},
      evict: () => evicted.push(peerAddress),
    });
    memory.add(bytes);
    return memory;
  };
  return { budget, evicted, open };
}

test('the largest connection is evicted for a new one', () => {
  const { budget, evicted, open } = budgetOf(400);
  const large = open('large', 200);
  open('small', 90);
  open('new', 20);
  assert.deepEqual([evicted, budget.bytes], [['large'], 110]);
  large.add(-200);
  assert.equal(budget.bytes, 110, 'a closed connection changes nothing');
});

test('many small connections do not keep out a larger one, but a very large one is evicted itself', () => {
  const { evicted, open } = budgetOf(400);
  for (let count = 0; count < 30; count++) open('small', 10);
  open('new', 40);
  open('greedy', 60);
  assert.deepEqual(evicted, ['small', 'small', 'small', 'small', 'greedy']);
});

test('callers without credentials get a quarter, and evict only each other', () => {
  const { budget, evicted, open } = budgetOf(400, true);
  const user = open('user', 10);
  user.authenticate();
  user.add(140);
  open('stranger', 95);
  open('new', 10);
  assert.deepEqual([evicted, budget.bytes], [['stranger'], 160]);
});

test('what a caller held before its login does not count for those without credentials', () => {
  const { evicted, open } = budgetOf(400, true);
  const user = open('user', 90);
  user.authenticate();
  user.close();
  open('stranger', 100);
  assert.deepEqual(evicted, []);
});

test('while half of the budget is held, the largest connections may not add a watch', () => {
  const { open } = budgetOf(256_000);
  const [first, small] = [open('first', 100_000), open('small', 1000)];
  assert.ok(first.mayGrow);
  const connections = [first, open('second', 60_000), open('modest', 20_000), small];
  assert.deepEqual(
    connections.map(({ mayGrow }) => mayGrow),
    [false, false, true, true],
  );
});

test('a slow reader is evicted only if that makes room, and not for a stall of the member', async (t) => {
  const clock = stopTime(t);
  const { budget, evicted, open } = budgetOf(4 * MIB);
  const [fast, trickling, waiting] = [open('fast'), open('trickling'), open('waiting')];
  fast.addUnread(50 * MIB, true);
  trickling.addUnread(10 * MIB, true);
  let hasRun = false;
  budget.whenRoom(
    () => waiting.hasRoom(MIB),
    () => (hasRun = true),
  );
  clock.jump(10_000);
  await until('the stall is noticed', () => fast.readBy > performance.now());
  for (let seconds = 0; seconds < 5; seconds++) {
    clock.jump(1000);
    fast.onRead(2 * MIB);
    trickling.onRead(1000);
  }
  trickling.readBy = 0;
  await until('the readers are checked', () => trickling.readBy > 0);
  assert.deepEqual([evicted, hasRun], [[], false]);
  fast.removeUnread(50 * MIB);
  await until('the waiting response is built', () => hasRun);
  assert.deepEqual([evicted, budget.bytes], [['trickling'], 0]);
});

test('beyond the limit, clients that read nothing are evicted until the budget is within it', (t) => {
  t.mock.timers.enable({ apis: ['setInterval'] });
  const clock = stopTime(t);
  const { budget, evicted, open } = budgetOf(4 * MIB);
  const trickling = open('trickling');
  trickling.addUnread(3 * MIB, true);
  open('stopped').addUnread(MIB, true);
  open('stopped, but smaller').addUnread(MIB / 2, true);
  // The member sees the progress of a slow client only now and then.
  for (let seconds = 0; seconds <= 20; seconds++) {
    if (seconds % 15 === 0) trickling.onRead(1);
    for (let checks = 0; checks < 10; checks++) {
      clock.jump(100);
      t.mock.timers.tick(100);
    }
  }
  assert.deepEqual([evicted, budget.bytes], [['stopped'], 3.5 * MIB]);
});

test('a client that has trickled while nobody waited is evicted as soon as a response waits', async (t) => {
  const clock = stopTime(t);
  const { budget, evicted, open } = budgetOf(4 * MIB);
  const [trickling, waiting] = [open('trickling'), open('waiting')];
  trickling.addUnread(2 * MIB, true);
  for (let seconds = 0; seconds < 5; seconds++) {
    clock.jump(1000);
    trickling.onRead(1);
  }
  let hasRun = false;
  budget.whenRoom(
    () => waiting.hasRoom(MIB),
    () => (hasRun = true),
  );
  await until('the waiting response is built', () => hasRun);
  assert.deepEqual(evicted, ['trickling']);
});

test('new responses do not starve the oldest waiting response', async () => {
  const { budget, open } = budgetOf(4 * MIB);
  const other = open('other');
  const order: string[] = [];
  const wait = (name: string) =>
    budget.whenRoom(
      () => budget.hasReserve,
      () => {
        order.push(name);
        other.addUnread(2 * MIB);
      },
    );
  other.addUnread(2 * MIB);
  wait('oldest');
  for (const round of [1, 2]) {
    wait('new');
    other.removeUnread(2 * MIB);
    await until('a response is built', () => order.length === round);
  }
  assert.deepEqual(order, ['new', 'oldest']);
  other.close();
});

test('the newest and the oldest waiting response take turns', async () => {
  const { budget, open } = budgetOf(4 * MIB);
  const other = open('other');
  other.addUnread(2 * MIB);
  const order: number[] = [];
  const waits = [1, 2, 3, 4, 5, 6].map((place) =>
    budget.whenRoom(
      () => budget.hasReserve,
      () => order.push(place),
    ),
  );
  waits[2]?.();
  await turn();
  assert.deepEqual(order, []);
  other.close();
  await until('all have run', () => order.length === 5);
  assert.deepEqual(order, [6, 1, 5, 2, 4]);
});
