import assert from 'node:assert/strict';
import { test } from 'node:test';
import { ChannelError } from '../../../src/client/channel.js';
import { type ClientError, opGet, opPut } from '../../../src/etcd.js';
import { BatchService } from '../../../src/rpc/generated/raftkv.batch.js';
import { EtcdError, Status } from '../../../src/rpc/status.js';
import { settle } from '../../support/manual-clock.js';
import { watched, world } from '../coordination/support.js';

const KEYS = Array.from({ length: 100 }, (_, index) => `k${index}`);
const outcomeOf = ({ code, maybeApplied }: ClientError) => `${code} ${maybeApplied}`;

/** A client that has found out that its member serves batches. */
async function probed() {
  const here = await world();
  const joined = here.join();
  const putAll = (keys = KEYS) => Promise.all(keys.map((key) => joined.client.put(key, key)));
  await putAll(['first', 'second']);
  await settle();
  joined.channel.requests.length = 0;
  return { ...here, ...joined, putAll };
}

test('concurrent writes share requests, and each has its own revision', async () => {
  const { client, channel, putAll } = await probed();
  const revisions = (await putAll()).map(({ header }) => header.revision);
  assert.deepEqual(channel.requests, ['Put', 'Execute', 'Execute', 'Execute', 'Execute']);
  assert.deepEqual(
    revisions,
    KEYS.map((_, index) => 4 + index),
  );
  await client.put('alone', '');
  assert.equal(channel.requests.at(-1), 'Put');
});

test('a refused write does not fail the others', async () => {
  const { client } = await probed();
  const puts = [0n, 0n, 7n, 0n].map((lease) =>
    client.put('key', '', { lease }).then(
      () => 'done',
      ({ reason }: ClientError) => reason,
    ),
  );
  assert.deepEqual(await Promise.all(puts), ['done', 'done', 'LEASE_NOT_FOUND', 'done']);
});

test('large writes, long deletions and large reads go alone', async () => {
  const { client, channel } = await probed();
  const large = Buffer.alloc(100_000);
  await client.put('large', large);
  channel.requests.length = 0;
  const read = (key: string) => client.txn({ success: [opGet(key)] });
  await Promise.all([
    client.put('a', ''),
    client.del('x', { rangeEnd: 'y' }),
    client.txn({ success: [opPut('b', ''), opGet('x', { rangeEnd: 'y' })] }),
    client.put('c', large),
    read('first'),
    read('large').then(({ responses }) => assert.equal(responses.length, 1)),
  ]);
  assert.deepEqual(channel.requests, ['Put', 'DeleteRange', 'Txn', 'Put', 'Execute', 'Txn']);
});

test('each write keeps its timeout and its signal', async () => {
  const { clock, client, channel } = await probed();
  channel.fate = () => 'stuck';
  const [early, late] = [new AbortController(), new AbortController()];
  const calls = [{}, { timeoutMs: 100 }, { signal: early.signal }, { signal: late.signal }, {}];
  const [, ...puts] = calls.map((call) => watched(client.put('key', '', {}, call)));
  const outcomes = () => puts.map(({ error }) => error && outcomeOf(error as ClientError));
  clock.defer(() => early.abort());
  await clock.run(101);
  late.abort();
  await settle();
  const ended = ['CLIENT_TIMEOUT true', 'CLIENT_ABORTED false', 'CLIENT_ABORTED true'];
  assert.deepEqual(outcomes(), [...ended, undefined]);
  await clock.run(5_000);
  assert.deepEqual(outcomes(), [...ended, 'CLIENT_TIMEOUT true']);
});

test('a batch ends when all its writes are cancelled', async (t) => {
  const { client, channel } = await probed();
  channel.fate = () => 'stuck';
  const unary = t.mock.method(channel, 'unary').mock;
  const controller = new AbortController();
  for (const key of 'abc') watched(client.put(key, '', {}, { signal: controller.signal }));
  await settle();
  controller.abort();
  assert.equal(unary.calls[1]!.arguments[0].signal?.aborted, true);
});

test('the writes of a batch whose response is lost are not sent again', async () => {
  const { client, channel } = await probed();
  channel.fate = (method) => (method === 'Execute' ? 'lost' : 'done');
  const puts = [1, 2, 3].map(() => client.put('key', '').then(() => 'done', outcomeOf));
  const lost = 'CLIENT_UNAVAILABLE true';
  assert.deepEqual(await Promise.all(puts), ['done', lost, lost]);
  assert.equal((await client.get('key')).kvs[0]?.version, 3);
});

for (const [server, error] of Object.entries({
  etcd: new ChannelError(Status.UNIMPLEMENTED, 'unknown service raftkv.batch.Batch'),
  'a proxy without a route': new ChannelError(Status.UNAVAILABLE, 'Received HTTP status code 502'),
})) {
  test(`${server} gets one empty batch, and all writes alone`, async (t) => {
    const { client, channel } = (await world()).join();
    const unary = channel.unary.bind(channel);
    const batches: number[] = [];
    t.mock.method(channel, 'unary', ((call, request) => {
      if (call.path !== BatchService.Execute.path) return unary(call, request);
      batches.push(request.length);
      return Promise.reject(error);
    }) as typeof unary);
    for (let round = 0; round < 3; round++) {
      await Promise.all(KEYS.map((key) => client.put(key, '')));
    }
    assert.deepEqual(batches, [0]);
  });
}

test('writes go alone if a proxy has moved on to a member without batches', async () => {
  const { client, channel, putAll } = await probed();
  const unary = channel.unary.bind(channel);
  channel.unary = (call, request) =>
    call.path === BatchService.Execute.path
      ? Promise.reject(new ChannelError(Status.UNIMPLEMENTED, 'unknown service'))
      : unary(call, request);
  await putAll();
  const { kvs } = await client.get('k', { rangeEnd: 'l' });
  assert.deepEqual(
    kvs.map(({ version }) => version),
    KEYS.map(() => 1),
  );
});

test('an overloaded member does not get the refused writes one by one', async (t) => {
  const { channel, putAll } = await probed();
  const refusal = new ChannelError(Status.UNKNOWN, EtcdError.tooManyRequests);
  const unary = t.mock.method(channel, 'unary', () => Promise.reject(refusal));
  await assert.rejects(putAll(), { reason: 'TOO_MANY_REQUESTS', maybeApplied: false });
  assert.equal(unary.mock.callCount(), 5);
});

test('writes go alone if a proxy finds their batch too large', async (t) => {
  const { channel, putAll } = await probed();
  const unary = channel.unary.bind(channel);
  const tooLarge = new ChannelError(Status.UNKNOWN, 'Received HTTP status code 413');
  t.mock.method(channel, 'unary', (...[call, bytes]: Parameters<typeof unary>) =>
    call.path === BatchService.Execute.path ? Promise.reject(tooLarge) : unary(call, bytes),
  );
  assert.equal((await putAll()).length, KEYS.length);
});
