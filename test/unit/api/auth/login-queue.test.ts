import assert from 'node:assert/strict';
import { test } from 'node:test';
import { LoginQueue } from '../../../../src/api/auth/login-queue.js';
import { TestCall } from './support.js';

/** Records the order in which the jobs run. */
function recording() {
  const queue = new LoginQueue();
  const order: string[] = [];
  const add = (
    peerAddress: string,
    { isCheap = false, call = new TestCall({ peerAddress }) } = {},
  ) =>
    queue.run(call, async (endTurn) => {
      order.push(peerAddress);
      if (!isCheap) endTurn();
    });
  return { order, add };
}

test('hosts take turns, and so do the connections of a host', async () => {
  const { order, add } = recording();
  await Promise.all(
    ['a:1', 'a:1', 'a:1', 'a:2', 'a:2', 'b:1', 'b:1'].map((address) => add(address)),
  );
  assert.deepEqual(order, ['a:1', 'b:1', 'a:2', 'b:1', 'a:1', 'a:2', 'a:1']);
});

test('cheap jobs share a turn, but leave time for others and for the event loop', async () => {
  const { order, add } = recording();
  setImmediate(() => order.push('event loop'));
  await Promise.all([
    ...Array.from({ length: 250 }, () => add('a:1', { isCheap: true })),
    add('b:1'),
  ]);
  assert.deepEqual([order.indexOf('event loop'), order.indexOf('b:1')], [100, 101]);
});

test('cancelled calls leave at once, from any place', async () => {
  const { order, add } = recording();
  const first = add('a:1');
  const cancelled = ['a:1', 'b:1', 'c:1'].map((peerAddress) => new TestCall({ peerAddress }));
  const rejected = cancelled.map((call) =>
    assert.rejects(add(call.peerAddress, { call }), /context canceled/),
  );
  const last = add('b:1');
  for (const call of cancelled) call.cancel();
  await Promise.all(rejected);
  assert.deepEqual(order, ['a:1']);
  await Promise.all([first, last, add('c:1')]);
  assert.deepEqual(order, ['a:1', 'b:1', 'c:1']);
});
