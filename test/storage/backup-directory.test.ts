import assert from 'node:assert/strict';
import { readdirSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { test } from 'node:test';
import { BackupDirectory } from '../../src/storage/backup-files.js';
import { temporaryDirectory } from './fixtures.js';

async function* pieces(...texts: string[]): AsyncGenerator<Buffer> {
  for (const text of texts) yield await Promise.resolve(Buffer.from(text));
}

const CLUSTER = 0xabn;
const NOON = Date.UTC(2026, 0, 2, 12, 0, 0);
const MINUTE_MS = 60_000;

test('a backup has its name once it is whole, with time and revision in it', async (t) => {
  const path = join(await temporaryDirectory(t), 'made', 'when needed');
  const directory = new BackupDirectory(path, 'n1', CLUSTER);
  assert.deepEqual(await directory.list(), []);
  await directory.write(pieces('ab', 'c'), 3);
  assert.deepEqual(await directory.list(), []);
  const kept = await directory.keep({ time: NOON + 999, revision: 42 });
  assert.deepEqual(readdirSync(path), ['n1-20260102T120000Z-c00000000000000ab-r42.db']);
  assert.equal(readFileSync(kept.path, 'utf8'), 'abc');
  assert.deepEqual(await directory.list(), [{ time: NOON, revision: 42, path: kept.path }]);
});

test('a backup that fails half way leaves nothing, and what an earlier process left is written over', async (t) => {
  const path = await temporaryDirectory(t);
  const directory = new BackupDirectory(path, 'n1', CLUSTER);
  async function* broken(): AsyncGenerator<Buffer> {
    yield await Promise.resolve(Buffer.from('half'));
    throw new Error('EIO');
  }
  await assert.rejects(directory.write(broken(), 8), /EIO/);
  assert.deepEqual(readdirSync(path), []);
  writeFileSync(
    join(path, 'n1-c00000000000000ab.part'),
    'a longer rest of what a killed process had begun',
  );
  await directory.write(pieces('new'), 3);
  await directory.keep({ time: NOON, revision: 1 });
  assert.equal(
    readFileSync(join(path, 'n1-20260102T120000Z-c00000000000000ab-r1.db'), 'utf8'),
    'new',
  );
});

test('where there is no room nothing is written', async (t) => {
  const path = await temporaryDirectory(t);
  const directory = new BackupDirectory(path, 'n1', CLUSTER);
  await assert.rejects(directory.write(pieces('x'), 2 ** 60), { code: 'STORAGE_NO_ROOM' });
  assert.deepEqual(readdirSync(path), []);
});

test('the latest backups stay; what is not this member’s is not touched', async (t) => {
  const path = await temporaryDirectory(t);
  const others = [
    'n10-20200101T000000Z-c00000000000000ab-r1.db',
    'n1-20200101T000000Z-c0000000000000abc-r1.db',
    'n1-notes.txt',
    'n1-20200101T000000Z-c00000000000000ab-r1.db.gz',
    'n1',
  ];
  for (const name of others) writeFileSync(join(path, name), 'x');
  const directory = new BackupDirectory(path, 'n1', CLUSTER);
  for (let count = 0; count < 5; count++) {
    await directory.write(pieces('x'), 1);
    const kept = await directory.keep({ time: NOON + count * MINUTE_MS, revision: 10 + count });
    await directory.prune(3, kept);
  }
  const names = (await directory.list()).map(({ revision }) => revision);
  assert.deepEqual(names, [12, 13, 14]);
  for (const name of others) assert.ok(readdirSync(path).includes(name), name);
});

test('the one just written stays though the clock has gone back', async (t) => {
  const directory = new BackupDirectory(await temporaryDirectory(t), 'n1', CLUSTER);
  for (const [time, revision] of [
    [NOON, 1],
    [NOON + MINUTE_MS, 2],
    [NOON - 60 * MINUTE_MS, 3],
  ] as const) {
    await directory.write(pieces('x'), 1);
    await directory.prune(2, await directory.keep({ time, revision }));
  }
  assert.deepEqual(
    (await directory.list()).map(({ revision }) => revision),
    [3, 2],
  );
});

test('backups with lower revisions replace each other, but none with a higher one', async (t) => {
  const directory = new BackupDirectory(await temporaryDirectory(t), 'n1', CLUSTER);
  let time = NOON;
  const after = async (count: number, ...revisions: number[]) => {
    for (const revision of revisions) {
      await directory.write(pieces('x'), 1);
      await directory.prune(count, await directory.keep({ time: (time += MINUTE_MS), revision }));
    }
    return (await directory.list()).map(({ revision }) => revision);
  };
  assert.deepEqual(await after(3, 50, 100, 200, 300), [100, 200, 300]);
  assert.deepEqual(await after(2, 1, 1, 2, 3), [100, 200, 300, 2, 3]);
  assert.deepEqual(await after(2, 250), [300, 3, 250]);
  assert.deepEqual(await after(2, 301, 301), [301, 301]);
});
