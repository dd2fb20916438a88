import assert from 'node:assert/strict';
import { test, type TestContext } from 'node:test';
import { COMMAND_HEADER_BYTES, CommandKind, decodeCommand } from '../../../src/kv/commands.js';
import type { KvResult } from '../../../src/kv/results.js';
import type { Done } from '../../../src/member/api.js';
import { FLUSH_INTERVAL_MS } from '../../../src/member/apply/flusher.js';
import { PendingProposals } from '../../../src/member/requests/proposals.js';
import type { MemberId } from '../../../src/raft/messages.js';
import { until } from '../../support/until.js';
import { lead, LONG_MS, memberHome, peers, put, startLeader } from './support.js';

/** A PutRequest with key `k`. */
const PUT = Buffer.from([0x0a, 1, 0x6b]);
const CLUSTER = [1n, 2n, 3n];

/** Member 1 of three, and the puts that it has forwarded. The leaders do not respond. */
async function follower(t: TestContext) {
  const sentTo: MemberId[] = [];
  const payloads: Buffer[] = [];
  const transport = peers({
    forwardProposals: async (peer, { proposals }) => {
      const puts = proposals.filter((payload) => decodeCommand(payload).kind === CommandKind.put);
      sentTo.push(...puts.map(() => peer));
      payloads.push(...puts);
      return null;
    },
  });
  return { ...(await (await memberHome(t, CLUSTER)).start(transport)), sentTo, payloads };
}

test('does not forward a write whose deadline passed before a leader was known', async (t) => {
  const { member, clock, payloads } = await follower(t);
  const expired = Buffer.from([0x0a, 1, 0x61]);
  member.propose(CommandKind.put, expired, { remainingMs: 100 }, () => {});
  member.propose(CommandKind.put, PUT, {}, () => {});
  await clock.sleep(200);
  await lead(member, 2n, member.term + 1, 1);
  await until('the write is forwarded', () => payloads.length > 0);
  assert.ok(payloads.some((payload) => payload.subarray(COMMAND_HEADER_BYTES).equals(PUT)));
  assert.ok(!payloads.some((payload) => payload.subarray(COMMAND_HEADER_BYTES).equals(expired)));
});

test('forwards a lost write to the next leader, after that leader has committed an entry of its own term', async (t) => {
  const { member, clock, sentTo } = await follower(t);
  const { term } = member;
  await lead(member, 2n, term + 1, 1);
  member.propose(CommandKind.put, PUT, {}, () => {});
  await until('the write is forwarded', () => sentTo.length === 1);
  await lead(member, 2n, term + 1, 2);
  await clock.sleep(200);
  assert.deepEqual(sentTo, [2n]); // the leader has not changed, and may have appended the write
  await lead(member, 3n, term + 2, 3);
  await until('the write is forwarded', () => sentTo.length === 2);
  assert.deepEqual(sentTo, [2n, 3n]);
});

test('does not forward a write again if the failed leader had replicated it', async (t) => {
  const { member, clock, payloads } = await follower(t);
  const { term } = member;
  await lead(member, 2n, term + 1, 1);
  const done = new Promise((resolve) => member.propose(CommandKind.put, PUT, {}, resolve));
  await until('the write is forwarded', () => payloads.length === 1);
  await lead(member, 2n, term + 1, 2, payloads[0]);
  assert.equal(await done, null);
  await lead(member, 3n, term + 2, 3);
  await clock.sleep(200);
  assert.equal(payloads.length, 1);
});

test('a write times out while the disk does not respond', async (t) => {
  const { member, disk, clock } = await startLeader(t);
  await put(member, 'k');
  disk.writes = 'wait';
  clock.jump(FLUSH_INTERVAL_MS);
  await until('a write waits', () => disk.waitingWrites > 0); // the flush is blocked
  const outcome = put(member, 'k');
  clock.jump(LONG_MS);
  await assert.rejects(outcome, { code: 'MEMBER_TIMEOUT' });
  disk.writes = 'succeed';
});

test('a leadership transfer times out if the target does not start an election', async (t) => {
  const { member } = await startLeader(t, {}, {}, CLUSTER);
  await assert.rejects(member.membership.transferLeadership(2n), { code: 'MEMBER_TIMEOUT' });
});

function pendingWrite(): {
  pending: PendingProposals;
  sequence: number;
  errors: unknown[];
  sent: () => number;
} {
  const errors: unknown[] = [];
  const pending = new PendingProposals(7);
  const done: Done<KvResult> = (error) => void errors.push(error);
  const sequence = pending.add(done, 1_000, 4);
  let sent = 0;
  pending.keep(sequence, () => sent++);
  return { pending, sequence, errors, sent: () => sent };
}

test('neither forwards nor fails a write that an installed snapshot may contain', () => {
  const { pending, sequence, errors, sent } = pendingWrite();
  pending.onSnapshot();
  pending.onApplied({ term: 5 }, null, null);
  pending.onAppendResult(sequence, { kind: 'appended', index: 50, term: 4 });
  pending.onAppendResult(sequence, { kind: 'unknown', term: 4 });
  pending.onApplied({ term: 6 }, null, null);
  assert.equal(sent(), 0);
  assert.deepEqual(errors, []);
});

test('forwards a lost write again if the response arrives after the next leader has committed an entry', () => {
  const { pending, sequence, sent } = pendingWrite();
  pending.onApplied({ term: 5 }, null, null);
  assert.equal(sent(), 0);
  pending.onAppendResult(sequence, { kind: 'unknown', term: 4 });
  assert.equal(sent(), 1);
});

test('fails a write that only the previous leader had appended, when the next leader commits an entry', () => {
  const { pending, sequence, errors } = pendingWrite();
  pending.onAppendResult(sequence, { kind: 'appended', index: 9, term: 4 });
  pending.onApplied({ term: 4 }, null, null);
  assert.deepEqual(errors, []);
  pending.onApplied({ term: 5 }, null, null);
  assert.deepEqual(
    errors.map((error) => (error as { code: string }).code),
    ['MEMBER_LEADER_CHANGED'],
  );
});
