import assert from 'node:assert/strict';
import { test } from 'node:test';
import { TRUSTED } from '../../../../src/kv/auth/permissions.js';
import { CommandKind } from '../../../../src/kv/commands.js';
import { KvError } from '../../../../src/kv/errors.js';
import {
  CompactionRequest,
  type Compare,
  Compare_CompareResult as CompareResult,
  Compare_CompareTarget as CompareTarget,
  DeleteRangeRequest,
  LeaseGrantRequest,
  LeaseRevokeRequest,
  PutRequest,
  type RequestOp,
  TxnRequest,
} from '../../../../src/rpc/generated/etcdserverpb.js';
import { AuthDriver } from './support.js';

const DENIED = 'KV_PERMISSION_DENIED';
const NONE = Buffer.alloc(0);

const put = (key: string, more: object = {}): RequestOp => ({
  request: {
    case: 'requestPut',
    value: {
      key,
      value: NONE,
      lease: 0n,
      prevKv: false,
      ignoreValue: false,
      ignoreLease: false,
      ...more,
    },
  },
});
const del = (key: string, rangeEnd = '', prevKv = false): RequestOp => ({
  request: { case: 'requestDeleteRange', value: { key, rangeEnd, prevKv } },
});
const get = (key: string, rangeEnd = ''): RequestOp => ({
  request: {
    case: 'requestRange',
    value: {
      key,
      rangeEnd,
      limit: 0,
      revision: 0,
      sortOrder: 0,
      sortTarget: 0,
      serializable: false,
      keysOnly: false,
      countOnly: false,
      minModRevision: 0,
      maxModRevision: 0,
      minCreateRevision: 0,
      maxCreateRevision: 0,
    },
  },
});
const exists = (key: string, rangeEnd = ''): Compare => ({
  result: CompareResult.GREATER,
  target: CompareTarget.VERSION,
  key,
  rangeEnd,
  targetUnion: undefined,
});
const txn = (success: RequestOp[], failure: RequestOp[] = [], compare: Compare[] = []) =>
  TxnRequest.encode({ compare, success, failure });
const nested = (...success: RequestOp[]): RequestOp => ({
  request: { case: 'requestTxn', value: { compare: [], success, failure: [] } },
});

test('puts and deletions need write permission, and read permission for prev_kv', async () => {
  const { driver } = (await AuthDriver.start()).enabled().as('alice');
  const ask = (kind: CommandKind, request: Buffer) => driver.refused(kind, request);
  assert.equal(ask(CommandKind.put, PutRequest.encode({ key: 'b' })), 'done');
  assert.equal(ask(CommandKind.put, PutRequest.encode({ key: 'a' })), DENIED);
  assert.equal(ask(CommandKind.put, PutRequest.encode({ key: 'b', prevKv: true })), 'done');
  assert.equal(ask(CommandKind.put, PutRequest.encode({ key: 'c', prevKv: true })), DENIED);
  assert.equal(
    ask(CommandKind.deleteRange, DeleteRangeRequest.encode({ key: 'b', rangeEnd: 'd' })),
    'done',
  );
  assert.equal(
    ask(
      CommandKind.deleteRange,
      DeleteRangeRequest.encode({ key: 'b', rangeEnd: 'd', prevKv: true }),
    ),
    DENIED,
  );
  assert.equal(
    ask(CommandKind.deleteRange, DeleteRangeRequest.encode({ key: 'b', rangeEnd: '\0' })),
    DENIED,
  );
  assert.equal(ask(CommandKind.compact, CompactionRequest.encode({ revision: 1 })), DENIED);
});

test('a transaction needs permission for both branches and for nested transactions', async () => {
  const { driver } = (await AuthDriver.start()).enabled().as('alice');
  const ask = (request: Buffer) => driver.refused(CommandKind.txn, request);
  const allowed = [put('b'), get('a', 'c'), del('bb', 'c')];
  assert.equal(ask(txn(allowed)), 'done');
  assert.equal(ask(txn(allowed, [put('a')])), DENIED);
  assert.equal(ask(txn([], [get('c')])), DENIED);
  assert.equal(ask(txn([put('b')], [], [exists('a')])), 'done');
  assert.equal(ask(txn([put('b')], [], [exists('c')])), DENIED);
  assert.equal(ask(txn([put('b')], [], [exists('a', 'd')])), DENIED);
  assert.equal(ask(txn([nested(nested(put('b')))])), 'done');
  assert.equal(ask(txn([nested(nested(put('a')))])), DENIED);
  assert.equal(ask(txn([nested(get('c'))])), DENIED);
  assert.equal(ask(txn([put('c', { prevKv: true })])), DENIED);
  assert.equal(ask(txn([del('c', '', true)])), DENIED);
});

