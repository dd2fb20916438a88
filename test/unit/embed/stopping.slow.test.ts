// What happens when the replicas that form the majority stop.
import assert from 'node:assert/strict';
import { once } from 'node:events';
import { afterEach, beforeEach, test } from 'node:test';
import { setImmediate as nextTurn } from 'node:timers/promises';
import { type EmbeddedNode, type NodeOptions, startNode } from '../../../src/index.js';
import { ClusterService } from '../../../src/rpc/generated/etcdserverpb.js';
import { until } from '../../support/until.js';
import { type LogLine, recordingLogger } from '../lib/recording-logger.js';
import { atEnd, cleanUp, folder, plan, useNewTmpdir } from './support.js';

beforeEach(() => void useNewTmpdir());
afterEach(cleanUp);

const STAYS = /staying until the other replicas have finished their work/;
const COSTS_MAJORITY = /this stop leaves the other members without a majority/;
/** A stopping member waits one election timeout for the answers of its peers. */
const TIMING = { 'election-timeout': 2_000 };
const PATIENT = { defaultTimeoutMs: 60_000, closeGraceMs: 600_000 };

type Peers = Record<string, string>;

const temporary = (url: string, peers: Peers): NodeOptions => ({
  listenPeerUrls: [url],
  cluster: { discover: Object.values(peers) },
  temporary: 'test',
});
const persistent: typeof temporary = (url, peers) => ({
  ...temporary(url, peers),
  temporary: false,
  dataDir: folder(),
});
const fixed: typeof temporary = (_url, initialCluster) => ({ initialCluster, dataDir: folder() });

interface Replica {
  readonly node: EmbeddedNode;
  readonly hasLogged: (message: RegExp) => boolean;
}

async function startThree(optionsOf: typeof temporary) {
  const peers = await plan(3);
  const nodes: EmbeddedNode[] = [];
  const starting = Object.entries(peers).map(async ([name, url]): Promise<Replica> => {
    const lines: LogLine[] = [];
    const logger = recordingLogger(lines);
    const node = await startNode({ ...optionsOf(url, peers), name, logger, server: TIMING });
    nodes.push(node);
    await node.ready({ timeoutMs: 60_000 });
    return { node, hasLogged: (pattern) => lines.some(({ message }) => pattern.test(message)) };
  });
  atEnd(() => Promise.all(nodes.map((node) => node.close({ force: true }))));
  return (await Promise.all(starting)) as [Replica, Replica, Replica];
}

/** Begins work. The returned function ends it, and resolves when its result is recorded. */
async function beginWork({ node }: Replica): Promise<() => Promise<unknown>> {
  const end = new AbortController();
  let hasBegun = false;
  const work = async () => {
    hasBegun = true;
    await once(end.signal, 'abort');
    return 'done';
  };
  const recorded = node.coordinator(PATIENT).once('work', work, { ttlMs: 60_000 });
  recorded.catch(() => undefined);
  await until('the work has begun', () => hasBegun);
  return () => {
    end.abort();
    return recorded;
  };
}

for (const [kind, optionsOf] of Object.entries({ temporary, persistent, fixed })) {
  test(`work is recorded although all ${kind} members are closed at once`, async () => {
    const all = await startThree(optionsOf);
    const [busy, ...idle] = all;
    const finish = await beginWork(busy);
    const closed = Promise.all(all.map(({ node }) => node.close()));
    const gone = new Set<Replica>();
    for (const replica of idle) void replica.node.close().then(() => gone.add(replica));
    await until('the idle members have stopped, or stay', () =>
      idle.every((replica) => gone.has(replica) || replica.hasLogged(STAYS)),
    );
    await finish();
    await closed;
    assert.ok(!all.some(({ hasLogged }) => hasLogged(COSTS_MAJORITY)));
  });
}

test('only a voter that the majority needs stays, for a limited time, and it still answers', async () => {
  const [busy, spare, needed] = await startThree(persistent);
  // This node is not closing. In NestJS, for example, a job is closed before its node.
  await beginWork(busy);
  await spare.node.close();
  assert.deepEqual([STAYS, COSTS_MAJORITY].map(spare.hasLogged), [false, false]);

  const closed = needed.node.close();
  await until('the member stays', () => needed.hasLogged(STAYS));
  assert.match(await needed.node.metrics(), /^etcd_server_has_leader /m);
  assert.equal(needed.node.status().isStopped, false);
  const late = needed.node.coordinator(PATIENT);
  await late.put('key', 'value');
  await assert.rejects(late.lock('nothing would wait for it'), { code: 'COORDINATION_CLOSED' });
  await closed;
  assert.ok(needed.hasLogged(COSTS_MAJORITY));
  await assert.rejects(late.get('key'), { code: 'COORDINATION_CLOSED' });
});

test('scaling idle replicas with dataDir down to one causes a warning, and no wait', async () => {
  const all = await startThree(persistent);
  for (const { node } of all) await node.close();
  assert.deepEqual(
    all.map(({ hasLogged }) => hasLogged(COSTS_MAJORITY)),
    [false, true, false],
  );
  assert.ok(!all.some(({ hasLogged }) => hasLogged(STAYS)));
});

test('a temporary replica leaves its cluster although it closes with large writes under way', async () => {
  const [leaving, staying] = await startThree(temporary);
  const coordinator = leaving.node.coordinator(PATIENT);
  await coordinator.put('first', '');
  const value = 'x'.repeat(100_000);
  const writes = Array.from({ length: 200 }, (_, at) => coordinator.put(`key/${at}`, value));
  const settled = Promise.allSettled(writes);
  await nextTurn();
  await leaving.node.close();
  await settled;
  assert.equal(leaving.hasLogged(/keeping the files/), false);
  const client = staying.node.client();
  await until('the leader has removed the replica', async () => {
    const { members } = await client.call(ClusterService.MemberList, { linearizable: false });
    return members.length === 2;
  });
});
