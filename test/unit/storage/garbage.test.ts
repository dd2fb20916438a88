import assert from 'node:assert/strict';
import {
  appendFileSync,
  cpSync,
  readdirSync,
  readFileSync,
  truncateSync,
  writeFileSync,
} from 'node:fs';
import { join } from 'node:path';
import { test, type TestContext } from 'node:test';
import { silentLogger } from '../../../src/lib/logger.js';
import { removeGarbage } from '../../../src/storage/garbage.js';
import { LevelDisk, openDataDirectory } from '../../../src/storage/leveldb/level-disk.js';
import { RaftStoreOnDisk } from '../../../src/storage/raft-store.js';
import { flipped, marker, MARKER_0, put, readWritten, temporaryDirectory } from './fixtures.js';

/** A key space as a crash leaves it while a reader keeps replaced tables. */
async function withObsoleteTables(t: TestContext) {
  const disk = new LevelDisk(await temporaryDirectory(t));
  const location = disk.describeLocation('kv-0');
  const copy = await temporaryDirectory(t);
  const database = await disk.open('kv-0', { create: true });
  // Long keys give the MANIFEST records that span its blocks.
  const keys = ['b', 'c', 'd'].map((letter) => letter.repeat(20_000));
  for (const key of keys) {
    await database.write([put(key, 'value')]);
    await database.writeTables();
  }
  cpSync(location, copy, { recursive: true });
  await database.compact({ gte: Buffer.from('a'), lt: Buffer.from('e') });
  await database.close();
  const used = readdirSync(location);
  cpSync(copy, location, { recursive: true, force: false });
  writeFileSync(join(location, '000900.ldb'), 'the output of a merge that did not end');
  assert.ok(readdirSync(location).length >= used.length + keys.length);
  return { disk, location, used, keys };
}

test('removes the files that LevelDB does not use, without opening the database', async (t) => {
  const { disk, location, used, keys } = await withObsoleteTables(t);
  assert.ok(await removeGarbage(disk.path, null, silentLogger));
  assert.deepEqual(readdirSync(location), used);
  const database = await disk.open('kv-0', { create: false });
  for (const key of keys) assert.equal(database.get(Buffer.from(key))?.toString(), 'value');
  await database.close();
});

for (const [what, change] of [
  ['has a changed byte', (bytes: Buffer) => flipped(bytes, bytes.length - 1)],
  ['is cut off', (bytes: Buffer) => bytes.subarray(0, bytes.length / 2)],
  ['is empty', () => Buffer.alloc(0)],
] as const) {
  test(`removes nothing if the MANIFEST ${what}`, async (t) => {
    const { disk, location, used } = await withObsoleteTables(t);
    const manifest = join(
      location,
      used.find((name) => name.startsWith('MANIFEST'))!,
    );
    writeFileSync(manifest, change(readFileSync(manifest)));
    // Without the older write-ahead log, as after a regular run.
    for (const name of readdirSync(location)) {
      if (name.endsWith('.log') && !used.includes(name)) await disk.remove(join('kv-0', name));
    }
    const names = readdirSync(location);
    await removeGarbage(disk.path, null, silentLogger);
    assert.deepEqual(readdirSync(location), names);
  });
}

test('removes nothing while a member uses the directory', async (t) => {
  const { disk, location } = await withObsoleteTables(t);
  const names = readdirSync(location);
  const directory = await openDataDirectory(disk.path);
  await assert.rejects(
    removeGarbage(disk.path, null, silentLogger),
    /another member in this process/,
  );
  await directory.close();
  assert.deepEqual(readdirSync(location), names);
});

for (const kept of ['kv-0', 'kv-1']) {
  test(`keeps ${kept} if the log uses it, and removes the other key space`, async (t) => {
    const disk = new LevelDisk(await temporaryDirectory(t));
    await RaftStoreOnDisk.create(disk, MARKER_0, []);
    const store = await RaftStoreOnDisk.open(disk);
    if (kept === 'kv-1') await store.install(marker(5, 0), false);
    await store.close();
    for (const name of ['kv-0', 'kv-1']) await (await disk.open(name, { create: true })).close();
    assert.ok(await removeGarbage(disk.path, null, silentLogger));
    assert.deepEqual(
      readdirSync(disk.path).filter((name) => name.startsWith('kv')),
      [kept],
    );
  });
}

test('warns when it discards the unreadable end of the log', async (t) => {
  const disk = new LevelDisk(await temporaryDirectory(t));
  await RaftStoreOnDisk.create(disk, MARKER_0, []);
  for (const name of ['kv-0', 'kv-1']) await (await disk.open(name, { create: true })).close();
  const location = disk.describeLocation('raft');
  const file = join(
    location,
    readdirSync(location).find((name) => name.endsWith('.log'))!,
  );
  truncateSync(file, readWritten(file).length);
  appendFileSync(file, 'half of a write');
  const warnings: unknown[] = [];
  const warn = (_fields: unknown, message?: string) => void warnings.push(message);
  assert.ok(await removeGarbage(disk.path, null, { ...silentLogger, warn }));
  assert.match(warnings.join(), /discarding the unreadable end of the log/);
});

test('removes the database that the log has left, and keeps a single key space', async (t) => {
  const disk = new LevelDisk(await temporaryDirectory(t));
  await RaftStoreOnDisk.create(disk, MARKER_0, []);
  for (const name of ['raft-1', 'kv-1']) await (await disk.open(name, { create: true })).close();
  assert.ok(await removeGarbage(disk.path, null, silentLogger));
  assert.deepEqual(
    readdirSync(disk.path).filter((name) => /^(kv|raft)/.test(name)),
    ['kv-1', 'raft'],
  );
});
