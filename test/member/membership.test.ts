import assert from 'node:assert/strict';
import { test } from 'node:test';
import { memberChangeMessage, type MemberRecord } from '../../src/kv/members.js';
import type { MemberChange } from '../../src/member/api.js';
import { MAX_WAITING_CHANGES } from '../../src/member/membership/reconfiguration.js';
import { memberHome, type Started, until } from './support.js';
import type { PeerAddress } from '../../src/raft/ports.js';

const voter: MemberChange = { kind: 'add', id: 9n, peerURLs: ['http://h9:1'], isLearner: false };
const learner: MemberChange = { ...voter, isLearner: true };
const removal = (id: bigint): MemberChange => ({ kind: 'remove', id });
const promotion = (id: bigint): MemberChange => ({ kind: 'promote', id });

type Outcome = { readonly error: Error | null; readonly members?: readonly MemberRecord[] | undefined };

function change({ member }: Pick<Started, 'member'>, what: MemberChange): Promise<Outcome> {
  return member.membership.change(what).then(
    (members) => ({ error: null, members }),
    (error: unknown) => ({ error: error as Error }),
  );
}

const codeOf = ({ error }: Outcome) => (error as { code?: string } | null)?.code ?? 'done';

test('a single member changes the members of the cluster, and updates the addresses of its peers', async (t) => {
  const home = await memberHome(t, [1n]);
  const updates: (readonly PeerAddress[])[] = [];
  const started = await home.start(undefined, {}, { onPeers: (peers) => updates.push(peers) });
  const { member } = started;
  await until(() => member.isLeader && member.members()[0]?.name === 'm1');
  assert.deepEqual(updates, [[]]);

  const added = await change(started, learner);
  assert.deepEqual(
    added.members?.map(({ id, isLearner }) => [id, isLearner]),
    [
      [1n, false],
      [9n, true],
    ],
  );
  assert.deepEqual(updates.at(-1), [{ id: 9n, peerURLs: ['http://h9:1'] }]);
  assert.equal(codeOf(await change(started, { ...learner, id: 10n })), 'MEMBER_URL_EXISTS');
  assert.equal(
    codeOf(await change(started, { ...learner, id: 10n, peerURLs: ['http://h10:1'] })),
    'MEMBER_TOO_MANY_LEARNERS',
  );
  assert.equal(codeOf(await change(started, promotion(1n))), 'MEMBER_NOT_LEARNER');
  assert.equal(codeOf(await change(started, promotion(9n))), 'MEMBER_LEARNER_NOT_READY');
  assert.equal(codeOf(await change(started, removal(77n))), 'MEMBER_NOT_FOUND');
  await change(started, { kind: 'update', id: 9n, peerURLs: ['http://h99:1'] });
  assert.deepEqual(updates.at(-1), [{ id: 9n, peerURLs: ['http://h99:1'] }]);
  assert.equal(codeOf(await change(started, removal(9n))), 'done');
  assert.equal(member.membership.isTaken(9n), true);
  assert.equal(
    codeOf(await change(started, learner)),
    'MEMBER_NOT_FOUND',
    'the id of a removed member cannot be used again',
  );
  await member.stop();
});

test('applies a repeated change once, also after a restart of the leader', async (t) => {
  const home = await memberHome(t, [1n]);
  const first = await home.start();
  await until(() => first.member.isLeader && first.member.members()[0]?.name === 'm1');
  const request = { bootId: 5, sequence: 1, change: memberChangeMessage(learner) };
  const ask = async ({ member }: Started, isRepeated: boolean) => {
    const answer = await member.membership.answer({ ...request, isRepeated });
    return answer?.result;
  };
  const [one, other] = await Promise.all([ask(first, false), ask(first, true)]);
  assert.equal(one?.case, 'appended');
  assert.deepEqual(other, one);
  await until(() => first.member.members().length === 2);
  await first.member.stop();

  const second = await home.start();
  await until(() => second.member.isLeader);
  assert.deepEqual(await ask(second, true), { case: 'done', value: true });
  assert.equal(second.member.members().length, 2);
  await second.member.stop();
});

test('a leader limits the number of pending changes', async (t) => {
  const home = await memberHome(t, [1n]);
  const { member } = await home.start();
  await until(() => member.isLeader && member.members()[0]?.name === 'm1');
  const ask = (sequence: number) => {
    const change = memberChangeMessage(removal(BigInt(sequence + 100)));
    return member.membership.answer({ bootId: 5, sequence, isRepeated: false, change });
  };
  const answers = await Promise.all(Array.from({ length: MAX_WAITING_CHANGES + 10 }, (_, n) => ask(n + 1)));
  const codes = answers.map((answer) => answer?.result?.value);
  assert.equal(codes.filter((code) => code === 'MEMBER_TOO_MANY_REQUESTS').length, 10);
  assert.equal(codes.filter((code) => code === 'MEMBER_NOT_FOUND').length, MAX_WAITING_CHANGES);
  await member.stop();
});

test('a removed member answers its clients, and then stops with MEMBER_REMOVED', async (t) => {
  const home = await memberHome(t, [1n]);
  const started = await home.start(undefined, { strictReconfigCheck: false });
  const { member, failures } = started;
  await until(() => member.isLeader && member.members()[0]?.name === 'm1');
  assert.equal(
    codeOf(await change(started, removal(1n))),
    'MEMBER_NOT_ENOUGH_STARTED',
    'even without the strict reconfig check',
  );
  const last = change(started, { kind: 'update', id: 1n, peerURLs: ['http://h1:2'] });
  member.membership.onRemoved();
  assert.equal(codeOf(await last), 'done', 'an earlier request gets its response');
  await until(() => failures.length > 0);
  assert.equal((failures[0] as { code?: string } | undefined)?.code, 'MEMBER_REMOVED');
  assert.equal(codeOf(await change(started, learner)), 'MEMBER_STOPPED');
  await member.stop();
});
