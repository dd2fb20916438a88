import assert from 'node:assert/strict';
import { connect } from 'node:http2';
import { test, type TestContext } from 'node:test';
import {
  WatchRequest,
  WatchResponse,
  WatchService,
} from '../../../src/rpc/generated/etcdserverpb.js';
import { methods } from '../../support/wire/etcd-messages.js';
import { framed } from '../../support/wire/grpc-connection.js';
import { callOnce, Cluster, type MemberProcess, TEST_TIMEOUT_MS } from './harness.js';

// Small requests that concern many keys or large values, on a member with a small heap.

const options = { timeout: TEST_TIMEOUT_MS };
const KEYS = 100_000;
const KEYS_PER_TXN = 5000;
const ALL = { key: 'key', rangeEnd: 'kez' };

async function startMember(t: TestContext, maxTxnOps: number) {
  const extraArgs = [`--max-txn-ops=${maxTxnOps}`];
  const cluster = await Cluster.prepare({
    program: 'raftkv',
    members: 1,
    electionTimeoutMs: 50_000,
    extraArgs,
  });
  t.after(() => cluster.destroy());
  const [member] = cluster.members as [MemberProcess];
  member.start([], ['env', 'NODE_OPTIONS=--max-old-space-size=64']);
  await cluster.ready();
  const call = (method: Parameters<typeof callOnce>[1], fields: Parameters<typeof callOnce>[2]) =>
    callOnce(member.clientPort, method, fields, TEST_TIMEOUT_MS);
  return { member, call };
}

/** Opens a watch, and counts what it receives. */
async function watch(t: TestContext, member: MemberProcess, value: object) {
  const session = connect(`http://127.0.0.1:${member.clientPort}`);
  t.after(() => session.destroy());
  const seen = {
    isCreated: false,
    events: 0,
    prevKvs: 0,
    responses: 0,
    error: null as Error | null,
  };
  const onError = (error: Error) => (seen.error = error);
  session.on('error', onError);
  const headers = {
    ':method': 'POST',
    ':path': WatchService.Watch.path,
    'content-type': 'application/grpc',
  };
  const stream = session.request(headers).on('error', onError);
  stream.write(framed(WatchRequest.encode({ requestUnion: { case: 'createRequest', value } })));
  let unread = Buffer.alloc(0);
  stream.on('data', (chunk: Buffer) => {
    unread = Buffer.concat([unread, chunk]);
    while (unread.length >= 5 && unread.length >= 5 + unread.readUInt32BE(1)) {
      const end = 5 + unread.readUInt32BE(1);
      const { created, events, fragment } = WatchResponse.decode(unread.subarray(5, end));
      unread = unread.subarray(end);
      seen.isCreated ||= created;
      seen.events += events.length;
      seen.prevKvs += events.filter(({ prevKv }) => prevKv !== undefined).length;
      if (events.length > 0 && !fragment) seen.responses++;
    }
  });
  await member.until('has created the watch', async () => seen.isCreated);
  return seen;
}

test(
  'deletes all keys of a full heap while clients watch, and serves them later too',
  options,
  async (t) => {
    const { member, call } = await startMember(t, KEYS_PER_TXN);
    for (let from = 0; from < KEYS; from += KEYS_PER_TXN) {
      const puts = Array.from({ length: KEYS_PER_TXN }, (_, i) => ({
        request_put: { key: `key${from + i}`, value: 'v' },
      }));
      await call(methods.txn, { success: puts });
    }
    const other = { key: 'other', rangeEnd: 'othes' };
    const unrelated = [await watch(t, member, other)];
    const matching = [
      await watch(t, member, ALL),
      await watch(t, member, { ...ALL, prevKv: true, fragment: true }),
    ];
    const { header } = await call(methods.deleteRange, { key: ALL.key, range_end: ALL.rangeEnd });
    const startRevision = Number((header as { revision: bigint }).revision);
    unrelated.push(await watch(t, member, { ...other, startRevision }));
    matching.push(await watch(t, member, { ...ALL, prevKv: true, startRevision }));
    await call(methods.put, { key: 'other', value: 'v' });
    const all = [...unrelated, ...matching];
    await member.until('has sent all events', async () =>
      all.every(({ responses }) => responses > 0),
    );
    assert.deepEqual(
      all.map(({ events, prevKvs, responses, error }) => [events, prevKvs, responses, error]),
      [
        [1, 0, 1, null],
        [1, 0, 1, null],
        [KEYS, 0, 1, null],
        [KEYS, KEYS, 1, null],
        [KEYS, KEYS, 1, null],
      ],
    );
  },
);

test(
  'refuses small transactions that would copy hundreds of MiB or fill the heap',
  options,
  async (t) => {
    const { call } = await startMember(t, 128);
    const keys = Array.from({ length: 70 }, (_, i) => `key${i}`);
    for (const key of keys) await call(methods.put, { key, value: Buffer.alloc(1024 * 1024) });
    const success = keys.map((key) => ({ request_put: { key, ignore_value: true } }));
    await assert.rejects(call(methods.txn, { success }), /request is too large/);
    const compare = Array.from({ length: 900_000 }, () => ({}));
    await assert.rejects(call(methods.txn, { compare }), /too many operations/);
    await call(methods.txn, { success: success.slice(0, 2) });
  },
);
