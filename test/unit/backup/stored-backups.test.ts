// Verification, downloads and encryption, through the commands and a restore.
import assert from 'node:assert/strict';
import { execFileSync, spawnSync } from 'node:child_process';
import { readdirSync, readFileSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join, relative } from 'node:path';
import { Readable } from 'node:stream';
import { test, type TestContext } from 'node:test';
import { gunzipSync } from 'node:zlib';
import { generateIdentity } from 'age-encryption';
import { RestoreSource } from '../../../src/backup/restore/source.js';
import { openBackupStore } from '../../../src/backup/stores/location.js';
import { SystemClock } from '../../../src/lib/clock.js';
import { silentLogger } from '../../../src/lib/logger.js';
import { openDataDirectory } from '../../../src/storage/leveldb/level-disk.js';
import { command } from '../cli/in-process.js';
import { temporaryDirectory } from '../storage/fixtures.js';
import { fakeBucket } from './fake-s3.js';

const BACKUP = gunzipSync(readFileSync(new URL('etcd-3.4-backup.db.gz', import.meta.url)));
const BUCKET = 's3://b/';
const OLD = 'n1-20260102T120000Z-c00000000000000ab-r41.db';
const NEW = 'n1-20260102T130000Z-c00000000000000ab-r42.db';
const { signal } = new AbortController();

async function write(location: string, keyFile: string | null, name: string): Promise<void> {
  const store = await openBackupStore(location, keyFile, signal);
  await store.write(name + store.suffix, Readable.from([BACKUP]), 0);
}

async function keyFileOf(t: TestContext, ...keys: string[]): Promise<string> {
  const path = join(await temporaryDirectory(t), 'key');
  writeFileSync(path, `# a comment\n${keys.join('\n')}\n`);
  return path;
}

/**
 * One attempt of `--restore-from`. Returns `restored`, the next backup, or why the member waits.
 */
async function restore(t: TestContext, restoreFrom: string, keyFile: string | null = null) {
  const config = { dataDir: await temporaryDirectory(t), walDir: null, backups: null, restoreFrom };
  const directory = await openDataDirectory(config.dataDir);
  try {
    const parts = { config, disk: directory.disk, logger: silentLogger, signal };
    const openStore = (location: string) => openBackupStore(location, keyFile, signal);
    const source = new RestoreSource({ ...parts, clock: new SystemClock(), openStore });
    await source.refresh();
    const choice = { location: source.offer.backup?.location ?? '', passedOver: [], unread: [] };
    const members = [{ id: 1n, name: '', peerURLs: [], clientURLs: [], isLearner: false }];
    if (await source.restore({ memberId: 1n, clusterId: 7n, members }, choice)) return 'restored';
    return source.offer.problem || (source.offer.backup?.location ?? '');
  } finally {
    await directory.close();
  }
}

test('an upload has a checksum, and is removed if it is read back with damage', async (t) => {
  const { objects, faults } = await fakeBucket(t);
  await write(BUCKET, null, OLD);
  faults.push((response, content) => response.end(Buffer.from(content).fill(1, 9000, 9001)));
  await assert.rejects(write(BUCKET, null, NEW), /cannot be read back: .*SHA-256 is wrong/);
  assert.deepEqual([...objects], [[OLD, BACKUP]]);
});

test('a backup is kept if only its download fails', async (t) => {
  const { objects, faults } = await fakeBucket(t);
  await write(BUCKET, null, 'latest.db');
  for (const name of ['latest.db', NEW]) {
    faults.push((response) => response.writeHead(403).end());
    await assert.rejects(write(BUCKET, null, name), /cannot be read back: .*403/);
  }
  assert.deepEqual([...objects.keys()], ['latest.db', NEW]);
});

test('a download with a wrong length is repeated, and never leads to an older backup', async (t) => {
  const { objects, faults } = await fakeBucket(t);
  objects.set(OLD, BACKUP).set(NEW, BACKUP);
  faults.push(
    (response) => response.end('x'.repeat(36)),
    (response, content) => response.write(content, () => response.end('more')),
    (response) => response.write('x'.repeat(36), () => response.end()),
  );
  assert.match(await restore(t, BUCKET), /r42\.db: the download has 36 bytes, expected/);
  faults.push((response) => response.end('x'.repeat(36)));
  assert.equal(await restore(t, BUCKET), 'restored');
});

test('a restore decrypts with any key of the file, and waits without the right one', async (t) => {
  const { objects, faults } = await fakeBucket(t);
  const [key, other] = [await generateIdentity(), await generateIdentity()];
  const keyFile = await keyFileOf(t, key, other);
  await write(BUCKET, null, OLD);
  await write(BUCKET, keyFile, NEW);
  const encrypted = objects.get(`${NEW}.age`) as Buffer;
  assert.ok(BACKUP.includes('members') && !encrypted.includes('members'));

  assert.match(await restore(t, BUCKET), /r42\.db\.age is encrypted; give its key/);
  assert.match(await restore(t, BUCKET, await keyFileOf(t, other)), /has no key for .*r42/);
  assert.match(await restore(t, BUCKET, await keyFileOf(t, 'hidden')), /^(?!.*hidden).*age-keygen/);
  faults.push((response, content) =>
    response.write(content.subarray(0, 999), () => response.end()),
  );
  assert.equal(await restore(t, BUCKET, await keyFileOf(t, other, key)), 'restored');
  encrypted.writeUInt8(encrypted.readUInt8(9000) ^ 1, 9000);
  assert.equal(await restore(t, BUCKET, keyFile), BUCKET + OLD);
});

