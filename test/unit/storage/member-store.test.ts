import assert from 'node:assert/strict';
import { readdirSync } from 'node:fs';
import { test, type TestContext } from 'node:test';
import { openMemberDisk } from '../../../src/member/member-disk.js';
import { writeJsonFile } from '../../../src/storage/checksums.js';
import type { Disk } from '../../../src/storage/disk.js';
import { DamageError, UnreadableError } from '../../../src/storage/errors.js';
import { LevelDisk } from '../../../src/storage/leveldb/level-disk.js';
import { readMemberMarker, writeMemberMarker } from '../../../src/storage/member-store.js';
import { flipped, log, MARKER_0, rewrite, temporaryDirectory, temporaryDisk } from './fixtures.js';

const { configuration } = MARKER_0;
const IDS = { memberId: 1n, clusterId: 0xffff_ffff_ffff_fffen };
const initialMembers = configuration.voters.map((id) => ({
  id,
  name: '',
  peerURLs: [],
  clientURLs: [],
  isLearner: false,
}));
const open = (disk: Disk) => openMemberDisk({ ...IDS, initialMembers }, disk);

/** A running member that has saved the entries 1 to 10. */
async function memberWith(t: TestContext, applied: number) {
  const disk = await temporaryDisk(t);
  const member = await open(disk);
  await member.raftStore.save({
    hardState: { currentTerm: 3, votedFor: null },
    entries: log(1, 2, 10),
  });
  for (let index = 1; index <= applied; index++) member.keySpace.kv.applyNoop(index, 2);
  await member.keySpace.kv.flush();
  return { disk, ...member };
}

const refusals: readonly (readonly [string, (disk: Disk) => Promise<void>, RegExp])[] = [
  ['without its log', (disk) => disk.remove('raft'), /raft does not exist; check --wal-dir/],
  ['with an empty log', (disk) => rewrite(disk, 'raft', []), /term and vote is missing/],
  ['without log.meta', (disk) => disk.remove('log.meta'), /log.meta: the file is missing/],
  ['without member.meta', (disk) => disk.remove('member.meta'), /member.meta: the file is missing/],
  [
    'of another format',
    (disk) => writeJsonFile(disk, 'member.meta', { format: 17 }),
    /has format 17/,
  ],
  [
    'of an earlier format',
    (disk) => writeJsonFile(disk, 'member.meta', { format: 3 }),
    /has format 3/,
  ],
  [
    'whose log.meta names no database',
    (disk) => writeJsonFile(disk, 'log.meta', { serial: 1, writes: 0 }),
    /log.meta: the file is missing or incomplete/,
  ],
  [
    'of another member',
    (disk) => writeMemberMarker(disk, { ...IDS, memberId: 2n, created: true }),
    /to member 0+2 /,
  ],
  [
    'of another cluster',
    (disk) => writeMemberMarker(disk, { ...IDS, clusterId: 2n, created: true }),
    /cluster 0+2,/,
  ],
];

for (const [what, change, message] of refusals) {
  test(`refuses a data directory ${what}, and neither creates nor removes a database`, async (t) => {
    const member = await memberWith(t, 6);
    await member.close();
    await change(member.disk);
    const names = readdirSync(member.disk.path);
    await assert.rejects(open(member.disk), message);
    assert.deepEqual(readdirSync(member.disk.path), names);
  });
}

test('never uses or removes the log of another data directory', async (t) => {
  const [one, other] = [await memberWith(t, 6), await memberWith(t, 6)];
  await Promise.all([one.close(), other.close()]);
  await assert.rejects(open(new LevelDisk(one.disk.path, other.disk.path)), {
    code: 'STORAGE_LOG_ELSEWHERE',
  });
  const fresh = new LevelDisk(await temporaryDirectory(t), other.disk.path);
  await assert.rejects(open(fresh), /raft contains data/);
  await writeMemberMarker(fresh, { ...IDS, created: false });
  await assert.rejects(open(fresh), /raft contains data/);
});

/** Lets the call of `disk.open` with this index fail with an I/O error. */
function failOpen(t: TestContext, disk: Disk, index: number): void {
  const fail = (name: string) => Promise.reject(new UnreadableError(name, new Error('EIO')));
  t.mock.method(disk, 'open').mock.mockImplementationOnce(fail, index);
}

test('does not take a log that it fails to open for an unused one', async (t) => {
  const { disk, ...running } = await memberWith(t, 6);
  await running.close();
  await writeMemberMarker(disk, { ...IDS, created: false });
  const failing = t.mock.method(disk, 'open', (name: string) =>
    Promise.reject(new UnreadableError(name, new Error('EIO'))),
  );
  await assert.rejects(open(disk), /EIO/);
  failing.mock.restore();
  await assert.rejects(open(disk), /contains data/);
});

