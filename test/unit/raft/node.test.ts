import assert from 'node:assert/strict';
import { test } from 'node:test';
import { TransferError } from '../../../src/raft/errors.js';
import { MAX_READS_PER_ROUND } from '../../../src/raft/leader-state.js';
import { RaftNode } from '../../../src/raft/node.js';
import type { ProposalOutcome } from '../../../src/raft/waiting-requests.js';
import { RaftCluster } from './support/cluster.js';
import type { Message } from './support/network.js';

async function clusterLedBy(name: string, names: string[]): Promise<RaftCluster> {
  const cluster = new RaftCluster(names);
  await cluster.start();
  await cluster.elect(cluster.member(name));
  await cluster.settle();
  return cluster;
}

function transferToBest(node: RaftNode): Promise<void> {
  return node.transferLeadership(node.status.bestSuccessor(() => true) ?? assert.fail());
}

test('transfers leadership to the peer that has most of the log', async () => {
  const cluster = await clusterLedBy('n1', ['n1', 'n2', 'n3']);
  cluster.isolate(cluster.member('n2'));
  cluster.member('n1').up.propose(Buffer.from('x'), Infinity, () => {});
  await cluster.run(100);
  cluster.network.heal();
  const done = transferToBest(cluster.member('n1').up);
  await cluster.settle();
  await done;
  assert.equal(cluster.raft('n3').role, 'leader');
});

test('among peers with equal logs, transfers leadership to the one that replied last', async () => {
  const cluster = await clusterLedBy('n1', ['n1', 'n2', 'n3']);
  cluster.isolate(cluster.member('n2'));
  await cluster.run(200);
  const done = transferToBest(cluster.member('n1').up);
  await cluster.settle();
  await done;
  assert.equal(cluster.raft('n3').role, 'leader');
});

test('a follower, a stopped member and a single member cannot transfer leadership', async () => {
  const cluster = await clusterLedBy('n1', ['n1', 'n2', 'n3']);
  await assert.rejects(
    cluster.member('n2').up.transferLeadership(3n),
    new TransferError('this member is not the leader'),
  );
  cluster.raft('n1').stop();
  await assert.rejects(cluster.member('n1').up.transferLeadership(2n), TransferError);

  const single = await clusterLedBy('n1', ['n1']);
  assert.equal(
    single.member('n1').up.status.bestSuccessor(() => true),
    null,
  );
});

test('a member that stops ends each waiting request once', async () => {
  const cluster = await clusterLedBy('n1', ['n1', 'n2', 'n3']);
  cluster.isolate(cluster.member('n1'));
  const outcomes: ProposalOutcome[] = [];
  const reads: (number | null)[] = [];
  const { up } = cluster.member('n1');
  const transfer = up.transferLeadership(2n);
  await cluster.drain();
  up.propose(Buffer.from('waits for the end of the transfer'), Infinity, (outcome) =>
    outcomes.push(outcome),
  );
  up.readIndex(Infinity, (index) => reads.push(index));
  await cluster.drain();
  assert.deepEqual([outcomes.length, reads.length], [0, 0]);
  up.halt();
  await transfer;
  await cluster.drain();
  assert.deepEqual(
    outcomes.map(({ kind }) => kind),
    ['refused'],
  );
  assert.deepEqual([...reads], [null]);
  up.propose(Buffer.from('too late'), Infinity, (outcome) => outcomes.push(outcome));
  up.readIndex(Infinity, (index) => reads.push(index));
  assert.deepEqual([outcomes.length, reads.length], [2, 2]);
});

test('a member that stops during the installation of a snapshot does not reply to the last chunk', async () => {
  const cluster = new RaftCluster(['n1', 'n2', 'n3']);
  for (const name of ['n1', 'n2']) {
    cluster.member(name).drawLog([1], { index: 3, term: 1 });
  }
  await cluster.start();
  const lagging = cluster.member('n3');
  await cluster.elect(cluster.member('n1'));
  lagging.machine.applying.isHeld = true;
  await cluster.deliverAll(
    ({ rpc, isReply, to }) => !(rpc === 'installSnapshot' && !isReply && to === lagging),
  );
  const chunk = cluster.network.messages.find(({ rpc }) => rpc === 'installSnapshot');
  assert.ok(chunk);
  await cluster.deliver(chunk);
  assert.ok(RaftNode.inspect(lagging.up).pendingInstall, 'the installation is in progress');
  assert.ok(cluster.network.calls.has(chunk.call));
  lagging.up.halt();
  await cluster.drain();
  assert.ok(!cluster.network.calls.has(chunk.call));
});

