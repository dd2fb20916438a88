import assert from 'node:assert/strict';
import { test } from 'node:test';
import { CommandKind } from '../../../src/kv/commands.js';
import { loadIndex } from '../../../src/kv/load.js';
import { CompactionRequest, DeleteRangeRequest } from '../../../src/rpc/generated/etcdserverpb.js';
import { Driver } from './support.js';

/** A store with two keys, of which one was deleted and put again, and a compaction. */
async function sample(): Promise<Driver> {
  const driver = await Driver.start();
  for (const value of ['1', '2', '3', '4']) driver.put('a', value); // 2 to 5
  driver.put('b', '1'); // 6
  driver.done(CommandKind.deleteRange, DeleteRangeRequest.encode({ key: 'b' })); // 7
  driver.put('b', '2'); // 8
  driver.put('a', '5'); // 9
  driver.done(CommandKind.compact, CompactionRequest.encode({ revision: 4 }));
  driver.finishCompaction();
  await driver.machine.flush();
  return driver;
}

test('the index is the same when its keys are sorted in several batches', async () => {
  const driver = await sample();
  for (const key of 'zyxwvuabc') driver.put(key, '1');
  driver.done(CommandKind.deleteRange, DeleteRangeRequest.encode({ key: 'b', rangeEnd: 'w' }));
  await driver.machine.flush();
  for (const batchKeys of [1, 100]) {
    const { index } = await loadIndex(driver.store, undefined, batchKeys);
    assert.deepEqual(
      [index.size, index.liveKeys, index.count('b', 'y'), index.find('a')?.newest],
      [9, 5, 2, 3],
    );
  }
});

test('a command that reads a damaged record stops the member and is not applied', async () => {
  const driver = await (await sample()).restart();
  const { store, machine } = driver;
  for (const key of store.keys('revision')) store.set('revision', key, null);
  const { appliedIndex } = machine;
  const request = DeleteRangeRequest.encode({ key: 'a', prevKv: true });
  assert.throws(() => driver.apply(CommandKind.deleteRange, request), /the record is missing/);
  assert.equal(machine.appliedIndex, appliedIndex);
  await assert.rejects(machine.flush(), /the record is missing/);
});
