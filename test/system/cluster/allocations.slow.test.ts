import assert from 'node:assert/strict';
import { dirname, join } from 'node:path';
import { test, type TestContext } from 'node:test';
import { methods } from '../../support/wire/etcd-messages.js';
import { GrpcConnection } from '../../support/wire/grpc-connection.js';
import { encode, type Fields } from '../../support/wire/protobuf.js';
import {
  DATA,
  frame,
  largeWindow,
  message,
  openCall,
  opening,
  RawClient,
  setting,
  SETTINGS,
} from '../../unit/http2/raw-client.js';
import { call, Cluster, type MemberProcess, TEST_TIMEOUT_MS } from './harness.js';

/*
 * V8 answers the allocation of buffers with full garbage collections, so these tests limit how many
 * bytes a member allocates for each byte that it sends or receives.
 */

const options = { timeout: TEST_TIMEOUT_MS };
const COUNTER = join(dirname(process.argv[1]!), 'allocations-child.js');
const INITIAL_WINDOW_SIZE = 4;

async function startCluster(t: TestContext, members: number): Promise<Cluster> {
  const cluster = await Cluster.prepare({ program: 'raftkv', members });
  t.after(() => cluster.destroy());
  for (const member of cluster.members) member.start([], [process.execPath, '--import', COUNTER]);
  await cluster.ready();
  return cluster;
}

const reports = new Map<MemberProcess, number>();

async function allocatedBytes(member: MemberProcess): Promise<number> {
  reports.set(member, (reports.get(member) ?? 0) + 1);
  const report = new RegExp(`report ${reports.get(member)}: (\\d+) bytes`);
  process.kill(member.pid, 'SIGURG');
  await member.logs(report);
  return Number(report.exec(member.log)![1]);
}

/**
 * Checks the best of several rounds, because a member releases its spare buffers from time to time.
 * @param round resolves to the number of bytes that the member has sent
 */
async function assertRatio(
  t: TestContext,
  member: MemberProcess,
  limit: number,
  round: () => Promise<number>,
): Promise<void> {
  let ratio = Infinity;
  for (let rounds = 0; rounds < 5; rounds++) {
    const before = await allocatedBytes(member);
    const sentBytes = await round();
    ratio = Math.min(ratio, ((await allocatedBytes(member)) - before) / sentBytes);
  }
  t.diagnostic(`${ratio.toFixed(2)} bytes per byte`);
  assert.ok(ratio < limit, `${ratio} bytes per byte`);
}

const times = <T>(count: number, make: (index: number) => T) =>
  Array.from({ length: count }, (_, index) => make(index));
const sum = (numbers: number[]) => numbers.reduce((a, b) => a + b, 0);

test('allocates little for each byte that it sends', options, async (t) => {
  const [member] = (await startCluster(t, 1)).members as [MemberProcess];

  for (const [connections, keys, valueBytes, limit] of [
    [1, 10, 100, 3],
    [100, 10, 100, 3],
    [1, 5000, 1000, 1.6],
    [1, 20, 300_000, 1.6],
  ] as const) {
    const title = `lists of ${keys} values of ${valueBytes} bytes on ${connections} connection(s)`;
    await t.test(title, async (t) => {
      const open = await Promise.all(
        times(connections, () => GrpcConnection.open('127.0.0.1', member.clientPort)),
      );
      t.after(() => open.forEach((connection) => connection.close()));
      const value = Buffer.alloc(valueBytes);
      const put = (key: string) => call(open[0]!, methods.put, { key, value });
      await Promise.all(times(keys, (index) => put(`${keys}/${index}`)));
      const request = encode(methods.range.request, { key: `${keys}/`, range_end: `${keys}0` });
      await assertRatio(t, member, limit, async () => {
        // The member finds all requests at once, and answers many in the same turn.
        member.pause();
        const calls = open.map((connection) => connection.call(methods.range.path, request));
        setImmediate(() => member.resume());
        return sum((await Promise.all(calls)).map(({ body }) => body.length));
      });
    });
  }

  for (const [connections, valueBytes, limit] of [
    [4, 256, 3],
    [100, 256, 3],
    [100, 20_000, 2],
  ] as const) {
    await t.test(`events of ${valueBytes} bytes on ${connections} connection(s)`, async (t) => {
      const clients = await Promise.all(
        times(connections, () => RawClient.connect(member.endpoint)),
      );
      t.after(() => clients.forEach(({ socket }) => socket.destroy()));
      const receive = async (bytes: number): Promise<number> => {
        const received = (client: RawClient) =>
          sum(client.of(1, DATA).map(({ payload }) => payload.length));
        for (const client of clients) await client.until(() => received(client) > bytes);
        const total = sum(clients.map(received));
        for (const client of clients) client.frames.length = 0;
        return total;
      };
      const window = frame(SETTINGS, 0, 0, setting(INITIAL_WINDOW_SIZE, 2 ** 30));
      const create = message(encode(methods.watch.request, { create_request: { key: 'w' } }));
      for (const client of clients) {
        client.send(
          opening,
          window,
          largeWindow,
          openCall(1, methods.watch.path),
          frame(DATA, 0, 1, create),
        );
      }
      await receive(0);
      await assertRatio(t, member, limit, async () => {
        await member.call(methods.put, { key: 'w', value: Buffer.alloc(valueBytes) });
        return receive(valueBytes);
      });
    });
  }
});

test('each member allocates little for each byte of a large put', options, async (t) => {
  const cluster = await startCluster(t, 3);
  const [follower] = (await cluster.followers()) as [MemberProcess];
  for (const [puts, valueBytes, limit] of [
    [200, 20_000, 6.5],
    [20, 1_000_000, 7],
  ] as const) {
    const fields: Fields = { key: 'k', value: Buffer.alloc(valueBytes) };
    const before = await Promise.all(cluster.members.map(allocatedBytes));
    for (let count = 0; count < puts; count++) await follower.call(methods.put, fields);
    await cluster.ready();
    const after = await Promise.all(cluster.members.map(allocatedBytes));
    const ratios = after.map((bytes, index) => (bytes - before[index]!) / (puts * valueBytes));
    const text = `${valueBytes} bytes: ${ratios.map((ratio) => ratio.toFixed(2)).join(', ')}`;
    t.diagnostic(text);
    assert.ok(Math.max(...ratios) < limit, text);
  }
});
