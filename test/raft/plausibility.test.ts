import assert from 'node:assert/strict';
import { test } from 'node:test';
import { makeEntry } from '../../src/raft/entry-codec.js';
import type { Configuration } from '../../src/raft/messages.js';
import { handleAppendEntries, onAppendEntriesReply } from '../../src/raft/rpc/append-entries.js';
import { PeerReceiver } from '../../src/raft/node.js';
import { MAX_TERM_LEAP } from '../../src/raft/plausibility.js';
import { append, clusterWith, vote } from './support/paper.js';

const voters = (...ids: readonly bigint[]): Configuration => ({ voters: ids, learners: [] });
const change = (index: number, term: number, configuration: Configuration) =>
  makeEntry(index, term, Buffer.alloc(0), configuration);

test('ignores messages with an impossible term', async () => {
  const cluster = await clusterWith({ n1: [1], n2: [1], n3: [1] });
  cluster.isForgiving = true; // no member has sent this
  const raft = cluster.raft('n1');
  const receiver = new PeerReceiver(raft);
  const term = raft.currentTerm + MAX_TERM_LEAP + 1;
  assert.equal(await receiver.requestVote(vote({ term, lastLogIndex: 9, lastLogTerm: 9 })), null);
  assert.equal(await receiver.requestVote(vote({ term, preVote: true, lastLogIndex: 9, lastLogTerm: 9 })), null);
  assert.equal(await receiver.appendEntries(append({ term })), null);
  assert.equal(await receiver.timeoutNow({ term, leaderId: 2n }), null);
  assert.equal(raft.currentTerm, 1);
  assert.equal(raft.failure, null);
  const reply = await receiver.appendEntries(append({ term: raft.currentTerm + MAX_TERM_LEAP }));
  assert.equal(reply?.term, 1 + MAX_TERM_LEAP);
});

test('a leader ignores replies with an impossible term', async () => {
  const cluster = await clusterWith({ n1: [1], n2: [1], n3: [1] });
  await cluster.elect(cluster.member('n1'));
  await cluster.settle();
  const raft = cluster.raft('n1');
  const args = append({ term: raft.currentTerm, leaderId: 1n });
  const reply = { success: false, hintIndex: 0, hintTerm: 0, needsSnapshot: false };
  onAppendEntriesReply(raft, 2n, args, { ...reply, term: 2 ** 53 - 1 }, 0);
  assert.deepEqual([raft.role, raft.failure], ['leader', null]);
  onAppendEntriesReply(raft, 2n, args, { ...reply, term: raft.currentTerm + 1 }, 0);
  assert.equal(raft.role, 'follower');
});

test('ignores a leader that removes all other voters at once', async () => {
  const cluster = await clusterWith({ n1: [1], n2: [1], n3: [1] });
  cluster.isForgiving = true; // no leader has sent this
  const raft = cluster.raft('n1');
  const said = (...entries: ReturnType<typeof change>[]) => ({
    ...append({ term: 2, prevLogIndex: 1, prevLogTerm: 1, leaderCommit: 9 }),
    entries,
  });
  for (const configuration of [
    voters(2n),
    voters(2n, 4n, 5n),
    voters(),
    voters(3n, 2n, 1n),
    { voters: [1n, 2n, 3n], learners: [3n] },
  ]) {
    assert.equal(handleAppendEntries(raft, said(change(2, 2, configuration))), null);
    assert.equal(handleAppendEntries(raft, said(makeEntry(2, 2, Buffer.alloc(0)), change(3, 2, configuration))), null);
  }
  assert.deepEqual([raft.log.lastIndex, raft.configuration.voters, raft.failure], [1, [1n, 2n, 3n], null]);
  // Step by step is how it is done.
  const step = handleAppendEntries(raft, said(change(2, 2, voters(1n, 2n)), change(3, 2, voters(2n))));
  assert.equal(step?.reply.success, true);
  assert.deepEqual(raft.configuration.voters, [2n]);
});