test('attaching a key to a lease and revoking it need write permission for all keys of the lease', async () => {
  const auth = (await AuthDriver.start()).enabled();
  const { driver } = auth;
  const putWith = (key: string, lease: bigint) =>
    driver.refused(CommandKind.put, PutRequest.encode({ key, value: NONE, lease }));
  auth.as('alice');
  for (const id of [1n, 2n]) {
    assert.equal(
      driver.refused(CommandKind.leaseGrant, LeaseGrantRequest.encode({ ID: id, TTL: 60 })),
      'done',
    );
  }
  assert.equal(putWith('b', 1n), 'done');
  auth.as('root');
  assert.equal(putWith('z', 2n), 'done');
  auth.as('alice');
  assert.equal(putWith('b', 1n), 'done');
  assert.equal(putWith('bb', 2n), DENIED);
  assert.equal(driver.refused(CommandKind.txn, txn([put('bb', { lease: 2n })])), DENIED);
  assert.equal(
    driver.refused(CommandKind.leaseRevoke, LeaseRevokeRequest.encode({ ID: 2n })),
    DENIED,
  );
  assert.equal(
    driver.refused(CommandKind.leaseRevoke, LeaseRevokeRequest.encode({ ID: 1n })),
    'done',
  );
  assert.equal(
    driver.refused(CommandKind.leaseRevoke, LeaseRevokeRequest.encode({ ID: 1n })),
    'KV_LEASE_NOT_FOUND',
  );
});

test('a user that does not exist cannot revoke a lease without keys', async () => {
  const auth = (await AuthDriver.start()).enabled().as('root');
  const { driver } = auth;
  const revoke = () =>
    driver.refused(CommandKind.leaseRevoke, LeaseRevokeRequest.encode({ ID: 1n }));
  driver.refused(CommandKind.leaseGrant, LeaseGrantRequest.encode({ ID: 1n, TTL: 60 }));
  auth.as('deleted');
  assert.equal(revoke(), DENIED);
  auth.as('alice');
  assert.equal(revoke(), 'done');
});

test('rejects unauthenticated requests, except an empty transaction', async () => {
  const auth = (await AuthDriver.start()).enabled().as(null);
  const { driver } = auth;
  assert.equal(driver.refused(CommandKind.put, PutRequest.encode({ key: 'b' })), 'KV_USER_EMPTY');
  assert.equal(
    driver.refused(CommandKind.leaseGrant, LeaseGrantRequest.encode({ ID: 1n, TTL: 60 })),
    'KV_USER_EMPTY',
  );
  assert.equal(auth.do('user add mallory'), 'KV_USER_EMPTY');
  assert.equal(auth.do('auth disable'), 'KV_USER_EMPTY');
  assert.equal(driver.refused(CommandKind.txn, txn([])), 'done');
  assert.equal(auth.as('nobody').do('user add mallory'), DENIED);
  assert.equal(driver.refused(CommandKind.put, PutRequest.encode({ key: 'b' })), DENIED);
});

test('rejects a command that was proposed before a permission was revoked', async () => {
  const auth = (await AuthDriver.start()).enabled();
  const revision = auth.auth.revision;
  const putB = () => auth.driver.refused(CommandKind.put, PutRequest.encode({ key: 'b' }));
  auth.as('root').done('role revoke app b d');
  assert.equal(auth.as('alice', revision) && putB(), 'KV_AUTH_OLD_REVISION');
  assert.equal(auth.as('alice') && putB(), DENIED);
  auth.as('root').done('role grant app write b d');
  assert.equal(auth.as('alice') && putB(), 'done');
});

test('accepts root requests with an old auth revision, until the role root is revoked', async () => {
  const auth = (await AuthDriver.start()).enabled('user add ann', 'user grant ann root');
  const revision = auth.auth.revision;
  auth.as('ann', revision).done('user add bob', 'role add other');
  assert.equal(
    auth.driver.refused(CommandKind.put, PutRequest.encode({ key: 'b' })),
    'KV_AUTH_OLD_REVISION',
  );
  auth.as('root').done('user revoke ann root');
  assert.equal(auth.as('ann', revision).do('user add carol'), DENIED);
});

test('permits everything to the member itself and to the embedding application', async () => {
  const { driver } = (await AuthDriver.start()).enabled();
  driver.caller = TRUSTED;
  assert.equal(driver.refused(CommandKind.put, PutRequest.encode({ key: 'z' })), 'done');
});

test('a change of roles changes read permissions immediately', async () => {
  const auth = (await AuthDriver.start()).enabled();
  const caller = { user: 'alice', revision: null };
  const read = (key: string, rangeEnd = '') => {
    try {
      auth.driver.machine.permissionsFor(caller)?.checkRead({ key, rangeEnd });
      return 'done';
    } catch (error) {
      return error instanceof KvError ? error.code : 'thrown';
    }
  };
  assert.equal(read('a', 'c'), 'done');
  assert.equal(read('a', 'd'), DENIED);
  auth.as('root').done('role grant app read c');
  assert.equal(read('a', 'c\0'), 'done');
  auth.as('root').done('role delete app');
  assert.equal(read('a'), DENIED);
  auth.as('root').done('user grant alice root');
  assert.equal(read('\0', '\0'), 'done');
  auth.as('root').done('user delete alice');
  assert.equal(read('a'), DENIED);
  auth.as('root').done('auth disable');
  assert.equal(read('a'), 'done');
});
