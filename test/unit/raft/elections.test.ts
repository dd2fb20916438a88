import assert from 'node:assert/strict';
import { test } from 'node:test';
import { handleAppendEntries } from '../../../src/raft/rpc/append-entries.js';
import { onRequestVoteReply } from '../../../src/raft/rpc/request-vote.js';
import { kindOf } from './support/describe.js';
import { append, clusterWith, T, vote } from './support/paper.js';

// The timing of elections. Their rules are in scenarios/.

test('a leader sends a heartbeat to every peer at each interval', async () => {
  const cluster = await clusterWith({ n1: [], n2: [], n3: [] });
  await cluster.elect(cluster.member('n1'));
  await cluster.settle();
  const before = cluster.network.sent.length;
  await cluster.run(1000);
  const beats = cluster.network.sent
    .slice(before)
    .filter((message) => kindOf(message) === 'heartbeat' && !message.isReply);
  for (const peer of ['n2', 'n3']) {
    const count = beats.filter(({ to }) => to === cluster.member(peer)).length;
    assert.ok(count >= 9 && count <= 11, `${count} heartbeats to ${peer} in ten intervals`);
  }
});

test('followers need not wait for the election timeout when the process of the leader has ended', async () => {
  const options = { electionTimeoutMs: 10_000, heartbeatIntervalMs: 150, preVote: true };
  const cluster = await clusterWith({ n1: [], n2: [], n3: [] }, options);
  const [leader] = cluster.all;
  assert.ok(leader);
  await cluster.elect(leader);
  await cluster.run(500);
  cluster.crash(leader);
  await cluster.run(1000);
  const hasLeader = () => cluster.all.some(({ node }) => node?.status.canChangeConfiguration);
  assert.ok(!hasLeader()); // its machine does not respond
  const { processChecks } = cluster.network;
  assert.ok(
    processChecks > 0 && processChecks <= 2 * (1000 / options.heartbeatIntervalMs),
    String(processChecks),
  );
  cluster.network.ended.add(leader.id);
  await cluster.run(1000);
  assert.ok(hasLeader());
});

for (const preVote of [false, true]) {
  test(`a ${preVote ? 'pre-vote' : 'vote'} for an earlier election does not count for this one`, async () => {
    const cluster = await clusterWith({ n1: [], n2: [], n3: [] }, { preVote });
    const n1 = cluster.member('n1');
    const raft = cluster.raft('n1');
    await cluster.campaign(n1);
    const old = vote({ term: 1, candidateId: 1n, preVote });
    handleAppendEntries(raft, append({ term: 4 }));
    await cluster.drain();
    await cluster.campaign(n1);
    assert.deepEqual(
      [raft.role, raft.currentTerm],
      preVote ? ['preCandidate', 4] : ['candidate', 5],
    );
    onRequestVoteReply(raft, 2n, old, { term: 1, voteGranted: true });
    assert.equal(raft.role, preVote ? 'preCandidate' : 'candidate');
    onRequestVoteReply(raft, 2n, { ...old, term: 5 }, { term: preVote ? 4 : 5, voteGranted: true });
    assert.equal(raft.role, preVote ? 'candidate' : 'leader');
    cluster.isForgiving = true; // n2 has not really voted
    await cluster.drain();
  });
}

test('§5.6 a suspended member reads waiting messages before it starts an election', async () => {
  const cluster = await clusterWith({ n1: [], n2: [], n3: [] });
  const [n1, n2] = cluster.all;
  assert.ok(n1 && n2);
  await cluster.elect(n1);
  await cluster.settle();
  await cluster.advance(100, [n1]); // a heartbeat is in flight
  await cluster.pause(n2, 5 * T);
  assert.equal(n2.raft?.role, 'follower', 'all timers have fired, nothing was read yet');
  await cluster.deliverAll();
  await cluster.run(5 * T);
  assert.deepEqual([n1.raft?.role, n1.raft?.currentTerm], ['leader', 1]);
});
