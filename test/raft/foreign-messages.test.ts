import assert from 'node:assert/strict';
import { test } from 'node:test';
import { answerAppendEntries } from '../../src/raft/rpc/append-entries.js';
import { answerForwardProposals } from '../../src/raft/rpc/forward-proposals.js';
import { answerInstallSnapshot } from '../../src/raft/rpc/install-snapshot.js';
import { MalformedMessageError } from '../../src/rpc/wire.js';
import { Cluster } from './support/cluster.js';

async function clusterLedByN1(): Promise<Cluster> {
  const cluster = new Cluster(['n1', 'n2', 'n3']);
  await cluster.start();
  await cluster.elect(cluster.member('n1'));
  await cluster.settle();
  return cluster;
}

test('the leader appends no forwarded proposal that could not be applied', async () => {
  const cluster = await clusterLedByN1();
  const leader = cluster.raft('n1');
  const { lastIndex } = leader.log;
  const proposals = ['x', 'malformed'].map((text) => Buffer.from(text));
  const args = { term: leader.currentTerm, originId: 2n, proposals };
  await assert.rejects(answerForwardProposals(leader, args), MalformedMessageError);
  assert.equal(leader.log.lastIndex, lastIndex);
  assert.ok(!leader.stopped);
});

test('an unknown member that claims to lead the current term is rejected, and stops no member', async () => {
  const cluster = await clusterLedByN1();
  const term = cluster.raft('n1').currentTerm;
  const entries = {
    prevLogIndex: 0,
    prevLogTerm: 0,
    entries: [],
    leaderCommit: 0,
    round: 1,
  };
  const snapshot = { index: 1, term, configuration: { voters: [9n], learners: [] } };
  const chunk = { snapshot, transferId: 1, offset: 0, done: true, data: Buffer.alloc(0) };
  for (const name of ['n1', 'n2']) {
    const raft = cluster.raft(name);
    await assert.rejects(answerAppendEntries(raft, { term, leaderId: 9n, ...entries }), MalformedMessageError);
    await assert.rejects(answerInstallSnapshot(raft, { term, leaderId: 9n, ...chunk }), MalformedMessageError);
    assert.ok(!raft.stopped);
  }
});
