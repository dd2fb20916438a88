import assert from 'node:assert/strict';
import { test } from 'node:test';
import { MAX_READ_ROUNDS } from '../../../src/raft/leader-state.js';
import { RaftNode } from '../../../src/raft/node.js';
import { defaultRaftOptions } from '../../../src/raft/options.js';
import { RaftCluster } from './support/cluster.js';
import { kindOf } from './support/describe.js';

// A slow state machine, disk or peer must not block the rest of consensus.

const { maxApplyBatch, maxInflightAppends } = defaultRaftOptions;

async function clusterLedBy(name: string, size = 3, options = {}): Promise<RaftCluster> {
  const cluster = new RaftCluster(
    Array.from({ length: size }, (_, position) => `n${position + 1}`),
    options,
  );
  await cluster.start();
  await cluster.elect(cluster.member(name));
  await cluster.settle();
  return cluster;
}

test('a blocked state machine stops neither replication nor heartbeats nor elections', async () => {
  const cluster = await clusterLedBy('n1');
  for (const { machine } of cluster.all) machine.applying.isHeld = true;
  for (let count = 0; count < 20; count++) {
    cluster.member('n1').up.propose(Buffer.from(`c${count}`), Infinity, () => {});
    await cluster.run(10);
  }
  await cluster.run(200);
  for (const { name, up } of cluster.all) {
    assert.deepEqual(
      [RaftNode.inspect(up).commitIndex, RaftNode.inspect(up).lastApplied],
      [21, 1],
      name,
    );
  }

  await cluster.run(10_000);
  assert.deepEqual(
    [cluster.raft('n1').role, cluster.raft('n1').currentTerm],
    ['leader', 1],
    'heartbeats went on',
  );

  cluster.crash(cluster.member('n1'));
  await cluster.run(5000);
  const successor = cluster.all.find(({ raft }) => raft?.role === 'leader');
  assert.ok(successor, 'an election was held');
  successor.up.propose(Buffer.from('of the new term'), Infinity, () => {});
  await cluster.run(200);
  assert.deepEqual(
    [RaftNode.inspect(successor.up).commitIndex, RaftNode.inspect(successor.up).lastApplied],
    [23, 1],
  );

  for (const { machine } of cluster.all) machine.applying.release();
  await cluster.start([cluster.member('n1')]);
  await cluster.settle();
  for (const { applied } of cluster.all) assert.equal(applied.length, 21);
});

test('the applier applies limited batches in order', async () => {
  const cluster = await clusterLedBy('n1', 1);
  const { machine } = cluster.member('n1');
  assert.ok(machine);
  const sizes: number[] = [];
  const apply = machine.apply.bind(machine);
  machine.apply = (entries) => {
    sizes.push(entries.length);
    return apply(entries);
  };
  for (let count = 0; count < 2 * maxApplyBatch + 5; count++) {
    cluster.member('n1').up.propose(Buffer.from(`c${count}`), Infinity, () => {});
  }
  await cluster.settle();
  assert.deepEqual(sizes, [maxApplyBatch, maxApplyBatch, 5]);
});

test('a peer without replies delays no commit, and receives a limited number of messages', async () => {
  const cluster = await clusterLedBy('n1', 3, { maxAppendBytes: 1 });
  const [n1, n2, n3] = cluster.all;
  assert.ok(n1 && n2 && n3);
  const silent = ({ call }: { call: { to: unknown } }): boolean => call.to === n3;
  for (let count = 0; count < 100; count++) {
    n1.up.propose(Buffer.from(`c${count}`), Infinity, () => {});
    await cluster.drain();
    await cluster.deliverAll((message) => !silent(message));
    assert.equal(n1.raft?.commitIndex, count + 2, 'committed by n1 and n2, in no time');
  }
  const waiting = cluster.network.messages.filter(
    (message) => silent(message) && kindOf(message) === 'append',
  );
  assert.equal(waiting.length, maxInflightAppends);
});

test('a follower with a blocked disk still replies to heartbeats', async () => {
  const cluster = await clusterLedBy('n1');
  cluster.crash(cluster.member('n3'));
  cluster.member('n2').disk.isHolding = true;
  cluster.member('n1').up.propose(Buffer.from('x'), Infinity, () => {});
  await cluster.run(10_000);
  assert.deepEqual([cluster.raft('n1').role, cluster.raft('n1').commitIndex], ['leader', 1]);
  cluster.member('n2').disk.isHolding = false;
  cluster.member('n2').disk.complete();
  await cluster.run(2000);
  assert.equal(cluster.raft('n1').commitIndex, 2);
});

test('any number of reads shares a limited number of confirmation rounds', async () => {
  const cluster = await clusterLedBy('n1');
  let answered = 0;
  for (let count = 0; count < 1000; count++) {
    cluster.member('n1').up.readIndex(Infinity, () => answered++);
    await cluster.drain();
  }
  const beats = cluster.network.messages.filter((message) => message.to === cluster.member('n2'));
  assert.equal(beats.length, MAX_READ_ROUNDS);
  await cluster.deliverAll();
  assert.equal(answered, 1000);
});

test('proposals in one turn of the event loop share one write, and one message per peer', async () => {
  const cluster = await clusterLedBy('n1');
  const { disk, up } = cluster.member('n1');
  disk.isHolding = true;
  for (let count = 0; count < 50; count++) up.propose(Buffer.from(`c${count}`), Infinity, () => {});
  await cluster.drain();
  assert.equal(disk.pending.length, 1);
  assert.equal(cluster.network.messages.length, 2);
});

test('reads fail at their deadline if no leader confirms them', async () => {
  const cluster = new RaftCluster(['n1', 'n2', 'n3']);
  await cluster.start();
  await cluster.elect(cluster.member('n1'));
  let answer: number | null | undefined;
  cluster
    .member('n1')
    .up.readIndex(cluster.member('n1').clock.now() + 200, (index) => (answer = index));
  await cluster.advance(300);
  assert.equal(answer, null);
});

// A state machine that waits for its disk has applied more entries than consensus knows. The log
// must not be compacted in between.
test('compaction keeps entries that the state machine is still writing', async () => {
  const cluster = await clusterLedBy('n1', 1);
  const { machine, raft } = cluster.member('n1');
  assert.ok(machine && raft);
  const apply = machine.apply.bind(machine);
  let isWritten = (): void => {};
  machine.apply = async (entries) => {
    await apply(entries);
    await new Promise<void>((resolve) => (isWritten = resolve));
  };
  cluster.member('n1').up.propose(Buffer.from('c1'), Infinity, () => {});
  await cluster.run(100);
  assert.deepEqual([machine.lastApplied, raft.lastApplied], [2, 1]);
  await cluster.compact(cluster.member('n1'));
  assert.equal(raft.log.marker.index, 1);
  isWritten();
  await cluster.settle();
  assert.equal(raft.lastApplied, 2);
});
