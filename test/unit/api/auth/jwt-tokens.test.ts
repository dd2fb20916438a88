import assert from 'node:assert/strict';
import { createHmac, createSecretKey, generateKeyPairSync } from 'node:crypto';
import { test } from 'node:test';
import { type JwtTokenOptions, JwtTokens } from '../../../../src/api/auth/jwt-tokens.js';
import type { Credentials } from '../../../../src/kv/auth/permissions.js';
import { type LogLine, recordingLogger } from '../../lib/recording-logger.js';
import { FakeMember } from '../fake-member.js';
import { enableUsers, TestCall } from './support.js';

const TTL_MS = 300_000;
/** 2026-11-28T09:00:00Z, and a half second. */
const NOW_MS = 1_795_856_400_500;
const secret = createSecretKey(Buffer.from('a secret of the members'));

const keysOf = (signMethod: string) => {
  if (signMethod.startsWith('HS')) return { signMethod, signing: secret, verifying: secret };
  const { privateKey, publicKey } = signMethod.startsWith('ES')
    ? generateKeyPairSync('ec', {
        namedCurve: `P-${signMethod === 'ES512' ? '521' : signMethod.slice(2)}`,
      })
    : signMethod === 'EdDSA'
      ? generateKeyPairSync('ed25519')
      : generateKeyPairSync('rsa', { modulusLength: 2048 });
  return { signMethod, signing: privateKey, verifying: publicKey };
};

function jwt(options: Partial<JwtTokenOptions> = {}) {
  const member = new FakeMember();
  enableUsers(member.authStore);
  const lines: LogLine[] = [];
  const time = { now: NOW_MS };
  const all = { ...keysOf('HS256'), ttlMs: TTL_MS, now: () => time.now, ...options };
  const tokens = new JwtTokens(member, all, recordingLogger(lines));
  const issue = async (revision = member.authStore.revision) =>
    (await tokens.issue({ user: 'alice', revision }, new TestCall())).token;
  const verify = async (token: string): Promise<Credentials | null> =>
    tokens.verify(token, new TestCall());
  return {
    member,
    tokens,
    issue,
    verify,
    time,
    lines,
    reasons: () => lines.map(({ fields }) => fields['reason']),
  };
}

const partsOf = (token: string): unknown[] =>
  token
    .split('.')
    .slice(0, 2)
    .map((part) => JSON.parse(Buffer.from(part, 'base64url').toString()) as unknown);

/** A token with any claims, signed with an HMAC key. */
function signed(claims: object, bits = 256, key = 'a secret of the members'): string {
  const header = { alg: `HS${bits}`, typ: 'JWT' };
  const content = [header, claims]
    .map((part) => Buffer.from(JSON.stringify(part)).toString('base64url'))
    .join('.');
  return `${content}.${createHmac(`sha${bits}`, key).update(content).digest('base64url')}`;
}

test('a token has the claims of etcd: username, revision and exp', async () => {
  const { issue, member } = jwt();
  const { revision } = member.authStore;
  assert.deepEqual(partsOf(await issue()), [
    { alg: 'HS256', typ: 'JWT' },
    { username: 'alice', revision, exp: 1_795_856_700 },
  ]);
  // Issuing a token needs no proposal.
  assert.deepEqual(member.asked, []);
});

for (const signMethod of ['RS256', 'ES256', 'EdDSA', 'HS512']) {
  test(`verifies ${signMethod} tokens only with the right key`, async () => {
    const keys = keysOf(signMethod);
    const { issue, member } = jwt(keys);
    const token = await issue();
    const by = { user: 'alice', revision: member.authStore.revision };
    const other = jwt({ ...keys, signing: null });
    assert.deepEqual(await other.verify(token), by);
    assert.deepEqual(await other.verify(token), by);
    const foreign = signMethod.startsWith('HS')
      ? { ...keys, verifying: createSecretKey(Buffer.from('another secret')) }
      : keysOf(signMethod);
    assert.equal(await jwt(foreign).verify(token), null);
  });
}

