import assert from 'node:assert/strict';
import { test } from 'node:test';
import { ChannelError } from '../../../src/client/channel.js';
import { KVService } from '../../../src/etcd.js';
import { EtcdError, Status } from '../../../src/rpc/status.js';
import { settle } from '../../support/manual-clock.js';
import { codeOf, watched, world } from '../coordination/support.js';

const KEYS = Array.from({ length: 100 }, (_, index) => `k${index}`);

async function filled() {
  const here = await world();
  for (const key of KEYS.slice(1)) await here.cluster.client.put(key, `value of ${key}`);
  const joined = here.join();
  const getAll = (keys = KEYS) => Promise.all(keys.map((key) => joined.client.get(key)));
  return { ...here, ...joined, getAll };
}

test('concurrent gets share a request, and have the same responses as single gets', async () => {
  const { client, channel, getAll } = await filled();
  const single = [];
  for (const key of KEYS) single.push(await client.get(key));
  assert.deepEqual(channel.requests, Array(100).fill('Range'));
  for (let round = 0; round < 2; round++) {
    channel.requests.length = 0;
    assert.deepEqual(await getAll(), single);
  }
  assert.deepEqual(channel.requests, ['Range', 'Txn', 'Txn', 'Txn', 'Txn']);
});

test('a refused get does not fail the others', async () => {
  const { client } = await filled();
  const revisions = [0, 0, 1e9, 1];
  const gets = revisions.map((revision) =>
    client.get('k1', { revision }).then(({ count }) => count, codeOf),
  );
  assert.deepEqual(await Promise.all(gets), [1, 1, 'CLIENT_REJECTED', 0]);
});

test('each get keeps its timeout and its signal', async () => {
  const { clock, client, channel } = await filled();
  channel.fate = () => 'stuck';
  const controller = new AbortController();
  const calls = [{}, { timeoutMs: 100 }, { timeoutMs: 60_000 }, { signal: controller.signal }];
  const [, ...gets] = calls.map((call) => watched(client.get('k1', {}, call)));
  const codes = () => gets.map(({ error }) => error && codeOf(error));
  await clock.run(10);
  controller.abort();
  await settle();
  assert.deepEqual(codes(), [undefined, undefined, 'CLIENT_ABORTED']);
  await clock.run(89);
  assert.equal(codes()[0], undefined);
  await clock.run(2);
  assert.equal(codes()[0], 'CLIENT_TIMEOUT');
  await clock.run(59_000);
  assert.equal(codes()[1], undefined);
  await clock.run(1_000);
  assert.equal(codes()[1], 'CLIENT_TIMEOUT');
});

test('a slow request is cancelled, and its gets are sent alone', async (t) => {
  const { clock, channel, getAll } = await filled();
  channel.fate = (method) => (method === 'Txn' ? 'stuck' : 'done');
  const unary = t.mock.method(channel, 'unary');
  const all = watched(getAll());
  await clock.run(626);
  assert.equal(unary.mock.calls[1]?.arguments[0].signal?.aborted, true);
  assert.equal(all.value?.length, 100);
});

test('serializable gets do not share a request with linearizable ones', async (t) => {
  const { client, channel } = await filled();
  const unary = t.mock.method(channel, 'unary');
  const kinds = [false, true, false, true, false];
  await Promise.all(kinds.map((serializable) => client.get('k1', { serializable })));
  const sent = unary.mock.calls.slice(1).map(({ arguments: [call, bytes] }) => {
    const { success } = KVService.Txn.request.decode(Buffer.from(bytes));
    return [
      call.requireLeader,
      ...success.map(
        ({ request }) => request?.case === 'requestRange' && request.value.serializable,
      ),
    ].join();
  });
  assert.deepEqual(sent, ['false,true,true', 'true,false,false']);
});

test('gets of large values stop sharing, and those of small values resume it', async () => {
  const { client, channel, getAll } = await filled();
  await client.put('large', Buffer.alloc(200_000));
  for (const [key, last] of Object.entries({ large: 'Range', k1: 'Txn' })) {
    for (let round = 0; round < 2; round++) await getAll([key, key, key]);
    assert.equal(channel.requests.at(-1), last);
  }
});

test('an overloaded member does not get the refused gets one by one', async (t) => {
  const { channel, getAll } = await filled();
  const refusal = new ChannelError(Status.RESOURCE_EXHAUSTED, EtcdError.tooManyRequests);
  const unary = t.mock.method(channel, 'unary', () => Promise.reject(refusal));
  await assert.rejects(getAll(), { reason: 'TOO_MANY_REQUESTS' });
  assert.equal(unary.mock.callCount(), 5);
});
