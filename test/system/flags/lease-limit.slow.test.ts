import assert from 'node:assert/strict';
import { test } from 'node:test';
import { command } from '../../unit/cli/in-process.js';
import { daemons, options } from './daemon.js';

const { place, serving } = daemons();

test('--max-leases-per-user: root sees and ends the leases of a user', options, async () => {
  const lone = await place('leases');
  await serving(lone, ['--max-leases-per-user=150', '--bcrypt-cost=4']);
  const as = async (user: string, line: string): Promise<string> => {
    const login = user === '' ? [] : [`--user=${user}:pw`];
    const flags = [`--endpoints=${lone.endpoint}`, '--command-timeout=1m', ...login];
    const { stdout, stderr } = await command([...line.split(' '), ...flags]);
    return stdout + stderr;
  };
  const post = async (path: string, body: object, authorization = ''): Promise<string> => {
    const request = { method: 'POST', body: JSON.stringify(body), headers: { authorization } };
    return (await fetch(`${lone.endpoint}/v3/${path}`, request)).text();
  };
  await as('', 'lease grant 1h');
  for (const user of ['root', 'eve', 'bob']) await as('', `user add ${user}:pw`);
  await as('', 'auth enable');
  const login = await post('auth/authenticate', { name: 'eve', password: 'pw' });
  const { token } = JSON.parse(login) as { token: string };
  const flood = async (length = 160): Promise<number> => {
    const grant = () => post('lease/grant', { TTL: 8_000_000_000 }, token);
    const responses = await Promise.all(Array.from({ length }, grant));
    return responses.filter((text) => text.includes('too many leases')).length;
  };
  const metrics = async () => (await fetch(`${lone.endpoint}/metrics`)).text();

  assert.equal(await flood(119), 0);
  assert.doesNotMatch(await as('root', 'status'), /allowed leases/);
  assert.equal(await flood(1), 0);
  assert.match(await as('root', 'status'), /a user has 120 of 150 allowed leases/);
  assert.match(await metrics(), /^raftkv_finding{code="LEASE_LIMIT",severity="warning"} 1$/m);
  assert.equal(await flood(40), 10);
  const status = await as('bob', 'status');
  assert.equal(status.match(/150 of 150 allowed leases, and is refused/g)?.length, 1, status);
  assert.doesNotMatch(status, /\beve\b/);
  // A lock without a lease grants one.
  assert.match(await post('lock/lock', { name: 'YQ==' }, token), /too many leases/);
  assert.match(await as('bob', 'lease grant 1h'), /granted/);
  assert.match(await as('root', 'lease owners'), /^LEASES +USER\n150 +eve\n1 +\(no user\)\n1 +bob/);
  assert.match(await as('bob', 'lease owners'), /permission denied/);
  assert.doesNotMatch(await post('lease/leases', {}, token), /eve|error/);

  assert.match(await as('root', 'lease revoke-all '), /the user name is empty/);
  assert.equal(await as('root', 'lease revoke-all eve'), 'revoked 150 leases\n');
  assert.doesNotMatch(await metrics(), /LEASE_LIMIT/);
  assert.equal(await flood(), 10);
  // The limit applies neither without authentication, nor to a user with the role root.
  await as('root', 'auth disable');
  assert.doesNotMatch(await metrics(), /LEASE_LIMIT/);
  await as('', 'auth enable');
  assert.match(await metrics(), /LEASE_LIMIT/);
  await as('root', 'user grant-role eve root');
  assert.doesNotMatch(await metrics(), /LEASE_LIMIT/);
  await as('root', 'user revoke-role eve root');
  await as('root', 'user delete eve');
  assert.match(await as('root', 'lease list'), /^found 2 leases/);
});
