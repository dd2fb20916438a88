import assert from 'node:assert/strict';
import { type FileHandle, open, utimes, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { type TestContext, test } from 'node:test';
import { Level } from 'level';
import { StorageError } from '../../src/raft/errors.js';
import { LevelDatabase, storageFailure } from '../../src/storage/level-database.js';
import { openDataDirectory } from '../../src/storage/level-disk.js';
import { put, temporaryDirectory } from './fixtures.js';
import { DamageError } from '../../src/storage/errors.js';

const MIB = 1024 * 1024;

async function newLevel(t: TestContext) {
  const path = await temporaryDirectory(t);
  const options = { keyEncoding: 'buffer', valueEncoding: 'buffer', writeBufferSize: MIB } as const;
  const level = new Level<Buffer, Buffer>(path, options);
  await level.open();
  t.after(() => level.close());
  return { path, level };
}

test('once a write has failed all later ones do, with the first error', async (t) => {
  const { level } = await newLevel(t);
  const database = new LevelDatabase(level);
  const makeBatch = t.mock.method(level, 'batch').mock;
  makeBatch.mockImplementationOnce(() => {
    throw new Error('IO error: no space left on device');
  });
  const writes = [1, 2].map((number) => database.write([put('a', String(number))]));
  await Promise.all(writes.map((write) => assert.rejects(write, StorageError)));
  await assert.rejects(database.write([put('a', '3')]), /cannot be written: IO error: no space left on device/);
  assert.equal(database.get(Buffer.from('a')), undefined);
  assert.equal(makeBatch.callCount(), 1, 'nothing was tried again');
});

test('syncs the name of a new file, also if the directory has the same time as at its last sync', async (t) => {
  const { path, level } = await newLevel(t);
  const database = new LevelDatabase(level);
  const handle = await open(path);
  await handle.close();
  // The syncs of LevelDB itself do not pass here.
  const syncs = t.mock.method(Object.getPrototypeOf(handle) as FileHandle, 'sync').mock;
  t.mock.timers.enable({ apis: ['Date'], now: 1_000_000 });
  const syncsOfWrite = async (newFile?: string) => {
    if (newFile) await writeFile(join(path, newFile), '').then(() => utimes(path, new Date(), new Date()));
    syncs.resetCalls();
    await database.write([put('a', '1')]);
    return syncs.callCount();
  };
  assert.deepEqual([await syncsOfWrite('first'), await syncsOfWrite('in the same tick')], [1, 1]);
  t.mock.timers.tick(1_000);
  assert.deepEqual([await syncsOfWrite(), await syncsOfWrite(), await syncsOfWrite('later')], [1, 0, 1]);
});

test('space is given back with little room to spare, and nothing but what was removed is lost', async (t) => {
  const directory = await openDataDirectory(await temporaryDirectory(t));
  t.after(() => directory.close());
  const database = await directory.disk.open('some', { create: true });
  const keyOf = (number: number) => `key ${String(number).padStart(4, '0')}`;
  const isKept = (number: number) => number % 3 !== 0;
  const numbers = Array.from({ length: 4_000 }, (_, number) => number);
  const value = 'x'.repeat(MIB / 10);
  for (let at = 0; at < numbers.length; at += 20)
    await database.write(numbers.slice(at, at + 20).map((number) => put(keyOf(number), value)));
  const removals = numbers
    .filter((number) => !isKept(number))
    .map((number) => ({ ...put(keyOf(number), ''), value: null }));
  await database.write(removals);

  const last = keyOf(3_998);
  const compactWhileWriting = async (afterWrite: (written: string) => Promise<void> | void) => {
    let isDone = false;
    const compaction = database.compact().then(() => (isDone = true));
    for (let count = 0; !isDone; count++) {
      await database.write([put(last, `later ${count}`)]);
      await afterWrite(`later ${count}`);
    }
    await compaction;
  };

  const before = await directory.disk.sizeOf('some');
  let most = before;
  // Without reads: one that is running at the end of a merge keeps the old files until the end of the next merge.
  await compactWhileWriting(async () => {
    most = Math.max(most, await directory.disk.sizeOf('some'));
  });
  const after = await directory.disk.sizeOf('some');
  assert.ok(after < 0.75 * before, `${after} of ${before} bytes are left`);
  assert.ok(most - before < 100 * MIB, `${most - before} bytes more were needed`);
  // Whoever writes meanwhile is not undone.
  await compactWhileWriting((written) => assert.equal(database.get(Buffer.from(last))?.toString(), written));
  const found: string[] = [];
  const view = database.snapshot();
  for await (const page of view.pages({ gte: Buffer.of(0), lt: Buffer.of(255) }))
    found.push(...page.map(([key]) => String(key)));
  await view.close();
  assert.deepEqual(found, numbers.filter(isKept).map(keyOf));
});

test('an I/O error while reading is damage, which a peer can repair; while writing the disk is failing', () => {
  const thrown = new Error('IO error: /db/000005.ldb: Input/output error');
  assert.ok(storageFailure('/db', 'read', thrown) instanceof DamageError);
  assert.ok(storageFailure('/db', 'written', thrown) instanceof StorageError);
});
