import assert from 'node:assert/strict';
import { test } from 'node:test';
import fc from 'fast-check';
import { AuthStore, PermissionType } from '../../../../src/kv/auth/auth-store.js';
import { CallerPermissions } from '../../../../src/kv/auth/caller-permissions.js';
import { LeaseTable, NO_LEASE } from '../../../../src/kv/lease-table.js';

const LEASE = 1n;
const DENIED = { code: 'KV_PERMISSION_DENIED' };

/** A lease with 40 keys that begin with `a`. alice may write them, and nobody may read them. */
function start() {
  const auth = new AuthStore();
  const leases = new LeaseTable(
    [{ id: LEASE, ttlSeconds: 60, grantIndex: 1, remainingSeconds: 0, owner: '' }],
    new Map(),
  );
  const permitUpTo = (rangeEnd: string) => {
    auth.setRole({
      name: 'app',
      permissions: [{ type: PermissionType.write, key: 'a', rangeEnd }],
    });
    auth.raiseRevision();
  };
  const attach = (key: string, lease = LEASE) => {
    leases.reattach(key, lease);
    leases.commit();
  };
  auth.setUser({ name: 'alice', passwordHash: '', hasPassword: false, roles: ['app'] });
  permitUpTo('b');
  for (let n = 0; n < 40; n++) attach(`a${n}`);
  const as = (user: string) => new CallerPermissions(auth, { user, revision: null }, leases);
  return { auth, leases, permitUpTo, attach, as };
}

test('repeated checks of a lease do not check its permitted keys again', (t) => {
  const { auth, attach, as } = start();
  as('alice').checkWriteLease(LEASE);
  const { mock } = t.mock.method(auth, 'mayWrite');
  attach('a');
  for (let n = 0; n < 3; n++) as('alice').checkWriteLease(LEASE);
  assert.equal(mock.callCount(), 1);
  attach('b');
  for (let n = 0; n < 3; n++) assert.throws(() => as('alice').checkWriteLease(LEASE), DENIED);
  assert.equal(mock.callCount(), 4);
});

test('the check of a lease has the same result as a check of every key, while keys and roles change', () => {
  const action = fc.tuple(
    fc.constantFrom(LEASE, NO_LEASE, null),
    fc.constantFrom('a5', 'b', 'c', 'd'),
  );
  const property = fc.property(fc.array(action, { maxLength: 40, size: 'max' }), (actions) => {
    const { auth, leases, permitUpTo, attach, as } = start();
    for (const [lease, name] of actions) {
      if (lease === null) permitUpTo(name);
      else attach(name, lease);
      const keys = [...(leases.find(LEASE)?.keys ?? [])];
      if (keys.every((key) => auth.mayWrite('alice', { key, rangeEnd: '' }))) {
        as('alice').checkWriteLease(LEASE);
      } else {
        assert.throws(() => as('alice').checkWriteLease(LEASE), DENIED);
      }
      assert.throws(() => as('alice').checkReadLease(LEASE), DENIED);
      assert.throws(() => as('bob').checkWriteLease(LEASE), DENIED);
    }
  });
  fc.assert(property, { numRuns: 40 });
});
