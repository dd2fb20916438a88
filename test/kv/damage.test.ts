import assert from 'node:assert/strict';
import { test } from 'node:test';
import { CommandKind } from '../../src/kv/commands.js';
import { DamagedStoreError } from '../../src/kv/errors.js';
import type { Table } from '../../src/kv/ports.js';
import { encodeRecord, encodeRevision } from '../../src/kv/revision-store.js';
import { KvStateMachine } from '../../src/kv/state-machine.js';
import { crc32 } from '../../src/lib/crc32.js';
import type { MemoryKvStore } from './memory-kv-store.js';
import { Driver } from './support.js';
import { CompactionRequest, DeleteRangeRequest, RangeRequest } from '../../src/rpc/generated/etcdserverpb.js';

/** A store with two keys, of which one was deleted and put again, a compaction, and two members. */
async function sample(): Promise<Driver> {
  const driver = await Driver.start();
  driver.machine.bootstrapMembers([
    { id: 1n, name: 'one', peerURLs: [], clientURLs: [], isLearner: false },
    { id: 2n, name: 'two', peerURLs: [], clientURLs: [], isLearner: false },
  ]);
  for (const value of ['1', '2', '3', '4']) driver.put('a', value); // 2 to 5
  driver.put('b', '1'); // 6
  driver.done(CommandKind.deleteRange, DeleteRangeRequest.encode({ key: 'b' })); // 7
  driver.put('b', '2'); // 8
  driver.put('a', '5'); // 9
  driver.done(CommandKind.compact, CompactionRequest.encode({ revision: 4 }));
  driver.finishCompaction();
  await driver.machine.flush({ sync: true });
  return driver;
}

async function refusesToOpen(store: MemoryKvStore, pattern: RegExp): Promise<void> {
  await assert.rejects(KvStateMachine.open(store), (error: Error) => {
    assert.ok(error instanceof DamagedStoreError, String(error));
    assert.match(error.message, pattern);
    return true;
  });
}

test('detects a flipped bit in any record, and names its table and key', async () => {
  const { store } = await sample();
  for (const table of ['revision', 'member', 'meta'] satisfies Table[]) {
    for (const key of store.keys(table)) {
      const value = store.get(table, key) as Buffer;
      for (let at = 0; at < value.length; at++) {
        const damaged = store.copy();
        const flipped = Buffer.from(value);
        flipped[at] = (flipped[at] as number) ^ (1 << (at % 8));
        damaged.damage(table, key, flipped);
        await refusesToOpen(damaged, new RegExp(`^table ${table}, key .+: `));
      }
    }
  }
});

test('detects a truncated record', async () => {
  const { store } = await sample();
  for (const table of ['revision', 'member', 'meta'] satisfies Table[]) {
    for (const key of store.keys(table)) {
      for (const length of [0, 3, 8]) {
        const damaged = store.copy();
        damaged.damage(table, key, (store.get(table, key) as Buffer).subarray(0, length));
        await refusesToOpen(damaged, new RegExp(`^table ${table}, key `));
      }
    }
  }
});

test('detects a missing record', async () => {
  const { store } = await sample();
  for (const table of ['revision', 'member', 'meta'] satisfies Table[]) {
    for (const key of store.keys(table)) {
      const damaged = store.copy();
      damaged.damage(table, key, null);
      await refusesToOpen(damaged, /^table /);
    }
  }
});

test('detects a record under a wrong key', async () => {
  const { store } = await sample();
  const keys = store.keys('revision');
  for (const from of keys) {
    for (const to of keys) {
      if (from.equals(to)) continue;
      const damaged = store.copy();
      damaged.damage('revision', to, store.get('revision', from) as Buffer);
      await refusesToOpen(damaged, /checksum/);
    }
  }
});