for (const names of [['n1'], ['n1', 'n2', 'n3']]) {
  test(`reads beyond the limit of a round get the next one, with ${names.join()}`, async () => {
    const cluster = await clusterLedBy('n1', names);
    const { readRounds, commitIndex } = cluster.raft('n1');
    const roundsBefore = readRounds.current;
    const reads: (number | null)[] = [];
    for (let count = 0; count <= MAX_READS_PER_ROUND; count++) {
      cluster.member('n1').up.readIndex(Infinity, (index) => reads.push(index));
    }
    await cluster.drain();
    await cluster.deliverAll(); // no time passes
    assert.deepEqual(reads, new Array(MAX_READS_PER_ROUND + 1).fill(commitIndex));
    assert.equal(readRounds.current - roundsBefore, 2);
  });
}

test('a follower sends its reads to the next leader without a backoff', async () => {
  const cluster = await clusterLedBy('n1', ['n1', 'n2', 'n3', 'n4', 'n5']);
  const [frozen, next, reader] = [cluster.member('n1'), cluster.member('n2'), cluster.member('n3')];
  const reads: (number | null)[] = [];
  reader.up.readIndex(Infinity, (index) => reads.push(index));
  await cluster.drain();
  const transfer = frozen.up.transferLeadership(next.id);
  await cluster.drain();
  // The reader learns of term and leader from the same message, and gets no reply from n1.
  await cluster.deliverAll(
    ({ rpc, to }) =>
      !(rpc === 'readIndex' && to === frozen) && !(rpc === 'requestVote' && to === reader),
  );
  await transfer;
  assert.deepEqual(reads, [2]);
});

test('a member with a failed disk stops without a reply', async () => {
  const cluster = await clusterLedBy('n1', ['n1', 'n2', 'n3']);
  const { disk, up } = cluster.member('n1');
  disk.isBroken = true;
  up.propose(Buffer.from('x'), Infinity, () => {});
  await cluster.drain();
  assert.ok(RaftNode.inspect(up).stopped);
  assert.match(String(RaftNode.inspect(up).failure), /disk is broken/);
});

test('two copies of a chunk that arrive in one turn are written once', async () => {
  const cluster = new RaftCluster(['n1', 'n2', 'n3']);
  for (const name of ['n1', 'n2']) {
    cluster.member(name).drawLog([1], { index: 3, term: 1 });
  }
  for (const { machine } of cluster.all) machine.chunkBytes = 20;
  await cluster.start();
  await cluster.elect(cluster.member('n1'));
  const chunks = (): Message[] =>
    cluster.network.messages.filter(({ rpc, isReply }) => rpc === 'installSnapshot' && !isReply);
  for (let passed = 0; passed < 2000; passed += 100) {
    await cluster.deliverAll((message) => !chunks().includes(message));
    for (const message of chunks()) cluster.network.duplicate(message);
    for (const message of chunks()) cluster.network.deliver(message);
    await cluster.advance(100);
  }
  assert.deepEqual(cluster.member('n3').applied, ['(through 3)', '4@1']);
});

test('a busy leader waits longer for its disk before it transfers leadership', async () => {
  const cluster = await clusterLedBy('n1', ['n1', 'n2', 'n3']);
  const leader = cluster.member('n1');
  Object.assign(leader.clock, { busyMs: () => leader.clock.now() });
  leader.disk.isHolding = true;
  leader.up.propose(Buffer.from('x'), Infinity, () => {});
  await cluster.run(4000);
  assert.equal(cluster.raft('n1').role, 'leader');
  await cluster.run(2000);
  assert.equal(cluster.raft('n1').role, 'follower');
});