test('does not take a log that seems damaged once for an unused one', async (t) => {
  const { disk, ...running } = await memberWith(t, 6);
  await running.close();
  await writeMemberMarker(disk, { ...IDS, created: false });
  const fail = (name: string) => Promise.reject(new DamageError(name, '1 missing files'));
  t.mock.method(disk, 'open').mock.mockImplementationOnce(fail);
  await assert.rejects(open(disk), /contains data/);
});

test('a member with peers keeps its key space after one I/O error', async (t) => {
  const { disk, ...running } = await memberWith(t, 6);
  await running.close();
  failOpen(t, disk, 1);
  const member = await open(disk);
  const { damage, kv } = member.keySpace;
  await member.close();
  assert.deepEqual([damage, kv.appliedIndex], [null, 6]);
});

test('begins again after an interrupted creation', async (t) => {
  const disk = await temporaryDisk(t);
  for (disk.refuseAfter of [0, 1]) await assert.rejects(open(disk), /EIO/);
  disk.refuseAfter = Infinity;
  const member = await open(disk);
  assert.deepEqual([member.loaded.snapshot, member.keySpace.kv.members().length], [MARKER_0, 3]);
  await member.close();
});

test('detects any changed byte of member.meta', async (t) => {
  const disk = await temporaryDisk(t);
  const marker = {
    ...IDS,
    created: true,
    forced: { formerClusterId: 5n, stage: 'begun' },
  } as const;
  await writeMemberMarker(disk, marker);
  assert.deepEqual(await readMemberMarker(disk), marker);
  const bytes = (await disk.readFile('member.meta'))!;
  for (const position of bytes.keys()) {
    await assert.rejects(
      readMemberMarker({ path: '', readFile: async () => flipped(bytes, position) }),
      DamageError,
    );
  }
});

test('refuses a log that ends before the last applied entry', async (t) => {
  const member = await memberWith(t, 11);
  await member.close();
  await assert.rejects(
    open(member.disk),
    /through 11, but the log ends with entry 10: the log has lost saved entries/,
  );
});

for (const how of ['missing', 'empty', 'older than the log']) {
  test(`a member whose key space is ${how} serves no reads, and knows its peers`, async (t) => {
    const member = await memberWith(t, 3);
    if (how === 'older than the log') {
      await member.raftStore.compact({ index: 4, term: 2, configuration });
    }
    await member.close();
    if (how === 'missing') await member.disk.remove('kv-0');
    if (how === 'empty') await rewrite(member.disk, 'kv-0', []);
    const again = await open(member.disk);
    assert.throws(() => again.keySpace.kv.changes, { code: 'MEMBER_DATA_UNAVAILABLE' });
    assert.equal(again.raftStore.knownMembers.length, 3);
    await again.close();
  });
}

test('a backup ends as unavailable when its database is closed, as for the installation of a snapshot', async (t) => {
  const member = await memberWith(t, 3);
  const backup = member.keySpace.openBackup(0, 1n);
  await member.close();
  await assert.rejects(backup.nextChunk(), { code: 'MEMBER_DATA_UNAVAILABLE' });
  await backup.close();
});

for (const [step, applied, database] of [
  ['received', 6, 'kv-0'],
  ['switched to', 20, 'kv-1'],
  ['loaded', 20, 'kv-1'],
] as const) {
  test(`a member that stops when it has ${step} a snapshot starts with one key space`, async (t) => {
    const [leader, member] = [await memberWith(t, 20), await memberWith(t, 6)];
    const snapshot = await leader.keySpace.openSnapshot(() => configuration);
    const incoming = await member.keySpace.receiveSnapshot(snapshot.marker);
    for (let chunk = await snapshot.nextChunk(); chunk; chunk = await snapshot.nextChunk()) {
      await incoming.write(chunk);
    }
    await incoming.finish();
    if (step !== 'received') await member.raftStore.install(snapshot.marker, false);
    // A defragmentation of the old database ends without an error.
    const compact = () => member.keySpace.withStore((store) => store.compactOtherTables());
    if (step === 'loaded') await Promise.all([compact(), member.keySpace.loadSnapshot()]);
    await Promise.all([leader.close(), member.close()]);
    const again = await open(member.disk);
    assert.equal(again.keySpace.kv.appliedIndex, applied);
    assert.deepEqual(readdirSync(member.disk.path), [database, 'log.meta', 'member.meta', 'raft']);
    await again.close();
  });
}