test('rejects an expired token, even if it was verified before', async () => {
  const { issue, verify, time, reasons } = jwt();
  const token = await issue();
  time.now += TTL_MS - 1_000;
  assert.ok(await verify(token));
  time.now += 1_000;
  assert.equal(await verify(token), null);
  assert.deepEqual(reasons(), []);
});

test('warns about a token that has expired before its first use, as after clock drift', async () => {
  const { issue, verify, time, reasons } = jwt();
  const token = await issue();
  time.now += TTL_MS;
  assert.equal(await verify(token), null);
  assert.deepEqual(reasons(), ['ERR_JWT_EXPIRED']);
});

test('rejects tokens that were changed or have an invalid signature', async () => {
  const { verify, lines } = jwt();
  const good = { username: 'alice', revision: 3, exp: NOW_MS / 1000 + 60 };
  assert.deepEqual(await verify(signed(good)), { user: 'alice', revision: 3 });
  const [header = '', , signature = ''] = signed(good).split('.');
  const forged = Buffer.from(JSON.stringify({ ...good, username: 'root' })).toString('base64url');
  const none = Buffer.from('{"alg":"none"}').toString('base64url');
  const cases = [
    `${header}.${forged}.${signature}`,
    `${none}.${forged}.`,
    `${none}.${forged}.${signature}`,
    signed(good, 384),
    signed(good, 256, 'another secret'),
    signed({ ...good, exp: NOW_MS / 1000 - 1 }),
    signed({ ...good, nbf: NOW_MS / 1000 + 1 }),
    signed({ revision: 3 }),
    signed({ username: 5, revision: 3 }),
    signed({ username: 'alice' }),
    signed({ username: 'alice', revision: '3' }),
    signed({ username: 'alice', revision: -1 }),
    'abcdefghijklmnop.12',
    'a.b.c',
    '',
  ];
  for (const token of cases) assert.equal(await verify(token), null, token);
  // The log contains neither users nor tokens.
  assert.doesNotMatch(JSON.stringify(lines), /alice|root|eyJ/);
});

test('accepts a token without an expiry time, as etcd does', async () => {
  const { verify, time } = jwt();
  const token = signed({ username: 'alice', revision: 3 });
  assert.ok(await verify(token));
  time.now += 1e12;
  assert.ok(await verify(token));
});

test('issues no token for an old auth revision or while authentication is disabled', async () => {
  const { issue, member } = jwt();
  const before = member.authStore.revision;
  member.authStore.raiseRevision();
  await assert.rejects(issue(before), { code: 'KV_AUTH_OLD_REVISION' });
  member.authStore.setEnabled(false);
  await assert.rejects(issue(), { code: 'KV_AUTH_NOT_ENABLED' });
});

test('a member without the private key issues no tokens', async () => {
  const keys = keysOf('ES256');
  await assert.rejects(jwt({ ...keys, signing: null }).issue(), { code: 'KV_AUTH_VERIFY_ONLY' });
});

test('a new token does not wait for each connection that has sent a bad one', async () => {
  const { tokens, issue } = jwt();
  const token = await issue();
  const order: (string | null)[] = [];
  const verify = async (given: string, port: number): Promise<void> => {
    const caller = await tokens.verify(given, new TestCall({ peerAddress: `10.0.0.1:${port}` }));
    order.push(caller?.user ?? null);
  };
  const flood = () => Array.from({ length: 20 }, (_, port) => verify('a.b.c', port));
  await Promise.all(flood());
  await Promise.all([...flood(), verify(token, 100)]);
  assert.ok([20, 21].includes(order.indexOf('alice')), order.join());
});

test('rejects a token that is too long to be hashed, even with a valid signature', async () => {
  const { verify, reasons } = jwt();
  const withPadding = (length: number) =>
    verify(signed({ username: 'alice', revision: 1, padding: 'x'.repeat(length) }));
  assert.equal((await withPadding(10_000))?.user, 'alice');
  assert.deepEqual([await withPadding(20_000), reasons()], [null, ['too long']]);
});
