import assert from 'node:assert/strict';
import { test, type TestContext } from 'node:test';
import { CommandKind } from '../../../../src/kv/commands.js';
import type { KeyChange } from '../../../../src/member/api.js';
import { Member } from '../../../../src/member/member.js';
import {
  CompactionRequest,
  DeleteRangeRequest,
  TxnRequest,
} from '../../../../src/rpc/generated/etcdserverpb.js';
import { until } from '../../../support/until.js';
import { put as putOperation } from '../../kv/support.js';
import { put, startLeader, write } from '../support.js';
import { RecordingListener, watchOf } from './support.js';

const KEYS = 50;
const ALL = { key: 'k', rangeEnd: 'l' };
const VALUE = Buffer.from('the previous value');

/** Takes as many responses as the test permits, and encodes them at once, as the service does. */
class Reader extends RecordingListener {
  responses = 0;
  withPrevKv = 0;

  override onEvents(events: readonly KeyChange[], revision: number): boolean {
    if (this.responses === 0) return false;
    this.responses--;
    this.withPrevKv += events.filter(
      (event) => event.encoded(true).length > event.encoded(false).length,
    ).length;
    return super.onEvents(events, revision);
  }
}

/** A watch that was up to date has received one part of a deletion, which is compacted then. */
async function compactedDuringDeletion(t: TestContext, laterPuts: number) {
  const { member, clock } = await startLeader(t, { tuning: { watchTurnChanges: 5 } });
  const success = Array.from({ length: KEYS }, (_, i) => putOperation(`k${i}`, { value: VALUE }));
  await write(member, CommandKind.txn, TxnRequest.encode({ success }));
  const reader = new Reader();
  reader.responses = 1;
  const watch = member.watch(watchOf({ ...ALL, prevKv: true }), reader);
  await write(member, CommandKind.deleteRange, DeleteRangeRequest.encode(ALL));
  await until('the watch is slow', () => Member.inspect(member).watches.slowCount === 1);
  for (let i = 0; i < laterPuts; i++) await put(member, 'k', VALUE);
  const { revision } = member;
  await member.maintenance.compact(CompactionRequest.encode({ revision }));
  const read = (responses: number) => {
    reader.responses = responses;
    watch.resume();
  };
  const isRemoved = () => Member.inspect(member).applier.kv.compaction.finished === revision;
  return { member, clock, reader, watch, read, isRemoved };
}

for (const puts of [0, 3]) {
  test(`a watch that was up to date misses no event when a compaction follows ${puts} puts later`, async (t) => {
    const { member, reader, watch, read, isRemoved } = await compactedDuringDeletion(t, puts);
    Member.inspect(member).applier.kv.compactionStep(Infinity);
    read(Infinity);
    await until('the watch is done', () => watch.isCaughtUp || reader.compactRevision !== null);
    assert.deepEqual(
      [reader.compactRevision, reader.received.length, reader.withPrevKv],
      [null, KEYS + puts, KEYS + Math.max(0, puts - 1)],
    );
    await until('the history is removed', isRemoved);
  });
}

test('a watch that is not read, or cancelled, does not keep the history', async (t) => {
  const { clock, reader, read, isRemoved } = await compactedDuringDeletion(t, 1);
  const begunAt = clock.now();
  await until('the history is removed', () => (clock.jump(1000), isRemoved()));
  assert.ok(clock.now() - begunAt < 120_000);
  read(Infinity);
  await until('the watch has ended', () => reader.compactRevision !== null);

  const cancelled = await compactedDuringDeletion(t, 1);
  cancelled.watch.cancel();
  Member.inspect(cancelled.member).applier.kv.compactionStep(Infinity);
  assert.ok(cancelled.isRemoved());
});

test('a watch that is read, but never catches up, keeps the history for five minutes', async (t) => {
  const { member, clock, read, isRemoved } = await compactedDuringDeletion(t, 1);
  const begunAt = clock.now();
  const readAfter = (seconds: number): boolean => {
    // First, because the member may have noticed already that the watch is not being read.
    read(1);
    while (Member.inspect(member).watches.hasWork) Member.inspect(member).watches.catchUp();
    Member.inspect(member).watches.expire(begunAt + seconds * 1000);
    Member.inspect(member).applier.kv.compactionStep(Infinity);
    return isRemoved();
  };
  assert.deepEqual([100, 200, 290, 310].map(readAfter), [false, false, false, true]);
});
