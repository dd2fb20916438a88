import assert from 'node:assert/strict';
import { test } from 'node:test';
import { MAX_TOKENS, Tokens } from '../../../src/member/auth.js';
import { ManualClock } from '../../support/manual-clock.js';

const TTL_MS = 300_000;

function someTokens(behindMs = 0) {
  const clock = new ManualClock();
  const tokens = new Tokens(clock, TTL_MS, () => clock.now() - behindMs);
  for (const [user, digest] of ['alice a', 'alice b', 'bob c'].map((line) => line.split(' '))) {
    tokens.onToken(user ?? '', digest ?? '');
  }
  return {
    clock,
    tokens,
    users: (...digests: string[]) => digests.map((digest) => tokens.userOf(digest)),
  };
}

test('each use of a token renews its TTL, and an unused token expires', () => {
  const { clock, users } = someTokens();
  clock.jump(TTL_MS - 1);
  assert.deepEqual(users('a', 'd'), ['alice', null]);
  clock.jump(TTL_MS - 1);
  assert.deepEqual(users('a', 'c'), ['alice', null]);
  clock.jump(TTL_MS);
  assert.deepEqual(users('a'), [null]);
});

test('a login that is applied late counts only if its token is younger than the TTL', () => {
  const { tokens } = someTokens(TTL_MS);
  assert.equal(tokens.userOf('a', TTL_MS), null);
  assert.equal(tokens.userOf('b', TTL_MS - 1), 'alice');
  assert.equal(tokens.userOf('b', 9 * TTL_MS), 'alice', 'a token in use has no maximum age');
});

test('a member that is up to date accepts a login whatever the wall clocks say', () => {
  assert.equal(someTokens().tokens.userOf('a', 9 * TTL_MS), 'alice');
});

test('revokes the tokens of one user, or all', () => {
  const { tokens, users } = someTokens();
  tokens.onTokensRevoked('alice');
  assert.deepEqual(users('a', 'b', 'c'), [null, null, 'bob']);
  tokens.onTokensRevoked(null);
  assert.deepEqual(users('c'), [null]);
});

test('when there are too many tokens, the user with the most tokens loses the least recently used one', () => {
  const { tokens, users } = someTokens();
  for (let number = 0; number < MAX_TOKENS - 3; number++) tokens.onToken('eve', String(number));
  users('0');
  tokens.onToken('eve', 'last');
  tokens.onToken('bob', 'd');
  assert.deepEqual(users('a', 'b', 'c', 'd'), ['alice', 'alice', 'bob', 'bob']);
  assert.deepEqual(users('0', '1', '2', '3', 'last'), ['eve', null, null, 'eve', 'eve']);
});
