import assert from 'node:assert/strict';
import { mkdir, stat, symlink, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { test } from 'node:test';
import { LevelDisk, openDataDirectory } from '../../../../src/storage/leveldb/level-disk.js';
import { assertMode, needs } from '../../../support/systems.js';
import { temporaryDirectory } from '../fixtures.js';
import { recordSyncs } from './syncs.js';

test('creates a data directory and its parents for the owner only', async (t) => {
  const path = join(await temporaryDirectory(t), 'a', 'b');
  const directory = await openDataDirectory(path);
  assertMode(path, 0o700);
  await (await directory.disk.open('kv', { create: true })).close();
  assertMode(join(path, 'kv'), 0o700);
  await directory.disk.writeFile('note.json', Buffer.from('x'));
  assertMode(join(path, 'note.json'), 0o600);
  await directory.close();
});

test(
  'syncs the names that a killed process has left, before anything relies on them',
  needs('syncs of directories'),
  async (t) => {
    const path = await temporaryDirectory(t);
    const synced = recordSyncs(t);
    await (await openDataDirectory(path)).close();
    assert.ok(synced.includes((await stat(path)).ino));
  },
);

test(
  'the event loop does not wait while the name of a new database is synced',
  needs('syncs of directories'),
  async (t) => {
    const path = await temporaryDirectory(t);
    const synced = recordSyncs(t);
    await (await new LevelDisk(path).open('raft-1', { create: true })).close();
    assert.deepEqual(synced, [(await stat(path)).ino]);
  },
);

test(
  'only one member of a process gets a directory, by any path',
  needs('symbolic links'),
  async (t) => {
    const path = await temporaryDirectory(t);
    await symlink(path, join(path, 'link'));
    const starts = await Promise.allSettled(
      [path, path, join(path, 'link')].map((name) => openDataDirectory(name)),
    );
    const granted = starts.filter((start) => start.status === 'fulfilled');
    assert.equal(granted.length, 1);
    await assert.rejects(openDataDirectory(path), /is in use by another member in this process/);
    await granted[0]!.value.close();
    await (await openDataDirectory(path)).close();
  },
);

test('replaces an incomplete lock after a power failure', async (t) => {
  const path = await temporaryDirectory(t);
  await mkdir(join(path, 'lock'));
  await writeFile(join(path, 'lock', 'CURRENT'), 'nonsense');
  await (await openDataDirectory(path)).close();
});
