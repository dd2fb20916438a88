import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import { connect } from 'node:net';
import { test, type TestContext } from 'node:test';
import { pagesOf } from '../../../src/client/ranges.js';
import { RemoteClient } from '../../../src/client/remote-client.js';
import { methods } from '../../support/wire/etcd-messages.js';
import { encode, type Fields } from '../../support/wire/protobuf.js';
import { callOf, opening } from '../../unit/http2/raw-client.js';
import { Cluster, type MemberProcess, TEST_TIMEOUT_MS } from './harness.js';

const CONTAINER_MIB = 512;
const REPORT_LIMIT = `data:text/javascript,process.constrainedMemory=()=>${CONTAINER_MIB}*2**20`;
/** The environment of the image, in a container with a memory limit. */
const IN_CONTAINER = [
  'env',
  'MALLOC_ARENA_MAX=1',
  `NODE_OPTIONS=--max-semi-space-size=8 --import=${REPORT_LIMIT}`,
];
const LARGE = Buffer.alloc(1_400_000, 'v');
const options = { timeout: TEST_TIMEOUT_MS };

const gets = (count: number) => Array<Fields>(count).fill({ request_range: { key: 'large' } });
const PUT = { request_put: { key: 'written', value: 'yes' } };

async function startMember(t: TestContext): Promise<MemberProcess> {
  // Requests time out after two election timeouts.
  const cluster = await Cluster.prepare({
    program: 'raftkv',
    members: 1,
    electionTimeoutMs: 50_000,
  });
  t.after(() => cluster.destroy());
  const [member] = cluster.members as [MemberProcess];
  member.start([], IN_CONTAINER);
  await cluster.ready();
  await member.call(methods.put, { key: 'large', value: LARGE });
  return member;
}

for (const [what, success] of Object.entries({
  'reads above the limit': gets(90),
  'reads below the limit': gets(35),
  'writes above the limit': [PUT, ...gets(90)],
  'writes below the limit': [PUT, ...gets(35)],
})) {
  test(
    `a member stays within its memory if nobody reads the responses to ${what}`,
    options,
    async (t) => {
      const member = await startMember(t);
      const request = encode(methods.txn.request, { success });
      for (let connections = 0; connections < 2; connections++) {
        const socket = connect(member.clientPort, '127.0.0.1').on('error', () => socket.destroy());
        t.after(() => socket.destroy());
        socket.write(opening);
        for (let id = 1; id < 16; id += 2) socket.write(callOf(id, methods.txn.path, request));
      }
      await member.until('has ended the calls of one connection', async () => {
        const { text } = await member.probe('/metrics');
        const counts = [...text.matchAll(/^grpc_server_handled_total.*"Txn".* (\d+)$/gm)];
        return counts.reduce((sum, [, count]) => sum + Number(count), 0) >= 8;
      });
      await member.call(methods.put, { key: 'other' });
      await member.call(methods.txn, { success: gets(35) });
      const status = readFileSync(`/proc/${member.pid}/status`, 'utf8');
      const peakMiB = Number(/^VmHWM:\s+(\d+)/m.exec(status)?.[1]) / 1024;
      t.diagnostic(`${peakMiB.toFixed()} MiB`);
      assert.ok(peakMiB < CONTAINER_MIB, `${peakMiB} MiB`);
    },
  );
}

test('concurrent large reads all succeed if their responses are read', options, async (t) => {
  const member = await startMember(t);
  const reads = [1, 2, 3].map(() => member.call(methods.txn, { success: gets(15) }));
  for (const { responses } of await Promise.all(reads)) assert.equal((responses as []).length, 15);
});

test('the caller gets an error for a response above the limit', options, async (t) => {
  const member = await startMember(t);
  await assert.rejects(member.call(methods.txn, { success: gets(50) }), /larger than max/);
  await assert.rejects(member.call(methods.txn, { success: [PUT, ...gets(50)] }), /was executed/);
  assert.equal((await member.call(methods.range, { key: 'written' }))['count'], 1n);

  for (let i = 0; i < 50; i++) await member.call(methods.put, { key: `k${i}`, value: LARGE });
  const all = { key: 'k', range_end: 'l' };
  await assert.rejects(member.call(methods.range, all), /larger than max/);
  const client = new RemoteClient({ endpoints: [member.endpoint], commandTimeoutMs: 60_000 });
  t.after(() => client.close());
  const byValue = { rangeEnd: 'l', keysOnly: true, sortTarget: 'VALUE' } as const;
  await assert.rejects(client.get('k', byValue), /larger than max/);
  // Every member would hold these values, and again after each restart.
  const sorting = { request_range: { ...all, keys_only: true, sort_target: 4 } };
  await assert.rejects(member.call(methods.txn, { success: [PUT, sorting] }), /is too large/);
  const first = { request_range: { ...sorting.request_range, limit: 1 } };
  await member.call(methods.txn, { success: [PUT, first] });
  let listed = 0;
  for await (const { kvs } of pagesOf(client, 'k', { rangeEnd: 'l' })) listed += kvs.length;
  assert.equal(listed, 50);
  const deleting = client.del('k', { rangeEnd: 'l', prevKv: true });
  await assert.rejects(deleting, { message: /was executed/, maybeApplied: true });
});
