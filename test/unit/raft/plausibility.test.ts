import assert from 'node:assert/strict';
import { test } from 'node:test';
import { makeEntry } from '../../../src/raft/entry-codec.js';
import { type Configuration, type LogEntry, MAX_TERM_LEAP } from '../../../src/raft/messages.js';
import { RaftNode } from '../../../src/raft/node.js';
import { PeerReceiver } from '../../../src/raft/node.js';
import { MalformedMessageError } from '../../../src/rpc/wire.js';
import { RaftCluster } from './support/cluster.js';
import { append, clusterWith, vote } from './support/paper.js';

const NO_OP = Buffer.alloc(0);

const voters = (...ids: readonly bigint[]): Configuration => ({ voters: ids, learners: [] });
const change = (index: number, term: number, configuration: Configuration) =>
  makeEntry(index, term, NO_OP, configuration);

test('rejects messages with an impossible term', async () => {
  const cluster = await clusterWith({ n1: [1], n2: [1], n3: [1] });
  cluster.isForgiving = true; // no member has sent this
  const raft = cluster.raft('n1');
  const receiver = new PeerReceiver(raft);
  const term = raft.currentTerm + MAX_TERM_LEAP + 1;
  const request = vote({ term, lastLogIndex: 9, lastLogTerm: 9 });
  await assert.rejects(receiver.requestVote(request), MalformedMessageError);
  await assert.rejects(receiver.requestVote({ ...request, preVote: true }), MalformedMessageError);
  await assert.rejects(receiver.appendEntries(append({ term })), MalformedMessageError);
  await assert.rejects(receiver.timeoutNow({ term, leaderId: 2n }), MalformedMessageError);
  assert.equal(raft.currentTerm, 1);
  assert.equal(raft.failure, null);
  const reply = await receiver.appendEntries(append({ term: raft.currentTerm + MAX_TERM_LEAP }));
  assert.equal(reply?.term, 1 + MAX_TERM_LEAP);
});

test('rejects a leader that removes all other voters at once', async () => {
  const cluster = await clusterWith({ n1: [1], n2: [1], n3: [1] });
  cluster.isForgiving = true; // no leader has sent this
  const raft = cluster.raft('n1');
  const receiver = new PeerReceiver(raft);
  const send = (...entries: LogEntry[]) =>
    receiver.appendEntries({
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
    await assert.rejects(send(change(2, 2, configuration)), MalformedMessageError);
    await assert.rejects(
      send(makeEntry(2, 2, NO_OP), change(3, 2, configuration)),
      MalformedMessageError,
    );
  }
  assert.deepEqual(
    [raft.log.lastIndex, raft.configuration.voters, raft.failure],
    [1, [1n, 2n, 3n], null],
  );
  // Removing one voter at a time is allowed.
  const reply = await send(change(2, 2, voters(1n, 2n)), change(3, 2, voters(2n)));
  assert.equal(reply?.success, true);
  assert.deepEqual(raft.configuration.voters, [2n]);
});

test('rejects an entry whose term is below the term of the snapshot before it', async () => {
  const cluster = new RaftCluster(['n1', 'n2', 'n3']);
  cluster.member('n1').drawLog([], { index: 3, term: 2 });
  await cluster.start();
  const raft = cluster.raft('n1');
  const args = {
    ...append({ term: 3, prevLogIndex: 3, prevLogTerm: 1 }),
    entries: [makeEntry(4, 1, NO_OP)],
  };
  await assert.rejects(
    new PeerReceiver(raft).appendEntries(args),
    /entry 4 of term 1 cannot follow an entry of term 2/,
  );
  assert.equal(raft.failure, null);
});

test('an error of the leader itself during a forwarded request stops it', async () => {
  const cluster = await clusterWith({ n1: [1], n2: [1], n3: [1] });
  const leader = cluster.member('n1');
  await cluster.elect(leader);
  const failure = new Error('out of ink');
  leader.onForwardedRequest = () => Promise.reject(failure);
  const { peerHandler } = leader.up;
  const raft = RaftNode.inspect(leader.up);
  assert.equal(
    await peerHandler.forwardRequest({ term: raft.currentTerm, originId: 2n, request: undefined }),
    null,
  );
  assert.equal(raft.failure, failure);
});
