import assert from 'node:assert/strict';
import { test } from 'node:test';
import { Owner } from '../../../src/admission/callers.js';
import { CommandKind } from '../../../src/kv/commands.js';
import { promised, type RequestContext } from '../../../src/member/api.js';
import type { MemberError } from '../../../src/member/errors.js';
import type { Member } from '../../../src/member/member.js';
import { defaultRaftOptions } from '../../../src/raft/options.js';
import { PutRequest } from '../../../src/rpc/generated/etcdserverpb.js';
import { MEMBER_BUDGET } from '../../../src/rpc/handlers.js';
import { settle } from '../../support/manual-clock.js';
import { until } from '../../support/until.js';
import { memberHome, startLeader } from './support.js';

const LARGE_PUT = PutRequest.encode({ key: 'k', value: Buffer.alloc(256 * 1024) });

/** A call with a deadline, at a member that is short of memory and therefore limits its queues. */
function callOf(user: string | null, connection: number): RequestContext {
  const owner = new Owner(user, 'a', connection);
  return { budget: { ...MEMBER_BUDGET, owner, mayGrow: false }, remainingMs: 7000 };
}

const requests: Record<string, (member: Member, call: RequestContext) => Promise<unknown>> = {
  writes: (member, call) =>
    promised((done) => member.propose(CommandKind.put, LARGE_PUT, call, done)),
  reads: (member, call) => member.linearizableRead(call),
  renewals: (member, call) => member.leases.keepAlive(1n, call),
};

for (const [kind, request] of Object.entries(requests)) {
  test(`the pending ${kind} of one user leave room for those of another`, async (t) => {
    // Without a leader, all requests stay pending.
    const { member } = await (await memberHome(t, [1n, 2n, 3n])).start();
    const refused = new Set<string>();
    const send = (user: string, connection: number): void =>
      void request(member, callOf(user, connection)).catch(
        ({ code }: MemberError) => code === 'MEMBER_TOO_MANY_REQUESTS' && refused.add(user),
      );
    for (let round = 0; round < 1000 && refused.size === 0; round++) {
      for (let connection = 0; connection < 100; connection++) send('bob', connection);
      await settle();
    }
    send('alice', 100);
    await settle();
    assert.deepEqual([...refused], ['bob']);
  });
}

/** Sends puts, and returns a list that gets `done` or the code of the error for each. */
function putsOf(member: Member, user: string | null, count: number): string[] {
  const outcomes: string[] = [];
  const call = callOf(user, 1);
  for (let sent = 0; sent < count; sent++) {
    member.propose(CommandKind.put, LARGE_PUT, call, (error) =>
      outcomes.push((error as MemberError | null)?.code ?? 'done'),
    );
  }
  return outcomes;
}

test('unauthenticated callers get a quarter of the pending writes of a user', async (t) => {
  const { member } = await (await memberHome(t, [1n, 2n, 3n])).start();
  const refused = putsOf(member, null, 80);
  await until('some are refused', () => refused.length > 0);
  assert.equal(refused[0], 'MEMBER_TOO_MANY_REQUESTS');

  const { member: other } = await (await memberHome(t, [1n, 2n, 3n])).start();
  const ofUser = putsOf(other, 'bob', 3 * 80);
  await settle();
  assert.ok(!ofUser.includes('MEMBER_TOO_MANY_REQUESTS'), 'a user may send three times as many');
});

test('the writes of one user leave room in the log of the leader for another user', async (t) => {
  const limits = { maxUncommittedBytes: 1024 * 1024, maxLogBytes: 1024 * 1024 };
  const { member } = await startLeader(t, { raft: { ...defaultRaftOptions, ...limits } });
  const [bob, alice] = [putsOf(member, 'bob', 40), putsOf(member, 'alice', 1)];
  await until('all have ended', () => bob.length + alice.length === 41);
  assert.deepEqual([bob[0], alice], ['MEMBER_TOO_MANY_REQUESTS', ['done']]);
});
