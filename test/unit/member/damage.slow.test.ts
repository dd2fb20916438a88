import assert from 'node:assert/strict';
import { existsSync } from 'node:fs';
import { join } from 'node:path';
import { test, type TestContext } from 'node:test';
import { CommandKind } from '../../../src/kv/commands.js';
import { joined } from '../../../src/lib/parts.js';
import { type KvResult, promised } from '../../../src/member/api.js';
import { Member } from '../../../src/member/member.js';
import {
  CompactionRequest,
  PutRequest,
  RangeRequest,
} from '../../../src/rpc/generated/etcdserverpb.js';
import { LevelDisk } from '../../../src/storage/leveldb/level-disk.js';
import { until } from '../../support/until.js';
import { changeInTable, zeroFirstFilter } from '../storage/fixtures.js';
import { agreeingPeers, FaultyDisk, peers, put, startLeader, write } from './support.js';

const FIRST_VALUE = Buffer.from('the first value');

/** A member whose revisions are in a table of LevelDB, and in no cache. */
async function restarted(t: TestContext, ids: bigint[]) {
  const { member: first, home } = await startLeader(t, {}, {}, ids);
  await put(first, 'key', FIRST_VALUE);
  await put(first, 'overwritten');
  await put(first, 'overwritten');
  await Promise.all(
    Array.from({ length: 50 }, (_, at) => put(first, `other${at}`, Buffer.alloc(200))),
  );
  await first.stop();
  const database = join(home.path, 'kv-0');
  /** Whether the damage was already recorded when the failure was reported. A daemon exits then. */
  const failures: { readonly code: unknown; readonly isRecorded: boolean }[] = [];
  const onFailure = (error: Error) =>
    failures.push({
      code: Reflect.get(error, 'code'),
      isRecorded: existsSync(join(database, 'DAMAGED')),
    });
  const member = (await home.start(agreeingPeers, {}, { onFailure })).member;
  await until('the incarnation is published', () => member.isPublished);
  const stopsAtDamage = async () => {
    await until('the member has stopped', () => failures.length > 0);
    await member.stop();
    assert.deepEqual(failures, [{ code: 'MEMBER_DATA_DAMAGED', isRecorded: true }]);
  };
  return { member, home, database, stopsAtDamage };
}

const get = (member: Member) =>
  promised<KvResult>((done) =>
    member.range(
      RangeRequest.decode(RangeRequest.encode({ key: 'key', serializable: true })),
      {},
      done,
    ),
  );

function watchHistory(member: Member): Promise<void> {
  const request = {
    key: 'key',
    rangeEnd: '',
    startRevision: 2,
    prevKv: false,
    noPut: false,
    noDelete: false,
  };
  return new Promise((resolve, onFailed) => {
    member.watch(request, {
      onEvents: () => (resolve(), true),
      onCompacted: () => resolve(),
      onFailed,
    });
  });
}

async function readBackup(member: Member): Promise<void> {
  const backup = await member.openBackup();
  try {
    while ((await backup.nextChunk()) !== null);
  } finally {
    await backup.close();
  }
}

const readers: Record<string, (member: Member) => Promise<unknown>> = {
  'a read': get,
  'a put with prev_kv': (member) =>
    write(member, CommandKind.put, PutRequest.encode({ key: 'key', prevKv: true })),
  'a watch': watchHistory,
  'a hash': (member) => member.maintenance.hashKV(0),
  'a compaction': (member) =>
    member.maintenance.compact(CompactionRequest.encode({ revision: 10, physical: true })),
  'a backup': readBackup,
};

for (const [name, read] of Object.entries(readers)) {
  test(`after ${name} has found damage, the next start repairs it`, async (t) => {
    const { member, home, database, stopsAtDamage } = await restarted(t, [1n, 2n, 3n]);
    // A backup uses no filters.
    if (read === readBackup) changeInTable(database, FIRST_VALUE);
    else zeroFirstFilter(database);
    await assert.rejects(read(member));
    await stopsAtDamage();
    // Only a damaged record needs a snapshot.
    const again = (await home.start()).member;
    assert.equal(Member.inspect(again).applier.isDamaged, read === readBackup);
    if (read !== readBackup) assert.ok(joined((await get(again)).body).includes(FIRST_VALUE));
  });
}

test('a member without space for a copy of its key space waits for a snapshot', async (t) => {
  const { member, home, database, stopsAtDamage } = await restarted(t, [1n, 2n, 3n]);
  zeroFirstFilter(database);
  await assert.rejects(get(member));
  await stopsAtDamage();
  const full = new FaultyDisk();
  full.freeBytes = 1000;
  const disk = full.wrap(new LevelDisk(home.path));
  const again = (await home.start(peers(), {}, { disk })).member;
  assert.equal(again.isDamaged, true);
  assert.ok(again.reporter.describe().findings.some(({ code }) => code === 'WAITING'));
  assert.deepEqual([existsSync(database), existsSync(join(home.path, 'kv-1'))], [true, false]);
});

test('a single member rewrites a key space whose records are intact', async (t) => {
  const { member, home, database, stopsAtDamage } = await restarted(t, [1n]);
  zeroFirstFilter(database);
  await assert.rejects(get(member));
  await stopsAtDamage();
  for (let start = 0; start < 2; start++) {
    const again = (await home.start()).member;
    assert.ok(joined((await get(again)).body).includes(FIRST_VALUE));
    await again.stop();
    assert.deepEqual([existsSync(database), existsSync(join(home.path, 'kv-1'))], [false, true]);
  }
});

test('a single member keeps a key space with a damaged record, and does not start', async (t) => {
  const { member, home, database, stopsAtDamage } = await restarted(t, [1n]);
  changeInTable(database, FIRST_VALUE);
  await assert.rejects(get(member));
  await stopsAtDamage();
  await assert.rejects(home.start(), { code: 'STORAGE_DAMAGE' });
  assert.deepEqual([existsSync(database), existsSync(join(home.path, 'kv-1'))], [true, false]);
});
