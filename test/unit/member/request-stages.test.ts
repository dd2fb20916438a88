import assert from 'node:assert/strict';
import { test } from 'node:test';
import { measureStages } from '../../../src/member/requests/stages.js';
import { EntryTimes } from '../../../src/raft/entry-times.js';

/** Entry 7 passes the stages at these times, between batches of other entries. */
function timesOfEntry7(savingAt: number, savedAt: number, committedAt?: number): EntryTimes {
  const times = new EntryTimes();
  for (const stage of [times.saving, times.saved, times.committed]) stage.add(5, 50);
  times.saving.add(8, savingAt);
  times.saving.add(9, savingAt + 1);
  times.saved.add(9, savedAt);
  if (committedAt !== undefined) times.committed.add(7, committedAt);
  return times;
}

test('divides the time of a write into its stages', () => {
  const stages = measureStages({ logIndex: 7 }, timesOfEntry7(101, 103, 107), 100, 115);
  assert.deepEqual(stages, { queueMs: 1, logWriteMs: 2, peersMs: 4, applyMs: 8 });
});

test('a write that is committed before it is on this disk has not waited for peers', () => {
  const stages = measureStages({ logIndex: 7 }, timesOfEntry7(101, 150, 103), 100, 151);
  assert.deepEqual(stages, { queueMs: 1, logWriteMs: 49, peersMs: 0, applyMs: 1 });
});

test('a failed write spent the rest of its time in the stage that it did not complete', () => {
  const times = timesOfEntry7(101, 103);
  const uncommitted = measureStages({ logIndex: 7 }, times, 100, 200);
  assert.deepEqual(uncommitted, { queueMs: 1, logWriteMs: 2, peersMs: 97, applyMs: 0 });
  const withoutLeader = measureStages({ logIndex: Infinity }, times, 100, 200);
  assert.deepEqual(withoutLeader, { queueMs: 100, logWriteMs: 0, peersMs: 0, applyMs: 0 });
});

test('divides the time of a read into its stages', () => {
  const stages = (progress: object) => measureStages(progress, new EntryTimes(), 100, 110);
  assert.deepEqual(stages({ confirmedAt: 102, appliedAt: 105 }), {
    peersMs: 2,
    applyMs: 3,
    readMs: 5,
  });
  assert.deepEqual(stages({ confirmedAt: 0 }), { peersMs: 0, applyMs: 0, readMs: 10 });
  assert.deepEqual(stages({ confirmedAt: Infinity }), { peersMs: 10, applyMs: 0, readMs: 0 });
  assert.deepEqual(stages({}), {});
});
