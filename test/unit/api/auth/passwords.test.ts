import assert from 'node:assert/strict';
import { test } from 'node:test';
import { Passwords } from '../../../../src/api/auth/passwords.js';
import { type LogLine, recordingLogger } from '../../lib/recording-logger.js';
import { FakeMember } from '../fake-member.js';
import { enableUsers, TestCall } from './support.js';

/** The hash of `pässword`, made by etcd with --bcrypt-cost=4. */
const ETCD_HASH = '$2a$04$0.E8SEGeWbCjjgg4VIoE1utXjIwP7/JIXG5mQMKYiSBGfaNUb.EpK';
const from = (port: number): TestCall => new TestCall({ peerAddress: `10.0.0.1:${port}` });

/** The users root and alice have the password `pässword`; bob has an empty hash. */
function withUsers() {
  const member = new FakeMember();
  enableUsers(member.authStore);
  const setHash = (name: string, passwordHash: string): void =>
    member.authStore.setUser({ name, passwordHash, hasPassword: true, roles: [] });
  for (const name of ['root', 'alice']) setHash(name, ETCD_HASH);
  const lines: LogLine[] = [];
  const passwords = new Passwords(member, recordingLogger(lines), 4);
  /** Resolves to the number of wrong passwords so far, or to the error. */
  const logIn = (name: string, password: string, call = from(1)): Promise<number | string> =>
    passwords.verify(name, password, call).then(
      () => passwords.counts.failed,
      (error: Error & { code?: string }) => error.code ?? error.message,
    );
  return { passwords, setHash, logIn, lines };
}

test('accepts only the right password, including with a hash that etcd has made', async () => {
  const { passwords, setHash, logIn } = withUsers();
  assert.equal(await logIn('alice', 'pässword'), 0);
  const longest = `${'x'.repeat(71)}y`;
  setHash('alice', await passwords.hash('alice', longest, from(1)));
  assert.equal(await logIn('alice', longest), 0);
  assert.equal(await logIn('alice', `${longest} is ignored`), 0);
  for (const [name, password] of [
    ['alice', 'pässword'],
    ['alice', 'x'.repeat(72)],
    ['nobody', 'pässword'],
    ['bob', ''],
  ] as const) {
    assert.equal(await logIn(name, password), 'KV_AUTH_FAILED', name);
  }
  await assert.rejects(passwords.hash('alice', 'x'.repeat(73), from(1)), {
    message: 'bcrypt: password length exceeds 72 bytes',
  });
});

test('a caller that disconnects either learns nothing or has its guess counted', async () => {
  const { logIn, lines } = withUsers();
  await logIn('root', 'pässword');
  await new Promise(setImmediate);
  const calls = [from(1), from(2), from(3)];
  const outcomes = ['first', 'pässword', 'second'].map((guess, index) =>
    logIn('root', guess, calls[index]),
  );
  for (const call of calls) call.cancel();
  assert.deepEqual(await Promise.all(outcomes), [
    'KV_AUTH_FAILED',
    'context canceled',
    'context canceled',
  ]);
  assert.equal(await logIn('root', 'pässword'), 1);
  assert.equal(lines.length, 1);
});

test('password guesses on many connections do not delay other users, or new connections once the guesses have failed', async () => {
  const { logIn } = withUsers();
  const guess = () =>
    Promise.all(Array.from({ length: 20 }, (_, port) => logIn('root', 'wrong', from(port))));
  const [, beforeAlice] = await Promise.all([guess(), logIn('alice', 'pässword', from(100))]);
  const [, beforeRoot] = await Promise.all([guess(), logIn('root', 'pässword', from(101))]);
  assert.ok(Number(beforeAlice) <= 1 && Number(beforeRoot) <= 21, `${beforeAlice} ${beforeRoot}`);
});

test('rejects and counts a wrong password each time that it is repeated', async () => {
  const { passwords, logIn } = withUsers();
  const outcomes = [await logIn('alice', 'wrong'), await logIn('alice', 'wrong')];
  assert.deepEqual([outcomes, passwords.counts.failed], [['KV_AUTH_FAILED', 'KV_AUTH_FAILED'], 2]);
});

test('a login does not wait for all the guesses of another connection', async () => {
  const { logIn } = withUsers();
  const guesses = Array.from({ length: 8 }, () => logIn('root', 'wrong', from(1)));
  // The first turns end anyway, because they wait for a read.
  await guesses[2];
  const [guessesBefore] = await Promise.all([logIn('alice', 'pässword', from(2)), ...guesses]);
  assert.ok(Number(guessesBefore) <= 4, `${guessesBefore} guesses`);
});
