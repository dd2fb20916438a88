import assert from 'node:assert/strict';
import { test } from 'node:test';
import type { AuthListener } from '../../../../src/kv/auth/auth-store.js';
import { AuthOperation } from '../../../../src/kv/commands.js';
import { Authenticate } from '../../../../src/rpc/generated/raftkv.commands.js';
import { contentHash } from '../content-hash.js';
import { AuthDriver } from './support.js';

/** Each command, its result, and the auth revision after it. */
const STORY: readonly (readonly [string, string, number])[] = [
  ['auth enable', 'KV_ROOT_USER_NOT_FOUND', 1],
  ['auth disable', 'ok', 1],
  ['user add ', 'KV_USER_EMPTY', 1],
  ['user add root', 'ok', 2],
  ['user add root', 'KV_USER_EXISTS', 2],
  ['auth enable', 'KV_ROOT_ROLE_NOT_GRANTED', 2],
  ['user grant root nobody', 'KV_ROLE_NOT_FOUND', 2],
  ['user grant nobody root', 'KV_USER_NOT_FOUND', 2],
  ['user grant root root', 'ok', 3],
  ['user grant root root', 'ok', 3],
  ['role add ', 'KV_ROLE_EMPTY', 3],
  ['role add r', 'ok', 4],
  ['role add r', 'KV_ROLE_EXISTS', 4],
  ['role grant none read a', 'KV_ROLE_NOT_FOUND', 4],
  ['role grant r read b c', 'ok', 5],
  ['role grant r write a', 'ok', 6],
  ['role grant r readwrite b c', 'ok', 7],
  ['role grant r read c b', 'KV_INVALID_AUTH_MANAGEMENT', 7],
  ['role grant r read  ', 'KV_INVALID_AUTH_MANAGEMENT', 7],
  ['role revoke r b', 'KV_PERMISSION_NOT_GRANTED', 7],
  ['role revoke none b', 'KV_ROLE_NOT_FOUND', 7],
  ['role revoke r a', 'ok', 8],
  ['user add u', 'ok', 9],
  ['user grant u r', 'ok', 10],
  ['user revoke u root', 'KV_ROLE_NOT_GRANTED', 10],
  ['user passwd nobody x', 'KV_USER_NOT_FOUND', 10],
  ['user passwd u x', 'ok', 11],
  ['auth enable', 'ok', 11],
  ['auth enable', 'ok', 11],
  ['user delete root', 'KV_INVALID_AUTH_MANAGEMENT', 11],
  ['user revoke root root', 'KV_INVALID_AUTH_MANAGEMENT', 11],
  ['role delete root', 'KV_INVALID_AUTH_MANAGEMENT', 11],
  ['role delete nobody', 'KV_ROLE_NOT_FOUND', 11],
  ['role delete r', 'ok', 12],
  ['user revoke u r', 'KV_ROLE_NOT_GRANTED', 12],
  ['user delete u', 'ok', 13],
  ['user delete u', 'KV_USER_NOT_FOUND', 13],
  ['auth disable', 'ok', 14],
  ['auth disable', 'ok', 14],
  ['user delete root', 'ok', 15],
];

test('users and roles change as in etcd, and each change increases the auth revision', async () => {
  const driver = await AuthDriver.start();
  for (const [line, outcome, revision] of STORY) {
    const caller = driver.auth.isEnabled ? 'root' : null;
    assert.deepEqual([driver.as(caller).do(line), driver.auth.revision], [outcome, revision], line);
  }
});

test('names and permissions are sorted by their bytes', async () => {
  const driver = await AuthDriver.start();
  // A character outside the basic plane sorts last by its UTF-8 bytes, but before \uff5e in
  // JavaScript.
  driver.done(
    'user add \u{1f600}',
    'user add \uff5e',
    'user add B',
    'user add a',
    'role add z',
    'role add y',
  );
  assert.deepEqual(driver.auth.userNames(), ['B', 'a', '\uff5e', '\u{1f600}']);
  driver.done(
    'user grant a z',
    'user grant a y',
    'role grant y read c',
    'role grant y read a b',
    'role grant y read a',
  );
  assert.deepEqual(driver.auth.user('a')?.roles, ['y', 'z']);
  const keys = driver.auth.role('y')?.permissions.map(({ key, rangeEnd }) => `${key}-${rangeEnd}`);
  assert.deepEqual(keys, ['a-b', 'a-', 'c-']);
});

test('users, roles and settings survive a restart, and the hash is the same', async () => {
  const driver = (await AuthDriver.start()).enabled();
  await driver.driver.machine.flush();
  const again = await driver.restart();
  assert.equal(contentHash(again.driver.machine), contentHash(driver.driver.machine));
  assert.ok(again.auth.isEnabled);
  assert.equal(again.auth.revision, driver.auth.revision);
  assert.equal(again.as('root').do('user delete alice'), 'ok');
  assert.notEqual(contentHash(again.driver.machine), contentHash(driver.driver.machine));
  await again.driver.machine.flush();
  assert.deepEqual((await again.restart()).auth.userNames(), ['root']);
});

class Heard implements AuthListener {
  readonly calls: string[] = [];
  onToken = (user: string, digest: string) => void this.calls.push(`token ${user} ${digest}`);
  onTokensRevoked = (user: string | null) => void this.calls.push(`void ${user ?? 'all'}`);
  onChanged = () => void this.calls.push('changed');
}

test('creates a token only if users and roles have not changed since the password was verified', async () => {
  const driver = (await AuthDriver.start()).enabled('user add certified nopassword');
  const heard = new Heard();
  driver.auth.listener = heard;
  const authenticate = (name: string, revision = driver.auth.revision) =>
    driver.operation(
      AuthOperation.authenticate,
      Authenticate.encode({ name, digest: 'd', revision }),
    );
  driver.as(null);
  assert.equal(authenticate('alice'), 'ok');
  assert.deepEqual(heard.calls, ['token alice d']);
  assert.equal(authenticate('alice', driver.auth.revision - 1), 'KV_AUTH_OLD_REVISION');
  assert.equal(authenticate('nobody'), 'KV_AUTH_FAILED');
  assert.equal(authenticate('certified'), 'KV_AUTH_FAILED');
  driver.as('root').done('auth disable');
  assert.equal(authenticate('alice'), 'KV_AUTH_NOT_ENABLED');
});

test('tokens become invalid when the password changes, the user is deleted, or authentication is disabled', async () => {
  const driver = (await AuthDriver.start()).enabled();
  const heard = new Heard();
  driver.auth.listener = heard;
  driver.as('root').done('user passwd alice new');
  driver.as('root').done('user delete alice');
  driver.as('root').done('auth disable');
  assert.deepEqual(
    heard.calls.filter((word) => word !== 'changed'),
    ['void alice', 'void alice', 'void all'],
  );
});

test('a user without a password does not get one from a password change', async () => {
  const driver = await AuthDriver.start();
  driver.done('user add certified nopassword', 'user passwd certified x');
  assert.deepEqual(driver.auth.user('certified')?.passwordHash, '');
});
