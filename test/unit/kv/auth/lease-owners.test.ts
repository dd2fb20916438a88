import assert from 'node:assert/strict';
import { test } from 'node:test';
import { TRUSTED } from '../../../../src/kv/auth/permissions.js';
import { CommandKind, LEASE_OWNER_VERSION } from '../../../../src/kv/commands.js';
import { encodeLeaseRecord } from '../../../../src/kv/lease-table.js';
import { LeaseRevokeRequest, PutRequest } from '../../../../src/rpc/generated/etcdserverpb.js';
import { LeaseGrant } from '../../../../src/rpc/generated/raftkv.commands.js';
import { Member } from '../../../../src/rpc/generated/raftkv.store.js';
import { contentHash } from '../content-hash.js';
import { AuthDriver } from './support.js';

/** A cluster of this command version, with the users root, ann and bob. */
async function withUsers(commandVersion = LEASE_OWNER_VERSION): Promise<AuthDriver> {
  const users = await AuthDriver.start();
  const { driver } = users;
  const member = { id: 1n, name: '', peerURLs: [], clientURLs: [], isLearner: false };
  driver.machine.bootstrapMembers([member]);
  const incarnation = { number: 1, id: 1n };
  driver.done(CommandKind.publishMember, Member.encode({ id: 1n, commandVersion, incarnation }));
  for (const name of ['root', 'ann', 'bob']) assert.equal(users.do(`user add ${name}`), 'ok');
  assert.equal(users.do('user grant root root'), 'ok');
  assert.equal(users.do('auth enable'), 'ok');
  return users;
}

/** The outcomes of the grants, without the prefix of errors. */
function grant({ driver }: AuthDriver, ids: readonly number[], maxLeasesPerUser = 2): string {
  const outcomes = ids.map((id) => {
    const request = LeaseGrant.encode({ id: BigInt(id), ttlSeconds: 60, maxLeasesPerUser });
    return driver.refused(CommandKind.leaseGrant, request).replace('KV_', '');
  });
  return outcomes.join(' ');
}

const leasesOf = ({ driver }: AuthDriver) =>
  [...driver.machine.leases.all()].map(({ id, owner }) => `${id} ${owner}`);

test('each user has its own limit of leases, even after a restart', async () => {
  const before = await withUsers();
  assert.equal(grant(before.as('ann'), [1, 2, 3, 2]), 'done done TOO_MANY_LEASES LEASE_EXISTS');
  assert.equal(grant(before.as('bob'), [4]), 'done');
  await before.driver.machine.flush();
  const users = await before.restart();
  assert.equal(contentHash(users.driver.machine), contentHash(before.driver.machine));
  assert.equal(grant(users.as('ann'), [3]), 'TOO_MANY_LEASES');
  users.driver.done(CommandKind.leaseRevoke, LeaseRevokeRequest.encode({ ID: 1n }));
  assert.equal(grant(users, [3, 5]), 'done TOO_MANY_LEASES');
  assert.equal(grant(users, [5], 0), 'done');
});

test('root, an embedding application and a cluster without users have no limit', async () => {
  const users = await withUsers();
  assert.equal(grant(users.as('root'), [1, 2, 3]), 'done done done');
  users.driver.caller = TRUSTED;
  assert.equal(grant(users, [4, 5, 6]), 'done done done');
  assert.equal(users.as('root').do('auth disable'), 'ok');
  assert.equal(grant(users.as('ann'), [7, 8, 9]), 'done done done');
});

test('the deletion of a user ends its leases that have no keys', async () => {
  const users = await withUsers();
  grant(users.as('ann'), [1, 2, 3], 0);
  grant(users.as('bob'), [4]);
  users.as('root').driver.done(CommandKind.put, PutRequest.encode({ key: 'a', lease: 2n }));
  assert.equal(users.as('bob').do('user delete ann'), 'KV_PERMISSION_DENIED');
  assert.equal(leasesOf(users).length, 4);
  const { revision } = users.driver.machine;
  users.driver.stepKeys = 1;
  assert.equal(users.as('root').do('user delete ann'), 'ok');
  assert.equal(users.driver.machine.revision, revision);
  await users.driver.machine.flush();
  assert.deepEqual(leasesOf(await users.restart()), ['2 ann', '4 bob']);
});

test('leases have no owner while a member has an earlier command version', async () => {
  const users = await withUsers(LEASE_OWNER_VERSION - 1);
  assert.equal(grant(users.as('ann'), [1, 2, 3]), 'done done done');
  assert.equal(users.as('root').do('user delete ann'), 'ok');
  const records = [...users.driver.machine.leases.all()].map(encodeLeaseRecord);
  assert.deepEqual(
    records.map(({ length }) => length),
    [16, 16, 16],
  );
});
