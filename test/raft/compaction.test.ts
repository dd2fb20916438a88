import assert from 'node:assert/strict';
import { describe, test } from 'node:test';
import type { Cluster } from './support/cluster.js';
import { kindOf } from './support/describe.js';
import type { Message } from './support/network.js';
import { clusterWith, restarted, T } from './support/paper.js';

test('compacts the log after snapshotCount entries, and keeps some for slow followers', async () => {
  const cluster = await clusterWith({ n1: [] }, { snapshotCount: 10, snapshotCatchupEntries: 4 });
  await cluster.elect(cluster.member('n1'));
  for (let count = 0; count < 40; count++)
    cluster.member('n1').up.propose(Buffer.from(`c${count}`), Infinity, () => {});
  await cluster.settle();
  const { log, lastApplied } = cluster.raft('n1');
  assert.equal(log.marker.index, lastApplied - 4);
  assert.equal(cluster.member('n1').disk.snapshot.index, log.marker.index);
  assert.ok(cluster.member('n1').volume.durable.index >= log.marker.index, 'nothing is forgotten before it is durable');
  await cluster.start(...restarted(cluster, 'n1'));
  await cluster.settle();
  assert.equal(cluster.member('n1').applied.length, 40);
});

describe('§7 log compaction when the log exceeds its size limit', () => {
  const options = { snapshotCatchupEntries: 0, maxLogBytes: 1_000 };
  const propose = (cluster: Cluster, entries: number): void => {
    for (let count = 0; count < entries; count++)
      cluster.member('n1').up.propose(Buffer.from(`c${count}`), Infinity, () => {});
  };
  const sentSnapshots = (cluster: Cluster): number => cluster.raft('n1').counts.sentSnapshots.succeeded;

  test('a follower that is a little slower than the majority receives the entries, and no snapshot', async () => {
    const cluster = await clusterWith({ n1: [], n2: [], n3: [] }, options);
    await cluster.elect(cluster.member('n1'));
    await cluster.settle();
    cluster.isolate(cluster.member('n3'));
    propose(cluster, 60);
    await cluster.run(100);
    assert.ok(cluster.raft('n1').log.sizeBytes > options.maxLogBytes);
    cluster.heal();
    await cluster.settle();
    assert.equal(cluster.member('n3').applied.length, 60);
    assert.equal(sentSnapshots(cluster), 0);
    propose(cluster, 60);
    await cluster.settle();
    assert.ok(cluster.raft('n1').log.sizeBytes <= options.maxLogBytes, 'the log shrinks when no peer needs it');
  });

  test('a follower that has installed a snapshot receives the entries that were written meanwhile', async () => {
    const cluster = await clusterWith({ n1: [], n2: [], n3: [] }, options);
    await cluster.elect(cluster.member('n1'));
    await cluster.settle();
    cluster.isolate(cluster.member('n3'));
    propose(cluster, 10);
    await cluster.run(100);
    await cluster.compact(cluster.member('n1'));
    cluster.heal();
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

test('a compaction that has begun earlier leaves the log alone while a snapshot is installed', async (t) => {
  const cluster = await clusterWith({ n1: [], n2: [], n3: [] });
  const [leader, follower] = [cluster.member('n1'), cluster.member('n3')];
  await cluster.elect(leader);
  await cluster.settle();
  let finishFlush = (): void => assert.fail('no compaction has begun');
  const machine = follower.machine!;
  t.mock.method(machine, 'persist', () => new Promise((resolve) => (finishFlush = () => resolve(machine.state))));
  await cluster.compact(follower);
  cluster.isolate(follower);
  leader.up.propose(Buffer.from('c'), Infinity, () => {});
  await cluster.run(100);
  await cluster.compact(leader);
  follower.volume.applying.isHeld = true;
  cluster.heal();
  await cluster.run(2 * T);
  assert.ok(follower.up.raft.pendingInstall);

  Object.assign(follower.up.raft.options, { snapshotCatchupEntries: 0 });
  finishFlush();
  await cluster.drain();
  follower.volume.applying.release();
  await cluster.settle();
  assert.deepEqual([follower.up.raft.failure, follower.applied], [null, ['c']]);
});
