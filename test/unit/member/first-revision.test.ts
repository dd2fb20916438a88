import assert from 'node:assert/strict';
import { test } from 'node:test';
import type { Member } from '../../../src/member/member.js';
import { CompactionRequest } from '../../../src/rpc/generated/etcdserverpb.js';
import { until } from '../../support/until.js';
import { put, restoredFrom, startLeader } from './support.js';

/** Microseconds of a clock. The lower 32 bits overflow with the second write. */
const FIRST = 419_095 * 2 ** 32 - 2;

/** Resolves to the revisions of the first events, or to the compact revision. */
function watchFrom(member: Member, startRevision: number): Promise<number[] | number> {
  const all = { key: '\0', rangeEnd: '\0', prevKv: true, noPut: false, noDelete: false };
  return new Promise((resolve, reject) => {
    member.watch(
      { ...all, startRevision },
      {
        onEvents(events) {
          resolve(events.map(({ modRevision }) => modRevision));
          return true;
        },
        onCompacted: resolve,
        onFailed: reject,
      },
    );
  });
}

test('a new cluster begins at its first revision, and earlier ones are compacted', async (t) => {
  const { member, home } = await startLeader(t, { firstRevision: FIRST });
  assert.equal(member.revision, FIRST);
  for (const key of ['a', 'b', 'a']) await put(member, key);
  assert.equal(await watchFrom(member, 1), FIRST);
  assert.deepEqual(await watchFrom(member, FIRST), [FIRST + 1, FIRST + 2, FIRST + 3]);
  const hash = await member.maintenance.hashKV(0);
  await member.stop();

  const { member: restarted } = await home.start(undefined, { firstRevision: 2 * FIRST });
  await restarted.linearizableRead();
  assert.deepEqual(await restarted.maintenance.hashKV(0), hash);
  const { dataBytes } = restarted;
  await restarted.maintenance.compact(
    CompactionRequest.encode({ revision: FIRST + 3, physical: true }),
  );
  assert.ok(restarted.kv().bytes < dataBytes);
  await restarted.maintenance.defragment();
});

test('a backup keeps such revisions, also before the first write', async (t) => {
  const { member } = await startLeader(t, { firstRevision: FIRST });
  const { member: empty } = await restoredFrom(t, member);
  assert.equal((await put(empty, 'a')).revision, FIRST + 1);

  for (const key of ['a', 'b', 'a']) await put(member, key);
  const { member: restored } = await restoredFrom(t, member);
  assert.deepEqual(await restored.maintenance.hashKV(0), await member.maintenance.hashKV(0));
  assert.deepEqual(await watchFrom(restored, FIRST + 2), [FIRST + 2, FIRST + 3]);
});

test('automatic compaction counts from such revisions', async (t) => {
  const autoCompaction = { mode: 'revision', retainedRevisions: 1 } as const;
  const { member, clock } = await startLeader(t, { firstRevision: FIRST, autoCompaction });
  for (const key of ['a', 'b', 'a']) await put(member, key);
  clock.tick(600_000);
  await until('a compaction', () => member.kv().compactRevision === FIRST + 2);
});