test('with a key, a restore takes a file without encryption only if it is named', async (t) => {
  const { objects } = await fakeBucket(t);
  const keyFile = await keyFileOf(t, await generateIdentity());
  await write(BUCKET, keyFile, OLD);
  objects.set(`${NEW}.age`, BACKUP);
  for (const location of [BUCKET, `${BUCKET}${NEW}.age`]) {
    assert.match(await restore(t, location, keyFile), /r42\.db\.age is not encrypted/);
    const status = await command(['snapshot', 'status', location, `--backup-key-file=${keyFile}`]);
    assert.match(status.stderr, /r42\.db\.age is not encrypted/);
  }
  objects.delete(`${NEW}.age`);
  objects.set(NEW, BACKUP);
  assert.match(await restore(t, BUCKET, keyFile), /r42\.db is not encrypted/);
  assert.equal(await restore(t, BUCKET + NEW, keyFile), 'restored');

  const saved = await command(['snapshot', 'save', `${BUCKET}plain.db.age`]);
  assert.match(saved.stderr, /would not be encrypted/);
});

test('an old backup under a name with a later revision counts as damaged', async (t) => {
  const { objects } = await fakeBucket(t);
  objects.set(OLD, BACKUP).set(NEW.replace('r42', 'r9000000'), BACKUP);
  assert.equal(await restore(t, BUCKET), BUCKET + OLD);
  const { stderr } = await command(['snapshot', 'status', BUCKET]);
  assert.match(stderr, /r9000000\.db does not match its content/);
});

test('a listed name never escapes the prefix or the temporary folder', async (t) => {
  const { objects, faults } = await fakeBucket(t);
  const victim = join(await temporaryDirectory(t), 'application.db');
  writeFileSync(victim, 'precious');
  objects.set(`p/../${relative(tmpdir(), victim)}`, BACKUP);
  faults.push((response) => response.end(BACKUP));
  const { stderr } = await command(['snapshot', 'status', `${BUCKET}p/`]);
  assert.ok(readFileSync(victim, 'utf8') === 'precious', 'the file was overwritten');
  assert.match(stderr, /has no backup/);
  objects.set('p/..\\on-windows.db', BACKUP);
  assert.equal((await command(['snapshot', 'list', `${BUCKET}p/`])).stdout, '');
  assert.match(await restore(t, `${BUCKET}other/`), /the listing ignores the prefix/);
});

test('a download that has arrived completely can be rejected without a crash', async (t) => {
  const { objects } = await fakeBucket(t);
  objects.set(`${NEW}.age`, Buffer.from('age-encryption.org/v1'));
  assert.match(await restore(t, BUCKET), /is encrypted; give its key/);
});

const withAge = { skip: spawnSync('age', ['--version']).status !== 0 && 'needs age' };

test('the program age makes the key, and reads and writes the same files', withAge, async (t) => {
  const folder = await temporaryDirectory(t);
  const key = join(folder, 'key');
  execFileSync('age-keygen', ['-o', key], { stdio: 'ignore' });
  await write(folder, key, OLD);
  assert.deepEqual(execFileSync('age', ['-d', '-i', key, join(folder, `${OLD}.age`)]), BACKUP);
  execFileSync('age', ['-e', '-i', key, '-o', join(folder, 'by-age')], { input: BACKUP });
  assert.equal(await restore(t, join(folder, 'by-age'), key), 'restored');
});

for (const kind of ['folder', 'bucket']) {
  test(`the snapshot commands take a ${kind}, and a key`, async (t) => {
    await fakeBucket(t);
    const [folder, dataDir] = [await temporaryDirectory(t), await temporaryDirectory(t)];
    const location = kind === 'folder' ? folder : BUCKET;
    const keyFile = await keyFileOf(t, await generateIdentity());
    const snapshot = async (...args: string[]): Promise<string> => {
      const key = args[0] === 'list' ? [] : [`--backup-key-file=${keyFile}`];
      const { stdout, stderr } = await command(['snapshot', ...args, ...key]);
      return stderr + stdout;
    };
    assert.match(await snapshot('status', location), /has no backup/);
    await write(location, keyFile, NEW);
    await write(location, null, OLD);
    assert.match(
      await snapshot('list', location),
      /^\S+r41\.db, 2026-01-02T12:00:00Z, 41, .*B, ab\n\S+r42\.db\.age, 2026-01-02T13:00:00Z, 42, /,
    );
    const [, newest = '', status] =
      /^verifying (\S+r42\.db\.age)\n(\w+, \d+, \d+), /.exec(await snapshot('status', location)) ??
      [];
    assert.ok(status);
    assert.match(
      await snapshot('restore', location, `--data-dir=${dataDir}`),
      /all members must restore the same file/,
    );
    assert.match(
      await snapshot('restore', newest, `--data-dir=${dataDir}`, '--bump-revision=0'),
      /^restored/,
    );

    const output = await snapshot('save', location, `--data-dir=${dataDir}`);
    const [, saved = ''] =
      /saved at (\S+[\\/]snapshot-\d{8}T\d{6}Z-c\S+-r\d+\.db\.age)\n/.exec(output) ?? [];
    assert.ok((await snapshot('status', saved)).includes(status.replace(/^\w+/, '')), output);
    assert.equal(readdirSync(folder).length, kind === 'folder' ? 3 : 0);
  });
}
