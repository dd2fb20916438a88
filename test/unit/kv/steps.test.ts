import assert from 'node:assert/strict';
import { test } from 'node:test';
import { CommandKind } from '../../../src/kv/commands.js';
import { sortInSteps, StepBudget } from '../../../src/kv/steps.js';
import {
  CompactionRequest,
  Compare_CompareResult as CompareResult,
  DeleteRangeRequest,
  LeaseGrantRequest,
  LeaseRevokeRequest,
  PutRequest,
  RangeRequest_SortOrder as SortOrder,
  RangeRequest_SortTarget as SortTarget,
  TxnRequest,
} from '../../../src/rpc/generated/etcdserverpb.js';
import { bufferBytes } from '../api/heap.js';
import { hashKV } from './content-hash.js';
import { del, Driver, get, put, rangeOf, txnOf } from './support.js';

const MIB = 1024 * 1024;
const MANY = 1000;

/** Returns the number of steps. */
function stepsOf(read: { step(most: number): unknown }, most: number): number {
  let steps = 1;
  while (read.step(most) === null) steps++;
  return steps;
}

const ALL = { key: 'k', rangeEnd: 'l' };

test('hashes a key with many versions in steps while a compaction removes older ones', async () => {
  const driver = await Driver.start();
  const { machine } = driver;
  for (let version = 0; version < 100; version++) driver.put('k', String(version));
  driver.put('l', 'later');
  driver.done(CommandKind.compact, CompactionRequest.encode({ revision: 50 }));
  const whole = hashKV(machine, 0);
  assert.equal(stepsOf(machine.openHash(0), 10), 6);
  const read = machine.openHash(0);
  let hash = null;
  while (hash === null) {
    hash = read.step(5);
    machine.compactionStep(7);
    driver.put('k', 'new');
  }
  assert.equal(machine.compaction.hasWork, false);
  assert.deepEqual(hash, whole);
});

test('hashing and sorting a few large values takes several steps', async () => {
  const driver = await Driver.start();
  for (let n = 0; n < 12; n++) {
    driver.done(CommandKind.put, PutRequest.encode({ key: `k${n}`, value: Buffer.alloc(MIB, n) }));
  }
  const byValue = {
    sortTarget: SortTarget.VALUE,
    sortOrder: SortOrder.DESCEND,
    limit: 1,
    keysOnly: true,
  };
  assert.ok(stepsOf(driver.machine.openHash(0), MANY) >= 3);
  assert.ok(stepsOf(driver.machine.openRange(rangeOf({ ...ALL, ...byValue })), MANY) >= 3);
});

test('a transaction does not keep the values by which its finished ranges were sorted', async () => {
  const driver = await Driver.start({ cacheBytes: 1024 });
  for (const key of ['k1', 'k2']) driver.put(key, 'v'.repeat(MIB / 2));
  await driver.machine.flush();
  const success = Array.from({ length: 20 }, () =>
    get('k', { ...ALL, sortTarget: SortTarget.VALUE, keysOnly: true }),
  );
  const steps = stepsOf(driver.machine.openTxn(txnOf({ success })), 1);
  const before = bufferBytes();
  const read = driver.machine.openTxn(txnOf({ success }));
  for (let step = 1; step < steps; step++) read.step(1);
  const kept = bufferBytes() - before;
  read.close();
  assert.ok(kept < 4 * MIB, `${kept} bytes`);
});

/** 100 keys with lease 7. */
async function filled(): Promise<Driver> {
  const driver = await Driver.start();
  driver.done(CommandKind.leaseGrant, LeaseGrantRequest.encode({ ID: 7n, TTL: 60 }));
  for (let n = 0; n < 100; n++) {
    driver.done(CommandKind.put, PutRequest.encode({ key: `k${n}`, lease: 7n }));
  }
  return driver;
}

test('deletions, conditions and rollbacks of many keys take several steps', async () => {
  const exist = { ...ALL, result: CompareResult.GREATER };
  for (const [kind, request, minSteps, keysLeft] of [
    [CommandKind.deleteRange, DeleteRangeRequest.encode(ALL), 10, 0],
    [CommandKind.leaseRevoke, LeaseRevokeRequest.encode({ ID: 7n }), 10, 0],
    [
      CommandKind.txn,
      TxnRequest.encode({ compare: [exist, exist], success: [del('k', 'l')] }),
      30,
      0,
    ],
    // The key exists when the puts are checked, but not any more when it is put.
    [
      CommandKind.txn,
      TxnRequest.encode({ success: [del('k', 'l'), put('k1', { ignoreValue: true })] }),
      20,
      100,
    ],
  ] as const) {
    const driver = await filled();
    let steps = 1;
    driver.stepKeys = 10;
    driver.betweenSteps = () => steps++;
    driver.apply(kind, request);
    assert.ok(steps >= minSteps, `${steps} steps`);
    assert.equal(driver.machine.liveKeys, keysLeft);
  }
});

test('reads take steps for the keys that they return, but not for those that they only count', async () => {
  const { machine } = await filled();
  assert.ok(stepsOf(machine.openTxn(txnOf({ success: [get('k', ALL), get('k', ALL)] })), 10) >= 20);
  assert.equal(stepsOf(machine.openRange(rangeOf({ ...ALL, limit: 5 })), 10), 1);
  assert.equal(stepsOf(machine.openRange(rangeOf({ ...ALL, countOnly: true })), 10), 1);
});

test('sorts a long list in steps, and keeps the order of equal items', () => {
  const items = Array.from({ length: 20_001 }, (_, n) => n);
  const compare = (a: number, b: number) => ((a * 7919) % 101) - ((b * 7919) % 101);
  const budget = new StepBudget(MANY);
  const sort = sortInSteps([...items], compare, budget);
  let steps = 1;
  let step;
  for (; (step = sort.next()).done !== true; steps++) budget.renew(MANY);
  assert.deepEqual(step.value, items.sort(compare));
  assert.ok(steps >= 10, `${steps} steps`);
});
