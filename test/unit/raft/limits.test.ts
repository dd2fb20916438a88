import assert from 'node:assert/strict';
import { test } from 'node:test';
import { MAX_WAITING_REQUESTS } from '../../../src/lib/limits.js';
import { mayFollow } from '../../../src/raft/configuration.js';
import type { LogIndex } from '../../../src/raft/messages.js';
import { type ProposalOutcome, WaitingRequests } from '../../../src/raft/waiting-requests.js';

function proposal(into: ProposalOutcome[], deadline: number) {
  return {
    payload: Buffer.alloc(1),
    deadline,
    done: (outcome: ProposalOutcome) => into.push(outcome),
  };
}

test('drops expired requests, and keeps the order of the others', () => {
  const waiting = new WaitingRequests();
  const outcomes: ProposalOutcome[] = [];
  const reads: (LogIndex | null)[] = [];
  for (const deadline of [10, 30, 20, 40]) waiting.addProposal(proposal(outcomes, deadline));
  waiting.addRead({ deadline: 10, done: (index) => reads.push(index) });
  waiting.addRead({ deadline: 30, done: (index) => reads.push(index) });
  waiting.expire(20);
  assert.equal(outcomes.length, 2);
  assert.deepEqual(reads, [null]);
  assert.deepEqual(
    waiting.takeProposals().map(({ deadline }) => deadline),
    [30, 40],
  );
  assert.equal(waiting.takeReads().length, 1);
  assert.equal(waiting.isEmpty, true);
});

test('rejects reads beyond the limit at once', () => {
  const waiting = new WaitingRequests();
  const reads: (LogIndex | null)[] = [];
  for (let count = 0; count <= MAX_WAITING_REQUESTS; count++) {
    waiting.addRead({ deadline: Infinity, done: (index) => reads.push(index) });
  }
  assert.deepEqual(reads, [null]);
});

test('rejects two changed voters, no voters, and a member in both lists', () => {
  const from = { voters: [1n, 2n, 3n], learners: [] };
  for (const voters of [[], [1n], [1n, 2n, 4n], [2n, 1n, 3n]]) {
    assert.ok(!mayFollow(from, { voters, learners: [] }));
  }
  assert.ok(!mayFollow(from, { voters: [1n, 2n, 3n], learners: [3n] }));
  assert.ok(mayFollow(from, { voters: [1n, 2n, 3n, 4n], learners: [] }));
  assert.ok(mayFollow(from, { voters: [1n, 2n], learners: [3n] }));
});

test('a joint change begins with the voters before it, and ends with its new voters', () => {
  const from = { voters: [1n, 2n, 3n], learners: [4n, 5n] };
  const to = { voters: [1n, 4n, 5n], learners: [2n, 3n] };
  const joint = { ...to, outgoingVoters: from.voters };
  assert.ok(mayFollow(from, joint) && mayFollow(joint, to));
  assert.ok(!mayFollow(from, to));
  assert.ok(!mayFollow(from, { ...joint, outgoingVoters: [1n, 2n] }));
  assert.ok(!mayFollow(from, { ...joint, learners: [2n] }));
  assert.ok(!mayFollow(joint, from));
  assert.ok(!mayFollow(joint, { voters: [1n, 4n], learners: [2n, 3n, 5n] }));
  assert.ok(!mayFollow(joint, { ...to, outgoingVoters: to.voters }));
});
