import assert from 'node:assert/strict';
import { test } from 'node:test';
import type { LoggedChange } from '../../../src/kv/change-log.js';
import { CommandKind } from '../../../src/kv/commands.js';
import { loadState, stateWrite } from '../../../src/kv/load.js';
import { decodeKeyValue } from '../../../src/kv/wire/key-value.js';
import {
  CompactionRequest,
  DeleteRangeRequest,
  PutRequest,
  TxnRequest,
} from '../../../src/rpc/generated/etcdserverpb.js';
import { Driver } from './support.js';

const put = (key: string, value = '') =>
  ({
    request: {
      case: 'requestPut',
      value: PutRequest.decode(PutRequest.encode({ key, value: Buffer.from(value) })),
    },
  }) as const;

/** Revision 2 puts a and b, 3 puts a, 4 deletes both, 5 puts and deletes a, 6 puts c. */
async function sample(): Promise<Driver> {
  const driver = await Driver.start();
  driver.done(CommandKind.txn, TxnRequest.encode({ success: [put('a', '1'), put('b', '1')] }));
  driver.put('a', '2');
  driver.done(CommandKind.deleteRange, DeleteRangeRequest.encode({ key: 'a', rangeEnd: 'c' }));
  const removal = { key: 'a', rangeEnd: '\0', prevKv: false };
  driver.done(
    CommandKind.txn,
    TxnRequest.encode({
      success: [put('a', '3'), { request: { case: 'requestDeleteRange', value: removal } }],
    }),
  );
  driver.put('c', '1');
  return driver;
}

function compact(driver: Driver, revision: number): void {
  driver.done(CommandKind.compact, CompactionRequest.encode({ revision }));
}

const textOf = ({ key, isDelete, isCreation, revision, kv }: LoggedChange) => {
  assert.equal(decodeKeyValue(kv).modRevision, revision);
  return `${revision}${isDelete ? '-' : isCreation ? '*' : '+'}${key}`;
};

const all = ['2*a', '2*b', '3+a', '4-a', '4-b', '5*a', '5-a', '6*c'];

function read(driver: Driver, from: number): string[] {
  const found: string[] = [];
  for (let revision = from; revision <= driver.machine.revision; revision++) {
    found.push(...[...driver.machine.changes.at(revision)].map(textOf));
  }
  return found;
}

test('a backup restored with bumped revisions has no changes at its first revision', async () => {
  const driver = await sample();
  await driver.machine.flush();
  const state = await loadState(driver.store);
  await driver.store.write([stateWrite({ ...state, revision: 1006, compactRevision: 1006 })]);
  const bumped = await driver.restart();
  bumped.put('c', '2');
  assert.deepEqual(read(bumped, 1006), ['1007+c']);
});

test('returns the changes of each revision in order, from memory and from the store', async () => {
  const driver = await sample();
  assert.deepEqual(read(driver, 1), all);
  await driver.machine.flush();
  assert.deepEqual(read(driver, 1), all);
  assert.deepEqual(read(await driver.restart(), 1), all);
});

for (const compacted of [2, 3, 4, 5, 6]) {
  test(`compaction at ${compacted} keeps all changes from that revision on`, async () => {
    const driver = await sample();
    compact(driver, compacted);
    driver.finishCompaction();
    await driver.machine.flush();
    const rest = all.filter((change) => Number.parseInt(change, 10) >= compacted);
    assert.deepEqual(read(driver, compacted), rest);
    assert.deepEqual(read(await driver.restart(), compacted), rest);
    assert.throws(() => [...driver.machine.changes.at(compacted - 1)], { code: 'KV_COMPACTED' });
    assert.throws(() => driver.machine.changes.of('a', compacted - 1, 9, 9), {
      code: 'KV_COMPACTED',
    });
  });
}

test('rejects reads of compacted revisions that are still in the store', async () => {
  const driver = await sample();
  compact(driver, 4);
  assert.throws(() => [...driver.machine.changes.at(3)], { code: 'KV_COMPACTED' });
  assert.equal(driver.machine.changes.before('a', 4), null);
});

test('returns the changes of one key without reading other keys, and never splits a revision', async () => {
  const { machine } = await sample();
  const of = (from: number, limit: number, maxBytes = Infinity) => {
    const { changes, isAll } = machine.changes.of('a', from, limit, maxBytes);
    return [changes.map(textOf).join(' '), isAll];
  };
  assert.deepEqual(of(1, 100), ['2*a 3+a 4-a 5*a 5-a', true]);
  assert.deepEqual(of(4, 100), ['4-a 5*a 5-a', true]);
  assert.deepEqual(of(1, 1), ['2*a', false]);
  assert.deepEqual(of(1, 100, 1), ['2*a', false]);
  assert.deepEqual(of(4, 2), ['4-a 5*a 5-a', true]);
  assert.deepEqual(of(6, 5), ['', true]);
  assert.deepEqual(machine.changes.of('none', 1, 5, 5), { changes: [], isAll: true });
});

test('returns the previous value of a key, unless it is compacted', async () => {
  const driver = await sample();
  const before = (key: string, revision: number) => {
    const kv = driver.machine.changes.before(key, revision);
    return kv && decodeKeyValue(kv).value.toString();
  };
  assert.deepEqual(
    [2, 3, 4, 5, 6].map((revision) => before('a', revision)),
    [null, '1', '2', null, null],
  );
  compact(driver, 3);
  assert.deepEqual([before('a', 3), before('a', 4)], [null, '2']);
  assert.equal(before('none', 4), null);
});

test('reports a revision that is missing in the store as damage', async () => {
  const driver = await sample();
  await driver.machine.flush();
  for (const key of driver.store.keys('revision')) driver.store.set('revision', key, null);
  assert.throws(() => [...driver.machine.changes.at(3)], { code: 'KV_DAMAGED_STORE' });
});

test('changes do not keep the large buffers of the cache in memory', async () => {
  const driver = await sample();
  await driver.machine.flush();
  const { changes } = driver.machine;
  const cached = changes.before('a', 3)!;
  for (const { kv } of [...changes.at(2), ...changes.of('a', 2, 1, 0).changes]) {
    assert.notEqual(kv.buffer, cached.buffer);
  }
});
