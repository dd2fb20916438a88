import assert from 'node:assert/strict';
import { test } from 'node:test';
import { AlarmAction, AlarmType, encodeAlarmCommand } from '../../../src/kv/alarms.js';
import { CommandKind as Kind } from '../../../src/kv/commands.js';
import { KvStateMachine } from '../../../src/kv/state-machine.js';
import { joined } from '../../../src/lib/parts.js';
import {
  CompactionRequest,
  DeleteRangeRequest,
  LeaseGrantRequest,
  LeaseRevokeRequest,
  PutRequest,
  type RequestOp,
  TxnRequest,
} from '../../../src/rpc/generated/etcdserverpb.js';
import { contentHash } from './content-hash.js';
import { Driver } from './support.js';

const { noSpace, corrupt, none } = AlarmType;

function setAlarm(
  driver: Driver,
  action: number,
  type: number,
  memberId = 5n,
  isAutomatic = false,
): Buffer {
  return joined(
    driver.done(Kind.alarm, encodeAlarmCommand({ action, memberId, type }, isAutomatic)).body,
  );
}

const put = PutRequest.encode({ key: 'k', value: Buffer.from('v') });
const del = DeleteRangeRequest.encode({ key: 'k' });
const grant = LeaseGrantRequest.encode({ TTL: 60, ID: 8n });
const putting: RequestOp = {
  request: {
    case: 'requestPut',
    value: {
      key: 'k',
      value: Buffer.from('v'),
      lease: 0n,
      prevKv: false,
      ignoreValue: false,
      ignoreLease: false,
    },
  },
};
const deleting: RequestOp = {
  request: { case: 'requestDeleteRange', value: { key: 'k', rangeEnd: '', prevKv: false } },
};
const nested: RequestOp = {
  request: { case: 'requestTxn', value: { compare: [], success: [], failure: [putting] } },
};

test('an alarm can be activated, listed by type and disarmed, without a new revision', async () => {
  const driver = await Driver.start();
  const { revision } = driver.machine;
  const raised = setAlarm(driver, AlarmAction.activate, noSpace);
  assert.deepEqual([...raised], [0x12, 4, 0x08, 5, 0x10, 1]);
  assert.deepEqual(setAlarm(driver, AlarmAction.activate, noSpace), raised);
  setAlarm(driver, AlarmAction.activate, corrupt, 6n);
  assert.deepEqual(
    driver.machine.alarms.list().map(({ type, memberId }) => [type, memberId]),
    [
      [noSpace, 5n],
      [corrupt, 6n],
    ],
  );
  assert.equal(driver.machine.alarms.list(corrupt).length, 1);
  assert.equal(setAlarm(driver, AlarmAction.deactivate, noSpace, 0n).length, 0);
  assert.deepEqual(setAlarm(driver, AlarmAction.deactivate, noSpace), raised);
  assert.equal(setAlarm(driver, AlarmAction.deactivate, noSpace).length, 0);
  assert.equal(setAlarm(driver, AlarmAction.activate, none).length, 0);
  assert.equal(driver.machine.revision, revision);
});

test('the alarm NOSPACE rejects all puts and grants, but permits deletions and compactions', async () => {
  const driver = await Driver.start();
  driver.put('k', 'v');
  setAlarm(driver, AlarmAction.activate, noSpace);
  assert.equal(driver.refused(Kind.put, put), 'KV_NO_SPACE');
  assert.equal(driver.refused(Kind.leaseGrant, grant), 'KV_NO_SPACE');
  // As in etcd, puts in the other branch and in nested transactions count too.
  assert.equal(
    driver.refused(Kind.txn, TxnRequest.encode({ success: [deleting], failure: [putting] })),
    'KV_NO_SPACE',
  );
  assert.equal(driver.refused(Kind.txn, TxnRequest.encode({ success: [nested] })), 'KV_NO_SPACE');
  assert.equal(driver.refused(Kind.txn, TxnRequest.encode({ success: [deleting] })), 'done');
  assert.equal(driver.refused(Kind.deleteRange, del), 'done');
  assert.equal(driver.refused(Kind.compact, CompactionRequest.encode({ revision: 2 })), 'done');
  setAlarm(driver, AlarmAction.deactivate, noSpace);
  assert.equal(driver.refused(Kind.put, put), 'done');
});

test('the alarm CORRUPT rejects all writes until it is disarmed', async () => {
  const driver = await Driver.start();
  driver.put('k', 'v');
  driver.done(Kind.leaseGrant, grant);
  setAlarm(driver, AlarmAction.activate, corrupt);
  for (const [kind, request] of [
    [Kind.put, put],
    [Kind.deleteRange, del],
    [Kind.txn, TxnRequest.encode({ success: [deleting] })],
    [Kind.compact, CompactionRequest.encode({ revision: 2 })],
    [Kind.leaseGrant, grant],
    [Kind.leaseRevoke, LeaseRevokeRequest.encode({ ID: 8n })],
  ] as const) {
    assert.equal(driver.refused(kind, request), 'KV_CORRUPT');
  }
  setAlarm(driver, AlarmAction.deactivate, corrupt);
  assert.equal(driver.refused(Kind.deleteRange, del), 'done');
});

test('a member disarms only alarms that it has activated itself; a client can disarm all', async () => {
  const driver = await Driver.start();
  setAlarm(driver, AlarmAction.activate, noSpace);
  assert.equal(setAlarm(driver, AlarmAction.deactivate, noSpace, 5n, true).length, 0);
  setAlarm(driver, AlarmAction.deactivate, noSpace);
  setAlarm(driver, AlarmAction.activate, noSpace, 5n, true);
  assert.equal(setAlarm(driver, AlarmAction.deactivate, noSpace, 5n, true).length, 6);
  setAlarm(driver, AlarmAction.activate, noSpace, 5n, true);
  assert.equal(setAlarm(driver, AlarmAction.deactivate, noSpace).length, 6);
});

test('alarms survive a restart', async () => {
  const driver = await Driver.start();
  setAlarm(driver, AlarmAction.activate, noSpace, 2n ** 64n - 1n, true);
  await driver.machine.flush();
  const content = contentHash(driver.machine);
  const reopened = await KvStateMachine.open(driver.store.copy());
  assert.deepEqual(reopened.alarms.list(), [
    { type: noSpace, memberId: 2n ** 64n - 1n, isAutomatic: true },
  ]);
  assert.equal(contentHash(reopened), content);
});
