import assert from 'node:assert/strict';
import { test } from 'node:test';
import { CommandKind, decodeCommand } from '../../../src/kv/commands.js';
import type { Member } from '../../../src/member/member.js';
import { makeEntry } from '../../../src/raft/entry-codec.js';
import type { Transport } from '../../../src/raft/ports.js';
import { until } from '../../support/until.js';
import { lead, LONG_ELECTION_TIMEOUT, memberHome, peers, put } from './support.js';

const FROZEN = 2n;
const NEXT = 3n;

/** Starts a request of a client. The next leader answers it so that it ends with `outcome`. */
const REQUESTS: Record<string, { start(member: Member): Promise<unknown>; outcome: string }> = {
  'a write': { start: (member) => put(member, 'k'), outcome: 'done' },
  'a linearizable read': { start: (member) => member.linearizableRead(), outcome: 'done' },
  'the renewal of a lease': { start: (member) => member.leases.keepAlive(7n), outcome: 'done' },
  'the time of a lease': {
    start: (member) => member.leases.timeToLive(7n, false),
    outcome: 'done',
  },
  'a membership change': {
    start: (member) => member.membership.change({ kind: 'remove', id: 9n }),
    outcome: 'MEMBER_NOT_FOUND',
  },
};

for (const [name, request] of Object.entries(REQUESTS)) {
  test(`${name} goes to the next leader, although the connection to a frozen one stays open`, async (t) => {
    let unanswered = 0;
    const unlessFrozen = <Reply>(peer: bigint, reply: () => Reply): Promise<Reply> => {
      if (peer === NEXT) return Promise.resolve(reply());
      unanswered++;
      return new Promise(() => {});
    };
    const transport: Transport = peers({
      readIndex: (peer, { term }) => unlessFrozen(peer, () => ({ term, readIndex: 2 })),
      forwardRequest: (peer, { term, request: asked }) =>
        unlessFrozen(peer, () => ({
          term,
          response:
            asked?.case === 'leaseTimes'
              ? { case: 'leaseTimes', value: { ttlSeconds: [5] } }
              : {
                  case: 'memberChange',
                  value: { result: { case: 'refusal', value: 'MEMBER_NOT_FOUND' } },
                },
        })),
      forwardProposals: (peer, { term, proposals }) =>
        unlessFrozen(peer, () => {
          const { log } = member.consensus;
          const { lastIndex: prevLogIndex, lastTerm: prevLogTerm } = log;
          const entries = proposals.map((payload, position) =>
            makeEntry(prevLogIndex + 1 + position, term, payload),
          );
          puts += proposals.filter(
            (payload) => decodeCommand(payload).kind === CommandKind.put,
          ).length;
          const position = {
            prevLogIndex,
            prevLogTerm,
            leaderCommit: prevLogIndex + entries.length,
          };
          void member.peerHandler.appendEntries({
            term,
            leaderId: NEXT,
            entries,
            round: 0,
            replicatedIndex: 0,
            leaderSavedIndex: 0,
            prevLogChecksum: 0,
            logSummary: undefined,
            ...position,
          });
          return { term, firstIndex: prevLogIndex + 1, notLeader: false };
        }),
    });
    let puts = 0;
    const { member } = await (
      await memberHome(t, [1n, FROZEN, NEXT])
    ).start(transport, LONG_ELECTION_TIMEOUT);
    await lead(member, FROZEN, 1, 1);
    await until(
      'the member has asked for a read index, to publish its incarnation',
      () => unanswered === 1,
    );

    const outcome = request.start(member).then(
      () => 'done',
      (error: { code: string }) => error.code,
    );
    await until('the request is forwarded', () => unanswered === 2);
    await lead(member, NEXT, 2, 2);
    assert.equal(await outcome, request.outcome);
    assert.equal(puts, name === 'a write' ? 1 : 0);
  });
}
