import assert from 'node:assert/strict';
import { test, type TestContext } from 'node:test';
import { AlarmAction, AlarmType } from '../../../src/kv/alarms.js';
import { promised } from '../../../src/member/api.js';
import { MAINTENANCE_POLL_MS } from '../../../src/member/maintenance/periodic.js';
import { Member } from '../../../src/member/member.js';
import { requestTimeoutMs } from '../../../src/member/options.js';
import { CompactionRequest } from '../../../src/rpc/generated/etcdserverpb.js';
import { until } from '../../support/until.js';
import { rangeOf } from '../kv/support.js';
import { LONG_MS, memberHome, peers, put, startLeader } from './support.js';

const retentionMs = 3_600_000;
const VALUE = Buffer.alloc(64 * 1024, 'v');

const isAlarmed = (member: Member) => member.maintenance.alarms(AlarmType.noSpace).length > 0;

const limits = [
  { of: 'the quota', options: { quotaBytes: 4 * 1024 * 1024 } },
  { of: 'memory', options: { maxMemoryBytes: 10_000 } },
];

for (const { of, options } of limits) {
  test(`rejects puts at the limit of ${of}, and accepts them again after a compaction`, async (t) => {
    const { member, failures } = await startLeader(t, options);
    const fill = async () => {
      for (let count = 0; count < 300; count++) await put(member, 'key', VALUE);
    };
    await assert.rejects(fill, { code: 'KV_NO_SPACE' });
    assert.ok(isAlarmed(member), 'the alarm is raised before the write fails');
    await assert.rejects(put(member, 'other'), { code: 'KV_NO_SPACE' });
    await promised((done) => member.range(rangeOf({ key: 'key' }), {}, done));
    // Old revisions use the space. After the compaction the member frees it and clears the alarm.
    await member.maintenance.compact(CompactionRequest.encode({ revision: member.revision }));
    await until('the alarm is cleared', () => !isAlarmed(member));
    await put(member, 'other');
    await member.stop();
    assert.deepEqual(failures, []);
  });
}

test('rejects a value that does not fit into the quota, without an alarm', async (t) => {
  const { member } = await startLeader(t, { quotaBytes: 512 * 1024 });
  await assert.rejects(put(member, 'key', Buffer.alloc(1024 * 1024, 'v')), { code: 'KV_NO_SPACE' });
  await put(member, 'key');
  assert.equal(isAlarmed(member), false);
});

test('a rejected write does not wait for the alarm while there is no leader', async (t) => {
  const home = await memberHome(t, [1n, 2n, 3n]);
  const { member, clock } = await home.start(peers(), { maxMemoryBytes: 0 });
  const startedAt = clock.now();
  await assert.rejects(put(member, 'key'), { code: 'KV_NO_SPACE' });
  assert.ok(clock.now() - startedAt < member.electionTimeoutMs);
});

test('dbSizeInUse excludes compacted revisions, and a defragmentation reduces dbSize to it', async (t) => {
  const { member, home, disk } = await startLeader(t);
  disk.freeBytes = 0; // otherwise the member would free the space by itself
  for (let count = 0; count < 100; count++) {
    await put(member, count % 20 === 0 ? `kept-${count}` : 'key', VALUE);
  }
  // A revision that is compacted before its flush never reaches the disk.
  await Member.inspect(member).applier.flush();
  const size = async () => {
    await member.maintenance.disk.measure();
    const { dbSizeBytes, dbSizeInUseBytes } = member.status();
    return { dbSizeBytes, dbSizeInUseBytes };
  };
  const expected = 6 * VALUE.length;
  const request = CompactionRequest.encode({ revision: member.revision, physical: true });
  await member.maintenance.compact(request);
  const compacted = await size();
  assert.ok(
    compacted.dbSizeBytes > 10 * expected,
    `${compacted.dbSizeBytes} bytes after compaction`,
  );
  assert.ok(compacted.dbSizeInUseBytes >= expected && compacted.dbSizeInUseBytes < 1.1 * expected);
  disk.freeBytes = 2 ** 40;
  await member.maintenance.defragment();
  const left = await size();
  assert.ok(
    left.dbSizeInUseBytes >= expected && left.dbSizeBytes < 1.1 * left.dbSizeInUseBytes,
    JSON.stringify(left),
  );
  const { maintenance, meters, kv } = member;
  assert.deepEqual(
    [meters.compactions.total.count, maintenance.defragmentations.count, kv().counts.compacted],
    [1, 1, 94],
  );
  await member.stop();

  const { member: again } = await home.start();
  await again.maintenance.disk.measure();
  assert.ok(again.status().dbSizeInUseBytes >= expected);
});

