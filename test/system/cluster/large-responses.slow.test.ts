import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import { connect } from 'node:net';
import { test, type TestContext } from 'node:test';
import { pagesOf } from '../../../src/client/ranges.js';
import { RemoteClient } from '../../../src/client/remote-client.js';
import { WatchService } from '../../../src/rpc/generated/etcdserverpb.js';
import { type Method, methods } from '../../support/wire/etcd-messages.js';
import { GrpcConnection } from '../../support/wire/grpc-connection.js';
import { type Decoded, encode, type Fields } from '../../support/wire/protobuf.js';
import { raftkv } from '../../unit/cli/raftkv.js';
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
/** How many such values fit into a response, whose limit is 76.8 MiB in this container. */
const FITTING = 57;
const ALL = { key: 'k', range_end: 'l' };
const options = { timeout: TEST_TIMEOUT_MS };

const gets = (count: number) => Array<Fields>(count).fill({ request_range: { key: 'large' } });
const PUT = { request_put: { key: 'written', value: 'yes' } };

async function startMember(t: TestContext, flags: string[] = []): Promise<MemberProcess> {
  // Requests time out after two election timeouts.
  const cluster = await Cluster.prepare({
    program: 'raftkv',
    members: 1,
    electionTimeoutMs: 50_000,
  });
  t.after(() => cluster.destroy());
  const [member] = cluster.members as [MemberProcess];
  member.start(flags, IN_CONTAINER);
  await cluster.ready();
  await member.call(methods.put, { key: 'large', value: LARGE });
  return member;
}

async function putLarge(member: MemberProcess, from: number, to: number): Promise<void> {
  for (let i = from; i < to; i++) await member.call(methods.put, { key: `k${i}`, value: LARGE });
}

function assertWithinMemory(t: TestContext, member: MemberProcess): void {
  const status = readFileSync(`/proc/${member.pid}/status`, 'utf8');
  const peakMiB = Number(/^VmHWM:\s+(\d+)/m.exec(status)?.[1]) / 1024;
  const mappedMiB = Number(/^RssFile:\s+(\d+)/m.exec(status)?.[1]) / 1024;
  t.diagnostic(`${peakMiB.toFixed()} MiB, including about ${mappedMiB.toFixed()} of mapped files`);
  assert.ok(peakMiB < CONTAINER_MIB, `${peakMiB} MiB`);
}

/** Opens a connection that sends `bytes` and never reads. */
function sendOnly(t: TestContext, member: MemberProcess, ...bytes: (Buffer | string)[]): void {
  const socket = connect(member.clientPort, '127.0.0.1').on('error', () => socket.destroy());
  t.after(() => socket.destroy());
  for (const part of bytes) socket.write(part);
}

function untilHandled(member: MemberProcess, method: Method, calls: number): Promise<void> {
  const name = method.path.split('/').at(-1)!;
  const pattern = new RegExp(`^grpc_server_handled_total.*"${name}".* (\\d+)$`, 'gm');
  return member.until(`has ended ${calls} calls`, async () => {
    const counts = [...(await member.probe('/metrics')).text.matchAll(pattern)];
    return counts.reduce((sum, [, count]) => sum + Number(count), 0) >= calls;
  });
}

for (const [what, [method, fields]] of Object.entries<[Method, Fields]>({
  'reads above the limit': [methods.txn, { success: gets(90) }],
  'reads below the limit': [methods.txn, { success: gets(FITTING) }],
  'writes above the limit': [methods.txn, { success: [PUT, ...gets(90)] }],
  'writes below the limit': [methods.txn, { success: [PUT, ...gets(FITTING)] }],
  'ranges below the limit': [methods.range, ALL],
  'ranges that are sorted by value': [methods.range, { ...ALL, sort_target: 4 }],
})) {
  test(
    `a member stays within its memory if nobody reads the responses to ${what}`,
    options,
    async (t) => {
      const member = await startMember(t);
      if (method === methods.range) await putLarge(member, 0, FITTING);
      const request = encode(method.request, fields);
      const calls = Array.from({ length: 8 }, (_, i) => callOf(2 * i + 1, method.path, request));
      for (let i = 0; i < 2; i++) sendOnly(t, member, opening, ...calls);
      await untilHandled(member, method, calls.length);
      await member.call(methods.put, { key: 'other' });
      await member.call(methods.txn, { success: gets(FITTING) });
      assertWithinMemory(t, member);
    },
  );
}

test('a member stays within its memory if nobody reads its JSON responses', options, async (t) => {
  const member = await startMember(t);
  await putLarge(member, 0, FITTING);
  const body = JSON.stringify({ key: btoa(ALL.key), range_end: btoa(ALL.range_end) });
  const head = `POST /v3/kv/range HTTP/1.1\r\nHost: localhost\r\nContent-Length: ${body.length}`;
  for (let i = 0; i < 3; i++) sendOnly(t, member, `${head}\r\n\r\n${body}`);
  await member.logs(/does not read its responses/);
  await member.call(methods.range, ALL);
  assertWithinMemory(t, member);
});