test('detects records with a valid checksum that contradict each other', async () => {
  const { store } = await sample();
  const cases: [main: number, key: string, create: number, version: number, problem: RegExp][] = [
    [4, 'z', 4, 1, /key 5\.0: the earlier history of its key is missing/],
    [5, 'z', 5, 1, /key 9\.0: the record does not fit the earlier history/],
    [8, 'b', 6, 2, /key 8\.0: the record does not fit the earlier history/],
    [8, 'b', 8, 2, /key 8\.0: the record does not fit the earlier history/],
    [9, 'a', 9, 5, /key 9\.0: the record does not fit the earlier history/],
    [9, 'a', 2, 4, /key 9\.0: the record does not fit the earlier history/],
    [9, 'y', 8, 2, /key 9\.0: the earlier history of its key is missing/],
    [8, 'b', 0, 0, /key 8\.0: the record does not fit the earlier history/],
    [9, 'y', 0, 0, /key 9\.0: the earlier history of its key is missing/],
  ];
  for (const [main, key, create, version, problem] of cases) {
    const damaged = store.copy();
    const record = encodeRecord(key, create, main, 0, version, Buffer.alloc(0), 0n);
    damaged.damage('revision', encodeRevision(main, 0), record);
    await refusesToOpen(damaged, problem);
  }
});

test('detects an extra record', async () => {
  const old = await sample();
  const { store } = old;
  old.put('c', '1');
  const before = store.copy();
  await old.machine.flush({ sync: true });
  const [newest] = store.keys('revision').slice(-1);
  before.damage('revision', newest as Buffer, store.get('revision', newest as Buffer) as Buffer);
  await refusesToOpen(before, /newer than the store/);
});

test('detects a missing state record', async () => {
  const { store } = await sample();
  for (const key of store.keys('meta')) store.damage('meta', key, null);
  await refusesToOpen(store, /newer than the store/);
});

test('rejects a store with a newer format, and does not change it', async () => {
  const { store } = await sample();
  const [key] = store.keys('meta') as [Buffer];
  const value = store.get('meta', key) as Buffer;
  value[4] = 6;
  value.writeUInt32BE(crc32(value.subarray(4)), 0);
  store.damage('meta', key, value);
  const { writes } = store;
  await assert.rejects(KvStateMachine.open(store), {
    code: 'KV_NEWER_FORMAT',
    message: /format 6, this build reads up to format 5; start the build that wrote it/,
  });
  assert.equal(store.writes, writes);
});

for (const [format, what, missing] of [
  [1, 'leases', 4],
  [2, 'users', 3],
  [3, 'alarms', 2],
  [4, 'a command version', 1],
] as const) {
  test(`reads a store of the format without ${what}, and the next flush converts it`, async () => {
    const { store, machine } = await sample();
    const [key] = store.keys('meta') as [Buffer];
    const newer = store.get('meta', key) as Buffer;
    const older = Buffer.from(newer.subarray(0, -8 * missing));
    older[4] = format;
    older.writeUInt32BE(crc32(older.subarray(4)), 0);
    store.damage('meta', key, older);
    const opened = await KvStateMachine.open(store);
    assert.equal(opened.contentHash(), machine.contentHash());
    await opened.flush({ sync: true });
    assert.deepEqual(store.get('meta', key), newer);
  });
}

test('a read detects damage that appeared after the start', async () => {
  const driver = await (await sample()).restart();
  const { store, machine } = driver;
  const [, key] = store.keys('revision') as [Buffer, Buffer];
  const value = store.get('revision', key) as Buffer;
  value[value.length - 1] = (value[value.length - 1] as number) ^ 1;
  store.damage('revision', key, value);
  const request = RangeRequest.decode(RangeRequest.encode({ key: 'a', revision: 5 }));
  assert.throws(
    () => machine.openRange(request).step(Infinity),
    /^DamagedStoreError: table revision, key 5\.0: the checksum does not match/,
  );
  store.damage('revision', key, null);
  assert.throws(() => machine.openRange(request).step(Infinity), /key 5\.0: the record is missing/);
});

test('a command that reads a damaged record stops the member and is not applied', async () => {
  const driver = await (await sample()).restart();
  const { store, machine } = driver;
  for (const key of store.keys('revision')) store.damage('revision', key, null);
  const { appliedIndex } = machine;
  const request = DeleteRangeRequest.encode({ key: 'a', prevKv: true });
  assert.throws(() => driver.apply(CommandKind.deleteRange, request), /the record is missing/);
  assert.equal(machine.appliedIndex, appliedIndex);
  await assert.rejects(machine.flush({ sync: true }), /the record is missing/);
});
