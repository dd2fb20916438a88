import assert from 'node:assert/strict';
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { after, test } from 'node:test';
import { gzipSync } from 'node:zlib';
import { gunzipSync } from 'node:zlib';
import { inspectBackup, restoreBackup } from '../../../src/backup/restore/manual.js';
import { RemoteClient } from '../../../src/client/remote-client.js';
import { startNode } from '../../../src/embed/embedded-node.js';
import { LeaseService } from '../../../src/rpc/generated/etcdserverpb.js';
import { SnapshotStreamError } from '../../../src/storage/errors.js';
import { freePort } from '../../system/cluster/ports.js';

/*
 * The file that `etcdctl snapshot save` of etcd 3.4.23 has written after these commands, with
 * --bcrypt-cost=4:
 *
 *   put a first; put b first; put gone first; del gone; put a second
 *   compact 5 --physical; put leased x --lease=...
 *   txn: put a third, del b
 *   put large, with 10,000 bytes; put many/10 to many/49, with 1,000 bytes each
 *   role grant-permission reader readwrite a b; user add "root:top secret"; user add alice:pässword
 *   user grant-role alice reader; user grant-role root root; auth enable
 */
const backup = gunzipSync(readFileSync(new URL('etcd-3.4-backup.db.gz', import.meta.url)));
const LEASE = 0x671fa291d73ef90cn;
const REVISION = 49;
const HASH_BYTES = 32;

const home = mkdtempSync(join(tmpdir(), 'raftkv-etcd-backup-'));
after(() => rmSync(home, { recursive: true, force: true }));

function fileWith(content: Buffer): string {
  const path = join(home, 'backup.db');
  writeFileSync(path, content);
  return path;
}

/** Restores the file and starts the member. */
async function restored(content: Buffer, skipHashCheck = false) {
  const dataDir = mkdtempSync(join(home, 'member-'));
  rmSync(dataDir, { recursive: true });
  const members = [{ name: 'alone', peerURLs: ['http://localhost:2380'] }];
  const restore = {
    backup: fileWith(content),
    dataDir,
    name: 'alone',
    members,
    clusterToken: 'new',
    skipHashCheck,
  };
  assert.equal(await restoreBackup(restore), REVISION);
  const url = `http://127.0.0.1:${await freePort()}`;
  const node = await startNode({
    name: 'alone',
    dataDir,
    server: { 'initial-cluster-token': 'new' },
    listenClientUrls: [url],
  });
  await node.ready();
  return node;
}

test('a member restored from a backup of etcd has its keys, history, leases, users and roles', async () => {
  await using node = await restored(backup);
  const client = node.client();
  const contentAt = async (revision: number) => {
    const { kvs } = await client.get('\0', { rangeEnd: '\0', revision });
    return kvs.map((kv) => [
      String(kv.key),
      String(kv.value),
      kv.createRevision,
      kv.modRevision,
      kv.version,
      kv.lease,
    ]);
  };
  await assert.rejects(contentAt(4), /required revision has been compacted/);
  assert.deepEqual(await contentAt(5), [
    ['a', 'first', 2, 2, 1, 0n],
    ['b', 'first', 3, 3, 1, 0n],
  ]);
  assert.deepEqual(await contentAt(7), [
    ['a', 'second', 2, 6, 2, 0n],
    ['b', 'first', 3, 3, 1, 0n],
    ['leased', 'x', 7, 7, 1, LEASE],
  ]);
  assert.deepEqual(await contentAt(8), [
    ['a', 'third', 2, 8, 3, 0n],
    ['leased', 'x', 7, 7, 1, LEASE],
  ]);
  const { kvs } = await client.get('l', { rangeEnd: '\0' });
  assert.deepEqual(
    kvs.map(({ key, value }) => `${String(key)} ${value.length}`),
    ['large 10000', 'leased 1', ...Array.from({ length: 40 }, (_, i) => `many/${i + 10} 1000`)],
  );
  const lease = await client.call(LeaseService.LeaseTimeToLive, { ID: LEASE, keys: true });
  assert.deepEqual([lease.grantedTTL, lease.keys.map(String)], [5000, ['leased']]);

  const clientOf = (username: string, password: string) =>
    new RemoteClient({ endpoints: node.clientUrls, auth: { username, password } });
  const alice = clientOf('alice', 'pässword');
  assert.equal((await alice.put('a', 'fourth')).header.revision, REVISION + 1);
  await assert.rejects(alice.get('leased'), /permission denied/);
  const wrong = clientOf('alice', 'password');
  await assert.rejects(wrong.get('a'), /authentication failed/);
  for (const userClient of [alice, wrong]) userClient.close();
});

