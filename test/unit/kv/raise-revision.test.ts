import assert from 'node:assert/strict';
import { test } from 'node:test';
import type { Census } from '../../../src/backup/format/reader.js';
import { expectedRevision } from '../../../src/backup/format/uploaded.js';
import { raisedRevision, restoreTimeMs } from '../../../src/kv/timeline.js';
import { silentLogger } from '../../../src/lib/logger.js';
import { MembersResponse, MemberStatus } from '../../../src/rpc/generated/raftkv.status.js';

const NOW = Date.UTC(2027, 0, 1);
const raised = (known: number, nowMs: number) => raisedRevision(known, nowMs, silentLogger);

test('a raised revision is above every revision that a busy cluster has used since the previous raise', () => {
  const first = raised(0, NOW);
  const lastUsed = first + 60 * 99_999;
  for (const known of [0, 5, first]) assert.ok(raised(known, NOW + 60_000) > lastUsed);
});

test('a raised revision has at most 14 digits until 2056', () => {
  assert.ok(raised(raised(0, NOW), Date.UTC(2056, 0, 1)) < 10 ** 14);
});

test('revisions that count microseconds stay above those of an earlier restore', () => {
  const [backedUp, restored] = [NOW * 1000, (NOW + 60_000) * 1000];
  assert.ok(raised(backedUp, NOW + 61_000) > restored + 99_999);
});

test('a clock that is behind raises the revision too, with a warning', () => {
  const warnings: string[] = [];
  const logger = { ...silentLogger, warn: (_: object, text: string) => void warnings.push(text) };
  const known = [0, raised(0, NOW), NOW * 1000];
  assert.deepEqual(
    known.map((revision) => raisedRevision(revision, 0, logger) - revision),
    [1e9, 1e9, 1e9],
  );
  assert.equal(warnings.length, 3);
});

test('an own backup with jobs raises the revision by a billion, but not beyond the clock', () => {
  const nowMs = Date.UTC(2027, 0);
  const after = (revision: number) => {
    const status = MemberStatus.decode(MemberStatus.encode({ revision, ownTimelineIds: [7n] }));
    return raised(
      revision,
      restoreTimeMs(status, { revision, timelineId: 7n, hasJobs: true }, nowMs),
    );
  };
  assert.equal(after(500), 1_000_000_500);
  assert.equal(after(raised(0, nowMs - 60_000)), raised(0, nowMs));
});

test('the announced revision allows for a member that does not know the timeline of the backup', () => {
  const backup = { revision: 3, timelineId: 7n, hasJobs: false } as Census;
  const announced = (other: object) => {
    const members = [{ status: { ownTimelineIds: [7n] } }, other];
    const response = MembersResponse.decode(MembersResponse.encode({ members }));
    return expectedRevision(5, response.members, backup, NOW);
  };
  assert.equal(announced({ name: 'down' }), 100);
  assert.equal(announced({ status: { ownTimelineIds: [8n] } }), raised(0, NOW));
});