test('concurrent large reads all succeed if their responses are read', options, async (t) => {
  const member = await startMember(t);
  const reads = [1, 2, 3].map(() => member.call(methods.txn, { success: gets(30) }));
  for (const { responses } of await Promise.all(reads)) assert.equal((responses as []).length, 30);
});

test('the caller gets an error for a response above the limit', options, async (t) => {
  const member = await startMember(t);
  await assert.rejects(member.call(methods.txn, { success: gets(FITTING + 1) }), /larger than max/);
  await assert.rejects(
    member.call(methods.txn, { success: [PUT, ...gets(FITTING + 1)] }),
    /was executed/,
  );
  assert.equal((await member.call(methods.range, { key: 'written' }))['count'], 1n);

  await putLarge(member, 0, FITTING + 1);
  await assert.rejects(member.call(methods.range, ALL), /larger than max/);
  const client = new RemoteClient({ endpoints: [member.endpoint], commandTimeoutMs: 60_000 });
  t.after(() => client.close());
  const byValue = { rangeEnd: 'l', keysOnly: true, sortTarget: 'VALUE' } as const;
  await assert.rejects(client.get('k', byValue), /larger than max/);
  // Every member would hold these values, and again after each restart.
  const sorting = { request_range: { ...ALL, keys_only: true, sort_target: 4 } };
  await assert.rejects(member.call(methods.txn, { success: [PUT, sorting] }), /is too large/);
  const first = { request_range: { ...sorting.request_range, limit: 1 } };
  await member.call(methods.txn, { success: [PUT, first] });
  let listed = 0;
  for await (const { kvs } of pagesOf(client, 'k', { rangeEnd: 'l' })) listed += kvs.length;
  assert.equal(listed, FITTING + 1);
  const deleting = client.del('k', { rangeEnd: 'l', prevKv: true });
  await assert.rejects(deleting, { message: /was executed/, maybeApplied: true });
});

test(
  'the limit cancels a watch with a log line, and `del` tells its outcome',
  options,
  async (t) => {
    const member = await startMember(t, ['--max-response-bytes=5000000']);
    await putLarge(member, 0, 5);
    const { header } = await member.call(methods.range, { key: 'none' });
    const startRevision = Number((header as Decoded)['revision']) + 1;
    const create = { key: 'k', rangeEnd: 'l', startRevision, prevKv: true };
    const { Watch } = WatchService;
    const request = Watch.request.encode({
      requestUnion: { case: 'createRequest', value: create },
    });
    const connection = await GrpcConnection.open('127.0.0.1', member.clientPort);
    t.after(() => connection.close());
    void connection.call(Watch.path, request, TEST_TIMEOUT_MS);
    const flags = [`--endpoints=${member.endpoint}`, '--command-timeout=60s'];
    const { stderr } = await raftkv([...flags, 'del', 'k', '--prefix', '--prev-kv']);
    assert.match(stderr, /was executed/);
    assert.doesNotMatch(stderr, /may have been applied/);
    await member.logs(/Watch\/Watch.*peerAddress.*--max-response-bytes.*has exceeded a limit/);
  },
);

test('lists 60 MB in one response by default', options, async (t) => {
  const member = await startMember(t);
  const value = Buffer.alloc(300_000);
  for (let i = 0; i < 200; i++) await member.call(methods.put, { key: `k${i}`, value });
  assert.equal(((await member.call(methods.range, ALL))['kvs'] as []).length, 200);
  assertWithinMemory(t, member);
});

test('--max-response-bytes raises the limit', options, async (t) => {
  const member = await startMember(t, ['--max-response-bytes=110MiB']);
  const { responses } = await member.call(methods.txn, { success: gets(FITTING + 1) });
  assert.equal((responses as []).length, FITTING + 1);
});

test('the log and the command line explain a lower --max-response-bytes', options, async (t) => {
  const member = await startMember(t, ['--max-response-bytes=3000000']);
  await putLarge(member, 0, 5);
  await member.call(methods.range, { ...ALL, limit: 2 });
  // Clients compare the whole text.
  const message = 'grpc: trying to send message larger than max';
  await assert.rejects(member.call(methods.range, ALL), { status: 8, message });
  const explanation =
    /needs at least 7000\d{3} bytes, but the limit is 3000000; .*--max-response-bytes/;
  await member.logs(explanation);
  const flags = ['--endpoints', member.endpoint, '--command-timeout=60s'];
  const get = [...flags, 'get', 'k', '--prefix'];
  assert.match((await raftkv([...get, '-w', 'json'])).stderr, explanation);
  const paged = await raftkv(get);
  assert.equal(paged.stdout.match(/^k\d$/gm)?.length, 5, paged.stderr);
  const txn = await raftkv([...flags, 'txn'], { input: '\nget k --prefix\n\n\n' });
  assert.match(txn.stderr, /but the limit is 3000000/);
  assert.doesNotMatch(txn.stderr, /may have been applied/);
});
