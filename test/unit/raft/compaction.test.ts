import assert from 'node:assert/strict';
import { describe, test } from 'node:test';
import { SnapshotExpiredError } from '../../../src/raft/errors.js';
import { RaftNode } from '../../../src/raft/node.js';
import { answerInstallSnapshot } from '../../../src/raft/rpc/install-snapshot.js';
import type { RaftCluster } from './support/cluster.js';
import { kindOf } from './support/describe.js';
import type { Message } from './support/network.js';
import { clusterWith, T } from './support/paper.js';

test('compacts the log after snapshotCount entries, and keeps some for slow followers', async () => {
  const cluster = await clusterWith({ n1: [] }, { snapshotCount: 10, snapshotCatchupEntries: 4 });
  await cluster.elect(cluster.member('n1'));
  for (let count = 0; count < 40; count++) {
    cluster.member('n1').up.propose(Buffer.from(`c${count}`), Infinity, () => {});
  }
  await cluster.settle();
  const { log, lastApplied } = cluster.raft('n1');
  assert.equal(log.marker.index, lastApplied - 4);
  assert.equal(cluster.member('n1').disk.snapshot.index, log.marker.index);
  assert.ok(
    cluster.member('n1').machine.durable.index >= log.marker.index,
    'nothing is forgotten before it is durable',
  );
  await cluster.restart(cluster.member('n1'));
  await cluster.settle();
  assert.equal(cluster.member('n1').applied.length, 40);
});

describe('§7 log compaction when the log exceeds its size limit', () => {
  const options = { snapshotCatchupEntries: 0, maxLogBytes: 1_000 };
  const propose = (cluster: RaftCluster, entries: number): void => {
    for (let count = 0; count < entries; count++) {
      cluster.member('n1').up.propose(Buffer.from(`c${count}`), Infinity, () => {});
    }
  };
  const sentSnapshots = (cluster: RaftCluster): number =>
    cluster.raft('n1').counts.sentSnapshots.succeeded;

  test('a follower that is a little slower than the majority receives the entries, and no snapshot', async () => {
    const cluster = await clusterWith({ n1: [], n2: [], n3: [] }, options);
    await cluster.elect(cluster.member('n1'));
    await cluster.settle();
    cluster.isolate(cluster.member('n3'));
    propose(cluster, 60);
    await cluster.run(100);
    assert.ok(cluster.raft('n1').log.sizeBytes > options.maxLogBytes);
    cluster.network.heal();
    await cluster.settle();
    assert.equal(cluster.member('n3').applied.length, 60);
    assert.equal(sentSnapshots(cluster), 0);
    propose(cluster, 60);
    await cluster.settle();
    assert.ok(
      cluster.raft('n1').log.sizeBytes <= options.maxLogBytes,
      'the log shrinks when no peer needs it',
    );
  });

  test('a follower that has installed a snapshot receives the entries that were written meanwhile', async () => {
    const cluster = await clusterWith({ n1: [], n2: [], n3: [] }, options);
    await cluster.elect(cluster.member('n1'));
    await cluster.settle();
    cluster.isolate(cluster.member('n3'));
    propose(cluster, 10);
    await cluster.run(100);
    await cluster.compact(cluster.member('n1'));
    cluster.network.heal();
    const isSnapshot = (message: Message): boolean => kindOf(message) === 'snapshot';
    const runWithoutSnapshots = async (): Promise<void> => {
      for (let passed = 0; passed < T; passed += 10) {
        await cluster.advance(10);
        await cluster.deliverAll((message) => !isSnapshot(message));
      }
    };
    await runWithoutSnapshots();
    assert.ok(cluster.network.messages.some(isSnapshot));
    propose(cluster, 60);
    await runWithoutSnapshots();
    await cluster.settle();
    assert.equal(cluster.member('n3').applied.length, 70);
    assert.equal(sentSnapshots(cluster), 1);
  });

  test('a follower that is very slow does not keep the log from shrinking', async () => {
    const cluster = await clusterWith({ n1: [], n2: [], n3: [] }, options);
    await cluster.elect(cluster.member('n1'));
    await cluster.settle();
    cluster.isolate(cluster.member('n3'));
    propose(cluster, 500);
    await cluster.run(100);
    assert.ok(cluster.raft('n1').log.sizeBytes < 6 * options.maxLogBytes);
  });
});

test('members keep applied entries in memory only while another member lacks them', async () => {
  const maxLogBytes = 20_000;
  const cluster = await clusterWith({ n1: [], n2: [], n3: [] }, { maxLogBytes });
  const write = async (leader: string, entries: number): Promise<void> => {
    for (let count = 0; count < entries; count++) {
      cluster.member(leader).up.propose(Buffer.alloc(500), Infinity, () => {});
      await cluster.run(10);
    }
  };
  await cluster.elect(cluster.member('n1'));
  await write('n1', 30);
  for (const name of ['n1', 'n2', 'n3']) {
    assert.ok(cluster.raft(name).log.sizeBytes < maxLogBytes / 3, name);
  }

  // A follower keeps them too, because it may become the leader.
  cluster.isolate(cluster.member('n3'));
  await write('n1', 25);
  assert.ok(cluster.raft('n2').disk.markerIndex > cluster.raft('n3').log.lastIndex);
  cluster.network.heal();
  cluster.isolate(cluster.member('n1'));
  await cluster.run(5 * T);
  assert.equal(cluster.member('n3').applied.length, 55);
  assert.equal(cluster.raft('n2').counts.sentSnapshots.succeeded, 0);
});

