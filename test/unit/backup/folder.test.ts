import assert from 'node:assert/strict';
import { readdirSync, utimesSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { Readable } from 'node:stream';
import { test } from 'node:test';
import { withHash } from '../../../src/backup/format/hash.js';
import { formatBackupName, parseBackupName } from '../../../src/backup/names.js';
import { openBackupStore } from '../../../src/backup/stores/location.js';
import { assertMode } from '../../support/systems.js';
import { temporaryDirectory } from '../storage/fixtures.js';

const NAME = 'n-1-20260102T120000Z-c00000000000000ab-h5d-r42.db';
const open = (path: string) => openBackupStore(path, null, new AbortController().signal);
const content = () => withHash(Readable.from([Buffer.alloc(512)]));

test('a backup name contains the member, the time, the timelines and the position, and may lack the index', () => {
  const time = Date.UTC(2026, 0, 2, 12);
  const ids = { clusterId: 0xabn, timelineId: 0x5dn };
  const parsed = { member: 'n-1', time, ...ids, after: [], index: 0, revision: 42 };
  assert.deepEqual(parseBackupName(NAME), parsed);
  const child = { ...parsed, after: [0xa1n, 0xe2n], index: 7 };
  const name = formatBackupName({ ...child, time: time + 999 });
  assert.equal(name, NAME.replace('-r42', '-aa1-ae2-e7-r42'));
  assert.deepEqual(parseBackupName(`s3://b/${name}.age`), child);
  // The oldest pattern that must still match.
  assert.match(name, /Z-c[0-9a-fh-]+-r\d+\.db$/);
  for (const other of [`${NAME}.part`, NAME.replace('0102', '1302'), 'backup.db']) {
    assert.equal(parseBackupName(other), null);
  }
});

test('the first backup creates the folder, and only its owner can read it', async (t) => {
  const folder = await open(join(await temporaryDirectory(t), 'made', 'when needed'));
  assert.equal(await folder.list(), null);
  assert.equal(await folder.write(NAME, content(), 0), 544);
  assert.deepEqual(
    (await folder.list())?.map(({ name }) => name),
    [NAME],
  );
  assertMode(folder.describeLocation(NAME), 0o600);
});

test('a backup that fails, is damaged or has no room leaves no file behind', async (t) => {
  const path = await temporaryDirectory(t);
  const folder = await open(path);
  async function* broken(): AsyncGenerator<Buffer> {
    yield await Promise.resolve(Buffer.from('half'));
    throw new Error('EIO');
  }
  await assert.rejects(folder.write(NAME, broken(), 0), /EIO/);
  await assert.rejects(folder.write(NAME, Readable.from([Buffer.alloc(544)]), 0), /SHA-256/);
  await assert.rejects(folder.write(NAME, content(), 2 ** 60), { code: 'STORAGE_NO_ROOM' });
  assert.deepEqual(readdirSync(path), []);
});

test('a backup removes files that killed members have left behind, but not files that others are writing', async (t) => {
  const path = await temporaryDirectory(t);
  const partOf = (member: string) => `${NAME.replace('n-1', member).replace('r42', 'r41')}.part`;
  const [own, busy, abandoned] = [partOf('n-1'), partOf('n-2'), partOf('n-3')];
  writeFileSync(join(path, own.replace('.part', '.raftkv-0123abcd.part')), '');
  for (const name of [own, busy, abandoned, 'notes.part']) writeFileSync(join(path, name), '');
  for (const name of [abandoned, 'notes.part']) utimesSync(join(path, name), 0, 0);
  await (await open(path)).write(NAME, content(), 0);
  assert.deepEqual(readdirSync(path).sort(), [NAME, busy, 'notes.part']);
});

test('backups that are saved by hand may overlap, even under one name', async (t) => {
  const path = await temporaryDirectory(t);
  const name = NAME.replace('n-1', 'snapshot');
  const store = await open(path);
  async function* overtaken() {
    await store.write(name, content(), 0);
    yield* content();
  }
  await store.write(name, overtaken(), 0);
  assert.deepEqual(readdirSync(path), [name]);
});
