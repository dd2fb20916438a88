// Scheduled backups and --restore-from with MinIO, which checks each signature.
import assert from 'node:assert/strict';
import { type ChildProcess, spawn } from 'node:child_process';
import { randomBytes } from 'node:crypto';
import { once } from 'node:events';
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { after, before, test } from 'node:test';
import { createS3Client } from '../../src/backup/stores/s3-client.js';
import { Cluster, type MemberProcess, TEST_TIMEOUT_MS } from '../cluster/harness.js';
import { freePort } from '../cluster/ports.js';
import { loseVolume, type Replica, scenario, type Three } from '../cluster/replicas.js';
import {
  assertNotDeceived,
  keysOf,
  logged,
  put,
  RESTORED,
  untilBackedUp,
} from '../cluster/restore.js';
import { eventually } from './support.js';

const SECRET = randomBytes(20).toString('hex');
const MIB = 1024 * 1024;
const root = mkdtempSync(join(tmpdir(), 'raftkv-s3-'));
const address = `127.0.0.1:${await freePort()}`;
let server: ChildProcess;

// The members inherit them.
process.env['AWS_ENDPOINT_URL'] = `http://${address}`;
process.env['AWS_ACCESS_KEY_ID'] = 'raftkv';
process.env['AWS_SECRET_ACCESS_KEY'] = SECRET;
for (const name of ['AWS_ENDPOINT_URL_S3', 'AWS_SESSION_TOKEN']) delete process.env[name];
const s3 = createS3Client();
const Bucket = 'bucket';

async function startStore(secret = SECRET): Promise<void> {
  const own = { MINIO_ROOT_USER: 'raftkv', MINIO_ROOT_PASSWORD: secret, MINIO_UPDATE: 'off' };
  const env = { ...process.env, ...own, MINIO_BROWSER: 'off' };
  server = spawn('minio', ['server', root, `--address=${address}`], { stdio: 'ignore', env });
  await eventually(async () =>
    assert.ok((await fetch(`http://${address}/minio/health/cluster`)).ok),
  );
}

async function stopStore(): Promise<void> {
  server.kill('SIGKILL');
  await once(server, 'exit');
}

before(async () => {
  await startStore();
  // Such a bucket rejects an upload without a checksum.
  await s3.createBucket({ Bucket, ObjectLockEnabledForBucket: true });
  const Rule = { DefaultRetention: { Mode: 'GOVERNANCE', Days: 1 } } as const;
  await s3.putObjectLockConfiguration({
    Bucket,
    ObjectLockConfiguration: { ObjectLockEnabled: 'Enabled', Rule },
  });
});

after(async () => {
  await stopStore();
  rmSync(root, { recursive: true });
});

function flagsOf(prefix: string): string[] {
  const url = `s3://bucket/${prefix}/`;
  const schedule = ['--backup-interval=3s', '--backup-retention=3'];
  return [`--backup-dir=${url}`, ...schedule];
}

/** The size of each backup, by its key. */
async function backupsIn(prefix: string): Promise<Map<string, number>> {
  const { Contents = [] } = await s3.listObjectsV2({ Bucket, Prefix: `${prefix}/` });
  return new Map(Contents.map(({ Key = '', Size = 0 }) => [Key, Size]));
}

function untilWaitsFor(replica: Replica, reason: RegExp): Promise<void> {
  return replica.until(`waits with ${reason}`, async () =>
    reason.test((await replica.probe('/readyz')).text),
  );
}

const PREFIX = 'my cluster/a+b';

scenario(
  'a cluster returns from S3 after it has lost all disks',
  flagsOf(PREFIX),
  async (replicas) => {
    const all = (await replicas.add(3)) as Three;
    const [first] = all;
    // Enough for an upload in several parts.
    const keys = Array.from({ length: 20 }, (_, place) => `key ${10 + place}`);
    let revision = 0n;
    for (const key of keys) revision = await put(first, key, 'v'.repeat(MIB));
    await untilBackedUp(all, revision);
    await first.until('prunes', () => logged(all, 'removed old backups').length > 0);

    // Another member goes on when the one that writes the backups is gone.
    const writer = all.find((one) => logged([one], 'removed old backups').length > 0) as Replica;
    const others = all.filter((one) => one !== writer) as [Replica, Replica];
    await loseVolume(writer);
    await untilBackedUp(others, await eventually(() => put(others[0], 'last')));
    await stopStore();
    const seen = await put(others[0], 'lost');
    await Promise.all(others.map(loseVolume));
    await startStore();
    const earlier = await backupsIn(PREFIX);
    assert.ok([...earlier.values()].some((size) => size > 20 * MIB));
    await stopStore();

    // Neither a store that is down nor one that refuses the keys counts as empty.
    for (const replica of all) replicas.start(replica);
    await untilWaitsFor(first, /ECONNREFUSED/);
    await startStore('another secret');
    await untilWaitsFor(first, /403 SignatureDoesNotMatch/);
    await stopStore();
    await startStore();

    await Promise.all(all.map((replica) => replica.ready()));
    for (const replica of all) assert.deepEqual(await keysOf(replica), [...keys, 'last']);
    await assertNotDeceived(first, seen);
    assert.equal(logged(all, RESTORED).length, 1);
    const prunings = logged(all, 'removed old backups').length;
    await first.until('prunes', () => logged(all, 'removed old backups').length > prunings);
    const later = await backupsIn(PREFIX);
    for (const key of earlier.keys()) assert.ok(later.has(key), key);
    assert.ok(!replicas.log.includes(SECRET));
  },
);

test('a fixed cluster returns twice, and skips damage', { timeout: TEST_TIMEOUT_MS }, async (t) => {
  const cluster = await Cluster.prepare({ program: 'raftkv', members: 3 });
  t.after(() => cluster.destroy());
  const { members } = cluster;
  const [first] = members as [MemberProcess];
  const start = (flags: readonly string[]) => {
    for (const member of members) member.start(flags);
    return cluster.ready();
  };
  const destroyDisks = async () => {
    await Promise.all(members.map((member) => member.kill()));
    for (const { dataDir } of members) rmSync(dataDir, { recursive: true });
  };
  await start([...flagsOf('fixed'), '--backup-retention=0']);
  await untilBackedUp(members, await put(first, 'saved'));
  let seen = await put(first, 'damaged');
  await untilBackedUp(members, seen);
  await destroyDisks();
  for (const Key of (await backupsIn('fixed')).keys()) {
    if (Key.endsWith(`-r${seen}.db`)) await s3.putObject({ Bucket, Key, Body: randomBytes(9999) });
  }

  // The same backup both times, and no revision repeats.
  for (let round = 0; round < 2; round++) {
    await start(['--restore-from=s3://bucket/fixed/']);
    for (const member of members) assert.deepEqual(await keysOf(member), ['saved']);
    await assertNotDeceived(first, seen);
    seen = await put(first, 'lost');
    await destroyDisks();
  }
  assert.equal(logged(members, RESTORED).length, 2);
  assert.ok(logged(members, 'skipping a damaged backup').length > 0);
});
