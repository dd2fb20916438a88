import assert from 'node:assert/strict';
import { test } from 'node:test';
import { SimpleTokens } from '../../../../src/api/auth/simple-tokens.js';
import { decodeAuthCommand } from '../../../../src/kv/commands.js';
import { oldAuthRevision } from '../../../../src/kv/errors.js';
import type { Credentials } from '../../../../src/member/api.js';
import { MemberError } from '../../../../src/member/errors.js';
import { Authenticate } from '../../../../src/rpc/generated/raftkv.commands.js';
import { FakeMember } from '../fake-member.js';
import { TestCall } from './support.js';

const ALICE = { user: 'alice', revision: 9 };
const CALL = new TestCall({ remainingMs: 1_000 });

test('the log contains the digest of a token, which every member uses to find its user', async () => {
  const member = new FakeMember();
  const tokens = new SimpleTokens(member);
  const { token } = await tokens.issue(ALICE, CALL);
  const { request } = decodeAuthCommand(member.asked[0]?.request as Buffer);
  const { name, revision, digest } = Authenticate.decode(request);
  assert.deepEqual([name, revision, request.includes(token)], ['alice', 9, false]);
  const found = tokens.verify(token, CALL);
  // The member applies the entry before the read returns.
  member.tokens.set(digest, 'alice');
  for (const caller of [await found, tokens.verify(token, CALL)]) {
    const { isRevoked, ...credentials } = caller as Credentials;
    assert.deepEqual(credentials, { user: 'alice', revision: null });
    assert.equal(isRevoked?.(), false);
  }
  assert.equal(await tokens.verify('other', CALL), null);
  assert.notEqual((await tokens.issue(ALICE, CALL)).token, token);
});

test('reports the errors of the member', async () => {
  const member = new FakeMember();
  const tokens = new SimpleTokens(member);
  member.kvOutcome = oldAuthRevision(9, 10);
  await assert.rejects(tokens.issue(ALICE, CALL), { code: 'KV_AUTH_OLD_REVISION' });
  member.readOutcome = new MemberError('MEMBER_NO_LEADER', 'no leader');
  await assert.rejects(async () => tokens.verify('other', CALL), { code: 'MEMBER_NO_LEADER' });
});

test('checks of unknown tokens share a linearizable read, but never one that began before they arrived', async (t) => {
  const member = new FakeMember();
  const { mock } = t.mock.method(member, 'linearizableRead');
  const tokens = new SimpleTokens(member);
  const verify = async (port: number) =>
    tokens.verify('other', new TestCall({ peerAddress: `10.0.0.1:${port}` }));
  await Promise.all(Array.from({ length: 1_000 }, (_, index) => verify(index % 10)));
  assert.equal(mock.callCount(), 2);
  await verify(1);
  assert.equal(mock.callCount(), 3);
});
