import assert from 'node:assert/strict';
import { createServer, type Http2Server } from 'node:http2';
import type { AddressInfo } from 'node:net';
import { after, before, test } from 'node:test';
import { Cluster } from '../cluster/harness.js';
import { methods } from '../wire/etcd-messages.js';
import { framed, type Reply } from '../wire/grpc-connection.js';
import { decode, encode, type Fields } from '../wire/protobuf.js';
import { measureApplication } from './embedded.js';
import { measureKeys } from './keys.js';
import { rateOf, runLoad, summaryOf } from './load.js';
import { contend } from './locks.js';
import { usageOf } from './process-usage.js';
import { median } from './report.js';
import { benchKey, benchValue, workloads } from './workloads.js';

const header = { cluster_id: 2n ** 63n + 1n, member_id: 3n, revision: 300, raft_term: 4 };
const good = (type: 'put' | 'range', fields: Fields): Reply => ({
  status: 0,
  message: '',
  body: framed(encode(methods[type].response, fields)),
});

let server: Http2Server;
/** The one reply the server gives to each call. */
let answer: Reply;

before(async () => {
  server = createServer();
  server.on('stream', (stream) => {
    stream.resume();
    stream.respond(
      { ':status': 200, 'content-type': 'application/grpc' },
      { waitForTrailers: true },
    );
    stream.on('wantTrailers', () => stream.sendTrailers({ 'grpc-status': String(answer.status) }));
    stream.end(answer.body);
  });
  await new Promise<void>((resolve) => server.listen(0, '127.0.0.1', resolve));
});

after(() => {
  server.close();
});

const load = (edges: () => void) =>
  runLoad(
    workloads.put,
    {
      port: (server.address() as AddressInfo).port,
      connections: 2,
      inFlight: 5,
      warmUpMs: 20,
      windowMs: 100,
    },
    edges,
  );

test('runLoad counts replies within its window, and reports when it opens and closes', async () => {
  answer = good('put', { header });
  let edges = 0;
  const result = await load(() => edges++);
  assert.equal(edges, 2);
  assert.ok(result.latencies.length > 0 && result.acknowledged >= result.latencies.length);
  const { p50Ms, p99Ms, perSecond } = summaryOf([result, result]);
  assert.ok(p50Ms > 0 && p99Ms >= p50Ms);
  assert.equal(perSecond, result.latencies.length / result.seconds);
});

test('runLoad fails when requests are rejected', async () => {
  answer = { status: 12, message: '', body: Buffer.alloc(0) };
  await assert.rejects(
    load(() => {}),
    /put: wrong reply, status 12/,
  );
});

test('a reply to a put needs a revision in its header', () => {
  const { isRight } = workloads.put;
  assert.ok(isRight(good('put', { header })));
  assert.ok(!isRight(good('put', { header: { cluster_id: 1 } })));
  assert.ok(!isRight(good('put', {})));
  assert.ok(!isRight({ ...good('put', { header }), status: 14 }));
  const { body } = good('put', { header });
  assert.ok(!isRight({ status: 0, message: '', body: body.subarray(0, -1) }));
});

test('a reply to a range needs the key and its value', () => {
  const { isRight } = workloads.range;
  const kv = {
    key: benchKey,
    create_revision: 5,
    mod_revision: 300,
    version: 9,
    value: benchValue,
  };
  assert.ok(isRight(good('range', { header, kvs: [kv], count: 1 })));
  assert.ok(!isRight(good('range', { header, count: 0 })));
  const other = Buffer.from(benchValue).fill(0, 200);
  assert.ok(!isRight(good('range', { header, kvs: [{ ...kv, value: other }], count: 1 })));
});

test('random keys change the key, not the length of the request', () => {
  const keys = new Set<string>();
  for (let i = 0; i < 20; i++) {
    const request = decode(methods.put.request, workloads.putRandom.next().subarray(5));
    const key = (request['key'] as Buffer).toString();
    assert.match(key, /^key-\d{8}$/);
    keys.add(key);
  }
  assert.ok(keys.size > 1);
});

test(
  'the CPU time of a process includes its children',
  { skip: process.platform !== 'linux' },
  () => {
    const usage = usageOf(process.pid);
    assert.ok(usage.cpuMs > 0 && usage.residentBytes > 10_000_000);
    assert.ok(usageOf(process.ppid).residentBytes > usage.residentBytes);
  },
);

test('median returns the middle value, or the mean of the middle two', () => {
  assert.equal(median([3, 1, 2]), 2);
  assert.equal(median([4, 1, 2, 3]), 2.5);
});

const brief = { warmUpMs: 20, windowMs: 100 };

test('rateOf counts calls that end within the window, with the given concurrency', async () => {
  let underWay = 0;
  let most = 0;
  const places = new Set<number>();
  const { calls, perSecond } = await rateOf(
    3,
    async (place) => {
      places.add(place);
      most = Math.max(most, ++underWay);
      await new Promise((resolve) => setImmediate(resolve));
      underWay--;
    },
    brief,
  );
  assert.equal(most, 3);
  assert.equal(underWay, 0);
  assert.deepEqual([...places], [0, 1, 2]);
  assert.ok(calls > 0 && perSecond > 0);
});

test('rateOf fails when a call fails', async () => {
  let calls = 0;
  const failing = () =>
    ++calls === 10 ? Promise.reject(new Error('the tenth')) : Promise.resolve();
  await assert.rejects(rateOf(2, failing, brief), /the tenth/);
});

test('contend returns the rate of hand-overs', async (t) => {
  const cluster = await Cluster.start({ program: 'raftkv', members: 1 });
  t.after(() => cluster.destroy());
  assert.ok((await contend(cluster, 3, brief)) > 0);
});

test('measureApplication reports memory', () => {
  assert.match(measureApplication(20, 2), /[1-9]\d+ MB after the calls$/);
});

test('measureKeys returns durations for each contestant', async () => {
  const names = ['first', 'second'];
  const contestants = names.map((name) => ({ name, program: 'raftkv' as const }));
  const results = await measureKeys(contestants, 500, { turns: 2, settleMs: 0 });
  for (const name of names) {
    const { figures } = results.get(name)!;
    assert.ok(figures.get('list 500 keys, p50 ms')! > 0);
    assert.ok(figures.get('backup, ms')! > 0);
    assert.ok(figures.get('slowest get during the backup, ms')! > 0);
  }
});
