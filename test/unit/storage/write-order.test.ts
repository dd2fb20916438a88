import assert from 'node:assert/strict';
import { test } from 'node:test';
import { ClassicLevel } from 'classic-level';
import { silentLogger } from '../../../src/lib/logger.js';
import { RaftNode } from '../../../src/raft/node.js';
import { defaultRaftOptions } from '../../../src/raft/options.js';
import type { Transport } from '../../../src/raft/ports.js';
import { RaftStoreOnDisk } from '../../../src/storage/raft-store.js';
import { RaftCluster } from '../raft/support/cluster.js';
import { ProcessClock } from '../raft/support/member.js';
import { append } from '../raft/support/paper.js';
import { ToyMachine } from '../raft/support/toy-machine.js';
import { temporaryDisk } from './fixtures.js';

/*
 * A write is committed when it is on the disks of a majority. So a leader first sends it to its
 * peers, and a peer first writes it to its disk. Everything else can be done while the disks work.
 */

test('a leader sends entries to its peers before it writes them to its own disk', async (t) => {
  const cluster = new RaftCluster(['n1', 'n2', 'n3']);
  await cluster.start();
  const leader = cluster.member('n1');
  await cluster.elect(leader);
  await cluster.settle();
  const steps: string[] = [];
  cluster.network.onSend = ({ to }) => steps.push(`send to n${to.id}`);
  const submit = leader.disk.submit.bind(leader.disk);
  t.mock.method(leader.disk, 'submit', (label: string, apply: () => void) => {
    steps.push('write');
    return submit(label, apply);
  });
  leader.up.propose(Buffer.from('x'), Infinity, () => {});
  await cluster.drain();
  assert.deepEqual(steps.slice(0, 3), ['send to n2', 'send to n3', 'write']);
});

test('a follower begins to write new entries before it applies committed ones', async (t) => {
  const disk = await temporaryDisk(t);
  const configuration = { voters: [1n, 2n, 3n], learners: [] };
  await RaftStoreOnDisk.create(disk, { index: 0, term: 0, configuration }, []);
  const store = await RaftStoreOnDisk.open(disk);
  const stateMachine = new ToyMachine();
  const follower = new RaftNode(1n, await store.load(), defaultRaftOptions, {
    clock: new ProcessClock(),
    random: { below: () => 0 },
    store,
    transport: {} as Transport,
    stateMachine,
    logger: silentLogger,
    onFailure: assert.ifError,
  });
  follower.start();
  const first = await follower.peerHandler.appendEntries(append({ entries: [[1, 1]] }));
  assert.equal(first?.success, true);

  const steps: string[] = [];
  stateMachine.onApply = ({ index }) => steps.push(`apply ${index}`);
  const makeBatch = Reflect.get(ClassicLevel.prototype, 'batch') as (this: ClassicLevel) => unknown;
  t.mock.method(ClassicLevel.prototype, 'batch', function (this: ClassicLevel) {
    steps.push('write');
    return makeBatch.call(this);
  });
  await follower.peerHandler.appendEntries(
    append({ prevLogIndex: 1, prevLogTerm: 1, entries: [[2, 1]], leaderCommit: 1 }),
  );
  assert.deepEqual(steps, ['write', 'apply 1']);

  follower.halt();
  await store.close();
});
