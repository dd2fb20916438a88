import assert from 'node:assert/strict';
import { test } from 'node:test';
import { AlarmType } from '../../../src/kv/alarms.js';
import { CommandKind as Kind } from '../../../src/kv/commands.js';
import { MAINTENANCE_POLL_MS } from '../../../src/member/maintenance/periodic.js';
import type { Member } from '../../../src/member/member.js';
import { DeleteRangeRequest } from '../../../src/rpc/generated/etcdserverpb.js';
import { settle } from '../../support/manual-clock.js';
import { until } from '../../support/until.js';
import { put, startLeader, write } from './support.js';

const MIB = 1024 * 1024;

const isAlarmed = (member: Member) => member.maintenance.alarms(AlarmType.noSpace).length > 0;

test('rejects puts while the disk is almost full, but serves reads and deletions', async (t) => {
  const { member, disk, clock, failures } = await startLeader(t, { reserveBytes: 64 * MIB });
  await put(member, 'key');

  disk.freeBytes = 63 * MIB;
  await until('the alarm is raised', () => isAlarmed(member));
  await assert.rejects(put(member, 'key'), { code: 'KV_NO_SPACE' });
  await member.linearizableRead();
  await write(member, Kind.deleteRange, DeleteRangeRequest.encode({ key: 'key' }));

  // Slightly more space does not clear the alarm. Otherwise each merged file would raise or clear
  // it.
  disk.freeBytes = 70 * MIB;
  await clock.sleep(3 * MAINTENANCE_POLL_MS);
  assert.ok(isAlarmed(member));
  disk.freeBytes = 100 * MIB;
  await until('the alarm is cleared', () => !isAlarmed(member));
  await put(member, 'key');
  await member.stop();
  assert.deepEqual(failures, []);
});

test('only a few rejected writes wait until the alarm is raised', async (t) => {
  const { member, disk } = await startLeader(t, { reserveBytes: 64 * MIB });
  disk.writes = 'wait';
  disk.freeBytes = 63 * MIB;
  await until(
    'the disk is low',
    () => member.maintenance.disk.isLow && member.maintenance.disk.isNeeded,
  );
  let waiting = 100;
  const puts = Array.from({ length: waiting }, () => put(member, 'key').finally(() => waiting--));
  const rejected = Promise.all(
    puts.map((pendingPut) => assert.rejects(pendingPut, { code: 'KV_NO_SPACE' })),
  );
  await settle();
  const waited = waiting;
  disk.writes = 'succeed';
  await rejected;
  assert.equal(waited, 16);
  assert.ok(isAlarmed(member));
});

test('rejects writes that could fill the disk before its free space is measured again', async (t) => {
  const { member, disk, clock } = await startLeader(t, { reserveBytes: 64 * MIB });
  disk.freeBytes = 71 * MIB;
  await clock.sleep(3 * MAINTENANCE_POLL_MS);
  const outcomes = await Promise.allSettled(
    Array.from({ length: 10 }, () => put(member, 'key', Buffer.alloc(MIB))),
  );
  assert.equal(outcomes.filter(({ status }) => status === 'fulfilled').length, 2);
  await clock.sleep(3 * MAINTENANCE_POLL_MS);
  await put(member, 'key');
});

test('a member whose disk fails stops, acknowledges no more writes, and reports the error once', async (t) => {
  const { member, disk, failures } = await startLeader(t);
  disk.writes = 'fail';
  await assert.rejects(put(member, 'key'), { code: 'MEMBER_STOPPED' });
  assert.ok(member.isStopped);
  await assert.rejects(put(member, 'key'), { code: 'MEMBER_STOPPED' });
  disk.writes = 'succeed';
  await assert.rejects(put(member, 'key'), { code: 'MEMBER_STOPPED' });
  assert.match(
    failures.map(({ message }) => message).join(),
    /^the log cannot be saved: EIO: i\/o error$/,
  );
});
