import assert from 'node:assert/strict';
import { once } from 'node:events';
import { type AddressInfo, createServer } from 'node:net';
import { test } from 'node:test';
import { connect } from '../../../src/client.js';
import { until } from '../../support/until.js';
import { watched } from './support.js';
import { Stage } from './troubles/stage.js';

test('calls and their timeouts work under fake timers, and afterwards', async (t) => {
  await using stage = await Stage.open(true);
  const { coordinator, channel, clock } = stage;
  clock.defer = setImmediate;
  const getAll = () => stage.run(Promise.all(['a', 'b', 'c'].map((key) => coordinator.get(key))));
  t.mock.timers.enable();
  await getAll();
  await stage.run(coordinator.withLock('name', getAll));
  channel.intercept = () => 'silence';
  await assert.rejects(stage.run(coordinator.get('a', { timeoutMs: 20 })), {
    code: 'CLIENT_TIMEOUT',
  });
  channel.intercept = () => undefined;
  t.mock.timers.reset();
  await getAll();
});

test('connecting to a silent port times out under fake timers', async (t) => {
  const server = createServer((socket) => socket.resume().on('error', () => undefined));
  await once(server.listen(0, '127.0.0.1'), 'listening');
  t.after(() => server.close());
  const endpoints = [`127.0.0.1:${(server.address() as AddressInfo).port}`];
  t.mock.timers.enable();
  const connecting = watched(connect({ endpoints, defaultTimeoutMs: 50, signal: t.signal }));
  await until('it has failed', () => connecting.error !== undefined);
});

test('connecting does not spin if only Date.now is set to the past', async (t) => {
  const server = createServer((socket) => socket.resume().on('error', () => undefined));
  await once(server.listen(0, '127.0.0.1'), 'listening');
  t.after(() => server.close());
  const endpoints = [`127.0.0.1:${(server.address() as AddressInfo).port}`];
  const realNow = Date.now;
  const maxReads = 1_000;
  let reads = 0;
  // The limit ends a loop that would otherwise fill the heap.
  t.mock.method(Date, 'now', () => realNow() - (++reads < maxReads ? 60_000 : 0));
  watched(
    connect({ endpoints, dialTimeoutMs: 60_000, defaultTimeoutMs: 60_000, signal: t.signal }),
  );
  await once(server, 'connection');
  assert.ok(reads < maxReads);
});