test('compacts the log on disk after snapshotCount entries, even if it could keep more', async () => {
  const cluster = await clusterWith({ n1: [] }, { snapshotCount: 50 });
  await cluster.elect(cluster.member('n1'));
  for (let count = 0; count < 200; count++) {
    cluster.member('n1').up.propose(Buffer.from('c'), Infinity, () => {});
  }
  await cluster.settle();
  assert.ok(cluster.member('n1').disk.snapshot.index >= 50);
});

const SHORT_LOG = { snapshotCount: 10, snapshotCatchupEntries: 0, preVote: true };

test('the leader opens no snapshot for a peer that is down, and closes it when the peer stops responding', async (t) => {
  const cluster = await clusterWith({ n1: [], n2: [], n3: [] }, SHORT_LOG);
  await cluster.elect(cluster.member('n1'));
  await cluster.settle();
  const leader = cluster.raft('n1');
  const opened = t.mock.method(leader.ports.stateMachine, 'openSnapshot').mock;
  cluster.isolate(cluster.member('n3'));
  await cluster.run(4 * T);
  for (let count = 0; count < 20; count++) {
    cluster.member('n1').up.propose(Buffer.from('c'), Infinity, () => {});
  }
  await cluster.run(2 * T);
  assert.equal(opened.callCount(), 0);

  cluster.network.heal();
  for (let passed = 0; passed < T; passed += 10) {
    await cluster.advance(10);
    await cluster.deliverAll((message) => kindOf(message) !== 'snapshot');
  }
  assert.equal(leader.outgoingSnapshots.size, 1);
  cluster.isolate(cluster.member('n3'));
  await cluster.run(6 * T);
  assert.deepEqual([opened.callCount(), leader.outgoingSnapshots.size], [1, 0]);

  cluster.network.heal();
  await cluster.run(2 * T);
  assert.equal(cluster.member('n3').applied.length, 20);
});

test('the leader sends another snapshot when the state machine has closed the first one', async (t) => {
  const cluster = await clusterWith({ n1: [], n2: [], n3: [] }, SHORT_LOG);
  await cluster.elect(cluster.member('n1'));
  await cluster.settle();
  const leader = cluster.raft('n1');
  t.mock
    .method(leader.ports.stateMachine, 'openSnapshot')
    .mock.mockImplementationOnce(async () => ({
      marker: leader.log.marker,
      nextChunk: () => Promise.reject(new SnapshotExpiredError('it was read too slowly')),
      close: async () => {},
    }));
  cluster.isolate(cluster.member('n3'));
  await cluster.run(4 * T);
  for (let count = 0; count < 20; count++) {
    cluster.member('n1').up.propose(Buffer.from('c'), Infinity, () => {});
  }
  await cluster.run(T);
  cluster.network.heal();
  await cluster.run(3 * T);
  assert.deepEqual({ ...leader.counts.sentSnapshots }, { succeeded: 1, failed: 1 });
});

test('a follower discards an incomplete snapshot when it has caught up without it', async (t) => {
  const cluster = await clusterWith({ n1: [], n2: [], n3: [] });
  await cluster.elect(cluster.member('n1'));
  await cluster.settle();
  const { id: leaderId, currentTerm: term, log } = cluster.raft('n1');
  const snapshot = { index: log.lastIndex + 1, term, configuration: log.configuration };
  const chunk = {
    term,
    leaderId,
    snapshot,
    attemptId: 1,
    offset: 0,
    data: Buffer.alloc(8),
    done: false,
  };
  await answerInstallSnapshot(cluster.raft('n3'), chunk);
  const abandoned = t.mock.method(cluster.raft('n3').partialSnapshot!.incoming, 'abandon').mock;
  cluster.member('n1').up.propose(Buffer.from('c'), Infinity, () => {});
  await cluster.run(T);
  assert.equal(abandoned.callCount(), 1);
});

test('a compaction that has begun earlier does not touch the log while a snapshot is installed', async (t) => {
  const cluster = await clusterWith({ n1: [], n2: [], n3: [] });
  const [leader, follower] = [cluster.member('n1'), cluster.member('n3')];
  await cluster.elect(leader);
  await cluster.settle();
  let finishFlush = (): void => assert.fail('no compaction has begun');
  const machine = follower.machine;
  t.mock.method(
    machine,
    'persist',
    () => new Promise((resolve) => (finishFlush = () => resolve(machine.state))),
  );
  await cluster.compact(follower);
  cluster.isolate(follower);
  leader.up.propose(Buffer.from('c'), Infinity, () => {});
  await cluster.run(100);
  await cluster.compact(leader);
  follower.machine.applying.isHeld = true;
  cluster.network.heal();
  await cluster.run(2 * T);
  assert.ok(RaftNode.inspect(follower.up).pendingInstall);

  Object.assign(RaftNode.inspect(follower.up).options, { snapshotCatchupEntries: 0 });
  finishFlush();
  await cluster.drain();
  follower.machine.applying.release();
  await cluster.settle();
  assert.deepEqual([RaftNode.inspect(follower.up).failure, follower.applied], [null, ['c']]);
});
