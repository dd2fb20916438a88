import assert from 'node:assert/strict';
import { test } from 'node:test';
import { CommandKind } from '../../../src/kv/commands.js';
import type { KvError } from '../../../src/kv/errors.js';
import { DISCARDED_BODY, MAX_TXN_REPLY_BYTES } from '../../../src/kv/results.js';
import {
  DeleteRangeRequest,
  PutRequest,
  type RequestOp,
  TxnRequest,
} from '../../../src/rpc/generated/etcdserverpb.js';
import { Driver, get, nested, put, readThrough } from './support.js';

const MIB = 1024 * 1024;
const KEYS = 4;
const ALL = { key: 'k', rangeEnd: 'l' };
/** How many ranges over all keys fit into the limit. */
const TIMES = Math.floor(MAX_TXN_REPLY_BYTES / (KEYS * (MIB + 32)));

const range = get('k', ALL);
const times = (count: number): RequestOp[] => Array.from({ length: count }, () => range);

async function filled(keys = KEYS, maxReplyBytes = Infinity): Promise<Driver> {
  const driver = await Driver.start({ maxReplyBytes });
  for (let i = 0; i < keys; i++) {
    driver.done(CommandKind.put, PutRequest.encode({ key: `k${i}`, value: Buffer.alloc(MIB, i) }));
  }
  return driver;
}

test('a transaction with a too large response changes nothing, and later commands work', async () => {
  const driver = await filled();
  const { revision } = driver.machine;
  for (const success of [
    [put('x'), ...times(TIMES + 1)],
    [put('x'), nested(times(TIMES)), range],
  ]) {
    assert.equal(
      driver.refused(CommandKind.txn, TxnRequest.encode({ success })),
      'KV_REPLY_TOO_LARGE',
    );
  }
  assert.equal(driver.machine.revision, revision);
  assert.equal(driver.range({ key: 'x' }).body.length, 0);
  assert.equal(driver.put('k0', 'small'), revision + 1);
});

test('deleted values that prev_kv returns count towards the limit', async () => {
  const driver = await filled();
  const deleting: RequestOp = {
    request: { case: 'requestDeleteRange', value: { ...ALL, prevKv: true } },
  };
  const request = TxnRequest.encode({ success: [...times(TIMES), deleting] });
  assert.equal(driver.refused(CommandKind.txn, request), 'KV_REPLY_TOO_LARGE');
  assert.equal(driver.machine.liveKeys, KEYS);
});

test('the limit also applies to read-only transactions; smaller ones succeed', async () => {
  const { machine } = await filled();
  const read = (count: number) =>
    readThrough(machine.openTxn(TxnRequest.decode(TxnRequest.encode({ success: times(count) }))));
  assert.throws(() => read(TIMES + 1), { code: 'KV_REPLY_TOO_LARGE' } satisfies Partial<KvError>);
  assert.ok(read(2).body.length > 2 * KEYS * MIB);
});

test('the limit also applies to a deletion with prev_kv', async () => {
  const driver = await filled(MAX_TXN_REPLY_BYTES / MIB);
  const request = DeleteRangeRequest.encode({ ...ALL, prevKv: true });
  assert.equal(driver.refused(CommandKind.deleteRange, request), 'KV_REPLY_TOO_LARGE');
  assert.equal(driver.machine.liveKeys, MAX_TXN_REPLY_BYTES / MIB);
});

test('a member with little memory applies and rejects the same writes as any other', async () => {
  const driver = await filled(KEYS, 2 * MIB);
  const txn = (...reads: RequestOp[]) => TxnRequest.encode({ success: [put('x'), ...reads] });
  assert.equal(driver.refused(CommandKind.txn, txn(...times(TIMES + 1))), 'KV_REPLY_TOO_LARGE');
  assert.equal(driver.machine.liveKeys, KEYS);
  const limited = get('k', { ...ALL, limit: KEYS - 1 });
  assert.equal(driver.done(CommandKind.txn, txn(...times(TIMES), limited)).body, DISCARDED_BODY);
  assert.equal(driver.machine.liveKeys, KEYS + 1);
});