test('a key stays without a lease if its lease does not exist', async () => {
  const changed = Buffer.from(backup);
  // Field 6 of mvccpb.KeyValue, with the lowest bits of the lease.
  const lease = Buffer.of(0x30, Number(LEASE & 0x7fn) | 0x80, Number((LEASE >> 7n) & 0x7fn) | 0x80);
  for (let at = changed.indexOf(lease); at >= 0; at = changed.indexOf(lease, at)) {
    changed[at + 1]! ^= 1;
  }
  await using node = await restored(changed, true);
  const { kvs } = await node.client().get('leased');
  assert.deepEqual([String(kvs[0]?.value), kvs[0]?.lease], ['x', 0n]);
  assert.deepEqual(
    (await node.client().call(LeaseService.LeaseTimeToLive, { ID: LEASE, keys: true })).keys,
    [],
  );
});

test('reports the revision, the number of keys and the hash of etcdutl snapshot status', async () => {
  assert.deepEqual(await inspectBackup(fileWith(backup)), {
    hash: 0x6757ab0a,
    revision: REVISION,
    totalKey: 43,
  });
});

test('accepts a copy of the database only without a check of its hash', async () => {
  const copy = fileWith(backup.subarray(0, -HASH_BYTES));
  await assert.rejects(
    inspectBackup(copy),
    /backup\.db: it has no SHA-256 at its end; add --skip-hash-check/,
  );
  assert.equal((await inspectBackup(copy, { skipHashCheck: true })).revision, REVISION);
});

test('rejects damaged and incomplete backups of etcd, and other files', async () => {
  const flipped = Buffer.from(backup);
  flipped[9_000]! ^= 1;
  await assert.rejects(
    inspectBackup(fileWith(flipped)),
    /its SHA-256 is wrong; take the backup again, or use another$/,
  );
  await assert.rejects(inspectBackup(fileWith(backup.subarray(0, -600))), SnapshotStreamError);
  await assert.rejects(
    inspectBackup(fileWith(backup.subarray(0, 16_384)), { skipHashCheck: true }),
    /the bbolt database is damaged: it ends at byte/,
  );
  const other = Buffer.from(backup.toString('latin1').replaceAll('key', 'kez'), 'latin1');
  await assert.rejects(
    inspectBackup(fileWith(other), { skipHashCheck: true }),
    /a bbolt database, but not an etcd backup/,
  );
  await assert.rejects(
    inspectBackup(fileWith(Buffer.alloc(1024 + HASH_BYTES, 'x'))),
    /this is not a backup/,
  );
  await assert.rejects(inspectBackup(fileWith(gzipSync(backup))), /unpack it with gunzip/);
});

test('every damaged byte is rejected or harmless, even without the hash', async () => {
  for (let at = 0; at < backup.length - HASH_BYTES; at += at % 4096 < 400 ? 7 : 211) {
    const damaged = Buffer.from(backup);
    damaged[at]! ^= 0xff;
    await inspectBackup(fileWith(damaged), { skipHashCheck: true }).catch((error: unknown) => {
      assert.ok(error instanceof SnapshotStreamError, `byte ${at}: ${String(error)}`);
    });
  }
});
