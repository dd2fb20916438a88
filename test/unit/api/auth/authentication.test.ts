import assert from 'node:assert/strict';
import { test } from 'node:test';
import { Passwords } from '../../../../src/api/auth/passwords.js';
import type { TokenScheme } from '../../../../src/api/auth/simple-tokens.js';
import { LeaderMonitor } from '../../../../src/api/interceptors/leader-monitor.js';
import { authService } from '../../../../src/api/services/auth.js';
import { ResponseEncoder } from '../../../../src/api/services/handler.js';
import { oldAuthRevision } from '../../../../src/kv/errors.js';
import { AuthenticateRequest, AuthService } from '../../../../src/rpc/generated/etcdserverpb.js';
import { ManualClock } from '../../../support/manual-clock.js';
import { type LogLine, recordingLogger } from '../../lib/recording-logger.js';
import { FakeMember } from '../fake-member.js';
import { enableUsers, TestCall, wordOf } from './support.js';

const FAILED = 'authentication failed, invalid user ID or password';

async function authenticating() {
  const member = new FakeMember();
  enableUsers(member.authStore);
  const lines: LogLine[] = [];
  const passwords = new Passwords(member, recordingLogger(lines), 4);
  const passwordHash = await passwords.hash('alice', 'right', new TestCall());
  member.authStore.setUser({ name: 'alice', passwordHash, hasPassword: true, roles: [] });
  member.authStore.setUser({ name: 'carol', passwordHash: '', hasPassword: false, roles: [] });
  /** The auth revisions of all issued tokens. */
  const issued: number[] = [];
  /** Called before a token is issued. */
  const hooks = { onIssue: (): void => undefined };
  const tokens: TokenScheme = {
    issue: async ({ revision }) => {
      issued.push(revision);
      hooks.onIssue();
      if (revision !== member.authStore.revision) {
        throw oldAuthRevision(revision, member.authStore.revision);
      }
      return { token: 'token', revision: 1 };
    },
    verify: () => assert.fail('no call has a token'),
  };
  const table = authService(
    member,
    new ResponseEncoder(member),
    recordingLogger(lines),
    passwords,
    tokens,
    new LeaderMonitor(member.consensus, new ManualClock()),
  );
  const login = (name: string, password: string, remainingMs = Infinity): Promise<string> =>
    new Promise((resolve) => {
      const request = AuthenticateRequest.encode({ name, password });
      const call = new TestCall({ remainingMs, peerAddress: '10.0.0.1:1' });
      table.unary.get(AuthService.Authenticate.path)?.(request, call, (failure) =>
        resolve(wordOf(failure)),
      );
    });
  return { member, login, lines, issued, hooks };
}

test('issues a token for the right password', async () => {
  const { login, issued, member } = await authenticating();
  assert.equal(await login('alice', 'right'), 'ok');
  assert.equal(await login('alice', 'wrong'), FAILED);
  assert.equal(await login('nobody', 'right'), FAILED);
  assert.equal(
    await login('carol', ''),
    'auth: authentication failed, password was given for no password user',
  );
  assert.equal(await login('alice', 'right', 0), 'context deadline exceeded');
  member.authStore.setEnabled(false);
  assert.equal(await login('alice', 'right'), 'authentication is not enabled');
  assert.equal(issued.length, 1);
});

test('verifies the password again when users or roles have changed meanwhile', async () => {
  const { login, issued, hooks, member } = await authenticating();
  const { revision } = member.authStore;
  hooks.onIssue = () => {
    if (issued.length === 1) member.authStore.raiseRevision();
  };
  assert.equal(await login('alice', 'right'), 'ok');
  assert.deepEqual(issued, [revision, revision + 1]);
  hooks.onIssue = () => {
    member.authStore.removeUser('alice');
    member.authStore.raiseRevision();
  };
  assert.equal(await login('alice', 'right'), FAILED);
});

test('a login as a user without a password is a failed login too', async () => {
  const { login, lines } = await authenticating();
  await login('carol', '');
  const fields = { user: 'carol', peerAddress: '10.0.0.1:1' };
  assert.deepEqual(lines, [{ level: 'warn', message: 'authentication failed', fields }]);
});

test('logs the user and address of a failed login, but no password', async () => {
  const { login, lines } = await authenticating();
  await login('x'.repeat(1_000), 'hunter2');
  const user = `${'x'.repeat(256)}... (1000 characters)`;
  const fields = { user, peerAddress: '10.0.0.1:1' };
  assert.deepEqual(lines, [{ level: 'warn', message: 'authentication failed', fields }]);
});
