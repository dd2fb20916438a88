// Whatever a file contains: either the restore says why it rejects it and leaves nothing, or the
// member starts and serves. `BACKUP_SEEDS=2000` tries more random changes.
import assert from 'node:assert/strict';
import { once } from 'node:events';
import { mkdtempSync, readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { after, before, test } from 'node:test';
import { gunzipSync } from 'node:zlib';
import { BboltFile } from '../../../src/backup/format/bbolt.js';
import { bboltChunks } from '../../../src/backup/format/bbolt-writer.js';
import { revisionKey } from '../../../src/backup/format/changes.js';
import { withHash } from '../../../src/backup/format/hash.js';
import { inspectBackup, restoreBackup } from '../../../src/backup/restore/manual.js';
import type { ClusterClient } from '../../../src/client/cluster-client.js';
import { startNode } from '../../../src/embed/embedded-node.js';
import { decodeKeyValue, type StoredKeyValue } from '../../../src/kv/wire/key-value.js';
import { silentLogger } from '../../../src/lib/logger.js';
import {
  AuthService,
  KVService,
  LeaseService,
  MaintenanceService,
} from '../../../src/rpc/generated/etcdserverpb.js';
import { KeyValue } from '../../../src/rpc/generated/mvccpb.js';
import { BackupLease } from '../../../src/rpc/generated/raftkv.store.js';
import { NewerFormatError, SnapshotStreamError } from '../../../src/storage/errors.js';
import { TestRandom } from '../../support/random.js';

const SEEDS = Number(process.env['BACKUP_SEEDS'] ?? 16);
const PAGE_BYTES = 4096;
const BUCKETS = ['key', 'lease', 'meta', 'auth', 'authUsers', 'authRoles'] as const;
type Buckets = Record<(typeof BUCKETS)[number], [key: Buffer, value: Buffer][]>;

const home = mkdtempSync(join(tmpdir(), 'raftkv-crafted-'));
const file = join(home, 'backup.db');
const dataDir = join(home, 'above', 'member');
after(() => rmSync(home, { recursive: true, force: true }));

/** Compacted, with users. etcd-backup.slow.test.ts describes it. */
const ofEtcd = gunzipSync(readFileSync(new URL('etcd-3.4-backup.db.gz', import.meta.url)));
/** Never compacted. Revisions 2 to 5 are puts, 6 deletes three keys, 7 and 8 are puts. */
let ofRaftkv: Buffer;

const start = () =>
  startNode({
    name: 'alone',
    dataDir,
    server: { 'initial-cluster-token': 'new', 'unsafe-no-fsync': true },
    logger: silentLogger,
  });

async function backupOf(client: ClusterClient): Promise<Buffer> {
  const blobs: Buffer[] = [];
  await client.receive(
    MaintenanceService.Snapshot,
    {},
    ({ blob }) => void blobs.push(Buffer.from(blob)),
  );
  return Buffer.concat(blobs);
}

before(async () => {
  const node = await start();
  await node.ready();
  const client = node.client();
  await client.leaseGrant(3600, 7n);
  for (const key of ['a', 'b', 'c', 'a']) await client.put(key, 'value', { lease: 7n });
  await client.del('a', { rangeEnd: 'z' });
  for (const key of ['b', 'd']) await client.put(key, 'again', { lease: 7n });
  ofRaftkv = await backupOf(client);
  await node.close();
  rmSync(join(home, 'above'), { recursive: true });
});

/** A backup with a correct SHA-256, whose records `change` has changed. */
async function withRecords(backup: Buffer, change: (buckets: Buckets) => unknown): Promise<Buffer> {
  writeFileSync(file, backup);
  const source = new BboltFile(file);
  const buckets = Object.fromEntries(
    BUCKETS.map((name) => [name, [...source.pages(name)].flat()]),
  ) as Buckets;
  source.close();
  change(buckets);
  const written = BUCKETS.map((name) => {
    const pairs = buckets[name].sort(([a], [b]) => Buffer.compare(a, b));
    const maxBytes = Buffer.concat(pairs.flat()).length;
    return [name, { maxPairs: pairs.length, maxBytes, maxKeyBytes: 100, pages: [pairs] }] as const;
  });
  const chunks: Buffer[] = [];
  for await (const chunk of withHash(bboltChunks(Object.fromEntries(written)))) chunks.push(chunk);
  return Buffer.concat(chunks);
}

function changeKeyValue(pair: [Buffer, Buffer], changes: Partial<StoredKeyValue>): void {
  const kv = { ...decodeKeyValue(pair[1]), ...changes };
  pair[1] = KeyValue.encode({ ...kv, key: Buffer.from(kv.key, 'latin1') });
}

/** Reads and changes all that the member has. Its next backup must be accepted. */
async function use(client: ClusterClient): Promise<void> {
  const ALL = { rangeEnd: '\0' };
  const { compactRevision } = await client.call(MaintenanceService.HashKV, {});
  const { kvs, count, header } = await client.get('\0', ALL);
  assert.equal(kvs.length, count);
  const oldest = Math.max(1, compactRevision);
  await client.get('\0', { ...ALL, revision: oldest });
  for (const { key } of kvs.slice(0, 5)) await client.put(key, 'changed', { prevKv: true });
  const last = (await client.put('last', '')).header.revision;
  assert.equal(last, header.revision + Math.min(5, count) + 1);
  for await (const { events } of client.watch('\0', {
    ...ALL,
    startRevision: oldest,
    prevKv: true,
  })) {
    if (events.at(-1)?.kv?.modRevision === last) break;
  }
  writeFileSync(file, await backupOf(client));
  assert.equal((await inspectBackup(file)).revision, last);
  for (const { ID } of (await client.call(LeaseService.LeaseLeases, {})).leases) {
    await client.call(LeaseService.LeaseTimeToLive, { ID, keys: true });
  }
  for (const name of (await client.call(AuthService.UserList, {})).users) {
    await client.call(AuthService.UserGet, { name });
  }
  for (const role of (await client.call(AuthService.RoleList, {})).roles) {
    await client.call(AuthService.RoleGet, { role });
  }
  await client.call(AuthService.RoleAdd, { name: 'new' });
  const { revision } = (await client.del('\0', { ...ALL, prevKv: true })).header;
  await client.call(KVService.Compact, { revision, physical: true });
  assert.equal((await client.get('\0', ALL)).count, 0);
}

/** Why the file is rejected, or `served`. */
async function outcome(content: Buffer, bumpRevision = 0): Promise<string> {
  writeFileSync(file, content);
  const reasonOf = (error: unknown): string => {
    if (error instanceof SnapshotStreamError || error instanceof NewerFormatError) {
      return error.message;
    }
    throw error;
  };
  const members = [{ name: 'alone', peerURLs: ['http://localhost:2380'] }];
  const restore = {
    backup: file,
    dataDir,
    name: 'alone',
    members,
    clusterToken: 'new',
    bumpRevision,
  };
  const status = await inspectBackup(file, { skipHashCheck: true }).then(() => null, reasonOf);
  const rejection = await restoreBackup({ ...restore, skipHashCheck: true }).then(
    () => null,
    reasonOf,
  );
  if (rejection !== null) {
    assert.notEqual(status, null, `snapshot status accepts what the restore rejects: ${rejection}`);
    assert.deepEqual(readdirSync(home), ['backup.db']);
    return rejection;
  }
  try {
    await using node = await start();
    await node.ready();
    const failed = once(node, 'failed').then(([error]) => Promise.reject(error as Error));
    await Promise.race([use(node.client()), failed]);
  } finally {
    rmSync(join(home, 'above'), { recursive: true });
  }
  return 'served';
}

const number64 = (value: bigint) => Buffer.from(value.toString(16).padStart(16, '0'), 'hex');
const lease = (id: bigint, ttlSeconds: number): Buckets['lease'] => [
  [number64(id), BackupLease.encode({ id, ttlSeconds })],
];

const CASES: Record<string, readonly [RegExp, (buckets: Buckets) => unknown]> = {
  'no change': [/^served$/, () => undefined],
  'a missing first revision': [/revision 2 .*missing/, ({ key }) => key.splice(0, 1)],
  'a missing revision': [/revision 4 .*missing/, ({ key }) => key.splice(2, 1)],
  'a missing change of a revision': [/revision 6 .*missing/, ({ key }) => key.splice(5, 1)],
  'a last revision without changes': [
    /revision 9 .*missing/,
    ({ key }) => key.push([revisionKey(9), Buffer.of()]),
  ],
  'the same revision twice': [
    /not in order/,
    ({ key }) => key.push([revisionKey(2, 0, true), key[0]![1]]),
  ],
  'a revision near 2^53': [
    /is above/,
    ({ meta }) => meta.push([Buffer.from('scheduledCompactRev'), revisionKey(2 ** 53 - 1)]),
  ],
  'a negative create revision': [
    /inconsistent/,
    ({ key }) => changeKeyValue(key[0]!, { createRevision: -1 }),
  ],
  'an empty key': [/inconsistent/, ({ key }) => changeKeyValue(key.at(-1)!, { key: '' })],
  'a record whose fields are in an unusual order': [
    /^served$/,
    ({ key }) => (key[0]![1] = Buffer.concat([key[0]![1].subarray(3), key[0]![1].subarray(0, 3)])),
  ],
  'two records under the same key': [/keys are not in order/, ({ key }) => key.push(key[0]!)],
  'a negative time to live': [
    /lease 0+7 is inconsistent/,
    (buckets) => (buckets.lease = lease(7n, -1)),
  ],
  'names that are not UTF-8': [
    /not UTF-8/,
    ({ authRoles }) =>
      authRoles.push([Buffer.of(0xfe), Buffer.of()], [Buffer.of(0xff), Buffer.of()]),
  ],
  'authentication without root': [
    /no user root/,
    (buckets) => (buckets.auth = [[Buffer.from('authEnabled'), Buffer.of(1)]]),
  ],
};

for (const [name, [expected, change]] of Object.entries(CASES)) {
  test(`a backup with ${name}`, async () => {
    assert.match(await outcome(await withRecords(ofRaftkv, change)), expected);
  });
}

test('a backup with missing revisions is restored without its history, as the error says', async () => {
  const content = await withRecords(ofRaftkv, ({ key }) => key.splice(2, 1));
  assert.match(await outcome(content), /--bump-revision 1 --mark-compacted/);
  assert.equal(await outcome(content, 1), 'served');
});

test('a backup whose branches name the same child', async () => {
  // A large value takes the pages from 2 on. They become 40 branches, and an empty leaf below them.
  const content = await withRecords(
    ofRaftkv,
    (buckets) => (buckets.auth = [[Buffer.of(1), Buffer.alloc(41 * PAGE_BYTES)]]),
  );
  for (let id = 2; id <= 42; id++) {
    const page = content.subarray(id * PAGE_BYTES, (id + 1) * PAGE_BYTES).fill(0);
    page.writeUInt32LE(id, 0);
    page.writeUInt16LE(id < 42 ? 1 : 2, 8);
    page.writeUInt16LE(id < 42 ? 2 : 0, 10);
    for (const at of [24, 40]) page.writeUInt32LE(id + 1, at);
  }
  assert.match(await outcome(content), /page 42 is used twice/);
});

const NUMBERS = [-(2 ** 53) + 1, -1, 0, 1, 2, 5, 6, 8, 9, 50, 2 ** 32, 2 ** 52 - 1, 2 ** 53 - 1];

function changeRecords(buckets: Buckets, random: TestRandom): void {
  const number = () => random.pick(NUMBERS);
  const revision = () => revisionKey(Math.abs(number()), random.below(3), random.chance(0.3));
  const pairs = random.pick(
    [buckets.key, ...Object.values(buckets)].filter(({ length }) => length > 0),
  );
  const change = buckets.key[random.below(Math.min(9, buckets.key.length))]!;
  const field = random.pick(['createRevision', 'modRevision', 'version']);
  const flip = (bytes: Buffer) => {
    if (bytes.length > 0) bytes[random.below(Math.min(80, bytes.length))]! ^= 1 << random.below(8);
  };
  random.pick<() => unknown>([
    () => pairs.splice(random.below(pairs.length), 1),
    () => flip(random.pick(pairs)[0]),
    () => flip(random.pick(pairs)[1]),
    () =>
      (random.pick(pairs)[1] = random.pick([
        Buffer.of(),
        random.pick(pairs)[1],
        number64(2n ** 64n - 1n),
      ])),
    () => (change[0] = revision()),
    () => (change[0] = Buffer.concat([change[0].subarray(0, 17), Buffer.from('t')])),
    () => changeKeyValue(change, { [field]: number() }),
    () =>
      changeKeyValue(change, { key: random.pick(['', 'a', 'b', '\xff']), lease: BigInt(number()) }),
    () => (buckets.lease = lease(random.pick([0n, 7n, 8n]), number())),
    () =>
      (buckets.meta = [
        [Buffer.from(random.pick(['scheduledCompactRev', 'finishedCompactRev'])), revision()],
      ]),
  ])();
}

/** Changes a number in the head or in the first elements of a page that is in use. */
function changePage(backup: Buffer, random: TestRandom): Buffer {
  const content = Buffer.from(backup);
  const ids = Array.from({ length: Math.floor(content.length / PAGE_BYTES) }, (_, id) => id);
  const id = random.pick(
    ids.filter((pageId) => pageId > 1 && content.readUInt32LE(pageId * PAGE_BYTES) === pageId),
  );
  const value = random.pick([0, 1, 2, id, random.pick(ids), random.below(2 ** 16)]);
  content.writeUInt16LE(value, id * PAGE_BYTES + 8 + 2 * random.below(28));
  return content;
}

test('backups of raftkv and etcd with random changes', async () => {
  let served = 0;
  for (let seed = 0; seed < SEEDS; seed++) {
    const random = new TestRandom(BigInt(seed));
    const backup = random.pick([ofRaftkv, ofEtcd]);
    const content = random.chance(0.3)
      ? changePage(backup, random)
      : await withRecords(backup, (buckets) => changeRecords(buckets, random));
    const result = await outcome(content, random.chance(0.2) ? 1 : 0).catch((cause: unknown) => {
      throw new Error(`seed ${seed}: ${String(cause)}`, { cause });
    });
    if (result === 'served') served++;
  }
  assert.ok(served > 0 && served < SEEDS, `${served} of ${SEEDS} were accepted`);
});

test('a backup of a later format is refused, and nothing is written', async () => {
  const withFormat = (version: string) =>
    withRecords(ofRaftkv, ({ meta }) =>
      meta.push([Buffer.from('storageVersion'), Buffer.from(version)]),
    );
  assert.equal(await outcome(await withFormat('3.7.0')), 'served');
  assert.match(
    await outcome(await withFormat('3.10.0')),
    /storage version 3\.10\.0, but raftkv \S+ reads versions up to 3\.7\.0; use a later version/,
  );
});