test('does not clear an alarm that an operator has raised', async (t) => {
  const { member } = await startLeader(t, { quotaBytes: 4 * 1024 * 1024 });
  const set = (action: number) =>
    member.maintenance.setAlarm({ action, memberId: 1n, type: AlarmType.noSpace });
  await set(AlarmAction.activate);
  await member.maintenance.defragment();
  await member.maintenance.disk.measure();
  await assert.rejects(put(member, 'key'), { code: 'KV_NO_SPACE' });
  // The alarm is checked before the TTL, which is too large.
  await assert.rejects(member.leases.grant(9_000_000_001, 1n), { code: 'KV_NO_SPACE' });
  await set(AlarmAction.deactivate);
  await put(member, 'key');
});

test('periodic auto compaction removes revisions older than the retention', async (t) => {
  const { member, clock } = await startLeader(t, {
    autoCompaction: { mode: 'periodic', retentionMs },
  });
  await put(member, 'key');
  const old = member.revision;
  await clock.sleep(3 * MAINTENANCE_POLL_MS);
  await put(member, 'key');
  clock.jump(retentionMs / 2);
  await clock.sleep(3 * MAINTENANCE_POLL_MS);
  assert.equal(member.kv().compactRevision, -1);
  clock.jump(retentionMs);
  await until('the history is compacted', () => member.kv().compactRevision > 0);
  assert.ok(member.kv().compactRevision >= old);
});

test('revision auto compaction keeps the configured number of revisions', async (t) => {
  const { member, clock } = await startLeader(t, {
    autoCompaction: { mode: 'revision', retainedRevisions: 3 },
  });
  for (let count = 0; count < 10; count++) await put(member, `key${count}`);
  clock.jump(300_000);
  await until(
    'the history is compacted',
    () => member.kv().compactRevision === member.revision - 3,
  );
});

/** A member that has applied a physical compaction of a hundred steps, and not finished it yet. */
async function startCompacting(t: TestContext) {
  const { member, clock } = await startLeader(t, { tuning: { compactionStepKeys: 1 } });
  await Promise.all(Array.from({ length: 100 }, () => put(member, 'key')));
  const compacted = member.maintenance.compact(
    CompactionRequest.encode({ revision: member.revision, physical: true }),
  );
  await new Promise((done) =>
    Member.inspect(member).applier.waiters.add({
      index: Member.inspect(member).applier.lastApplied + 1,
      term: Infinity,
      deadline: Infinity,
      resume: done,
    }),
  );
  return { member, clock, compacted };
}

test('a compaction pauses only briefly between its steps', async (t) => {
  const { member, clock, compacted } = await startCompacting(t);
  const startedAt = clock.now();
  await compacted;
  assert.ok(clock.now() - startedAt < requestTimeoutMs(member.options));
});

test('a physical compaction may take longer than the timeout of requests', async (t) => {
  const { member, clock, compacted } = await startCompacting(t);
  clock.jump(LONG_MS);
  await compacted;
  assert.equal(member.kv().counts.compacted, 99);
});

test('a physical compaction fails when the member stops', async (t) => {
  const { member, compacted } = await startCompacting(t);
  await Promise.all([assert.rejects(compacted, { code: 'MEMBER_STOPPED' }), member.stop()]);
});
