import assert from 'node:assert/strict';
import { test } from 'node:test';
import { Owner } from '../../../src/admission/callers.js';
import { CommandKind, encodeCommand } from '../../../src/kv/commands.js';
import { type KvResult, promised } from '../../../src/member/api.js';
import { Member } from '../../../src/member/member.js';
import {
  type Compare,
  Compare_CompareTarget as Target,
  type RequestOp,
  TxnRequest,
} from '../../../src/rpc/generated/etcdserverpb.js';
import { MEMBER_BUDGET } from '../../../src/rpc/handlers.js';
import { until } from '../../support/until.js';
import { del, get, nested, put as putOp } from '../kv/support.js';
import { LONG_MS, put, startLeader } from './support.js';

const MIB = 1024 * 1024;
const TOO_COSTLY = { code: 'KV_TXN_TOO_COSTLY' };
const CALL = { budget: { ...MEMBER_BUDGET, owner: new Owner('', '10.0.0.1', 1) } };
const ALL = { key: 'k', rangeEnd: 'l' };
const times = <T>(count: number, make: (index: number) => T): T[] =>
  Array.from({ length: count }, (_, i) => make(i));
const copies = (count: number): RequestOp[] =>
  times(count, (i) => putOp(`k${i}`, { ignoreValue: true, value: Buffer.alloc(0) }));

function txn(member: Member, fields: Parameters<typeof TxnRequest.encode>[0]): Promise<KvResult> {
  const encoded = TxnRequest.encode(fields);
  return promised((done) => member.txn(TxnRequest.decode(encoded), encoded, CALL, done));
}

/** Appends a transaction without the check before its proposal, as if the keys had grown since. */
async function appendUnchecked(member: Member, success: RequestOp[]): Promise<void> {
  const { lastIndex } = member.consensus.log;
  const payload = encodeCommand(CommandKind.txn, 1, 1, TxnRequest.encode({ success }));
  Member.inspect(member).node.propose(payload, Infinity, () => undefined);
  await until('it is applied', () => Member.inspect(member).applier.lastApplied > lastIndex);
}

test('limits the values that transactions copy and read', async (t) => {
  const { member } = await startLeader(t, { maxRequestBytes: 20 * MIB });
  for (let i = 0; i < 5; i++) await put(member, `k${i}`, Buffer.alloc(13 * MIB));
  const { revision } = member;
  const { lastIndex } = member.consensus.log;
  await assert.rejects(txn(member, { success: copies(5) }), TOO_COSTLY);
  await assert.rejects(
    txn(member, { failure: copies(5).map((copy) => nested([copy])) }),
    TOO_COSTLY,
  );
  assert.equal(member.consensus.log.lastIndex, lastIndex, 'nothing has entered the log');
  await appendUnchecked(member, copies(5));

  const sorted = get('k', { ...ALL, sortTarget: 4, keysOnly: true });
  const compare = times(10, () => ({ ...ALL, target: Target.LEASE }));
  await assert.rejects(txn(member, { compare, success: [putOp('x')] }), TOO_COSTLY);
  await assert.rejects(
    txn(member, { success: [putOp('x'), ...times(5, () => sorted)] }),
    TOO_COSTLY,
  );
  assert.deepEqual([member.revision, Member.inspect(member).applier.kv.liveKeys], [revision, 5]);

  // Each is within the limit, but together they are too much. The conditions keep the test cheap.
  const failing = { compare: [{ key: 'k0', target: Target.VERSION }], success: copies(4) };
  assert.equal(await startedAtOnce(member, 4, () => txn(member, failing)), 3);
  assert.equal((await txn(member, { success: copies(1) })).revision, revision + 1);
});

test('limits the keys that a transaction visits, also deleted ones', async (t) => {
  const { member } = await startLeader(t);
  await txn(member, { success: times(2000, (i) => putOp(`k${i}`)) });
  const { revision } = member;
  const deletions = times(3000, () => del('k', 'l'));
  await assert.rejects(txn(member, { success: deletions }), TOO_COSTLY);
  await assert.rejects(
    txn(member, { compare: times(3000, () => ALL), success: [putOp('x')] }),
    TOO_COSTLY,
  );
  await appendUnchecked(member, deletions);
  assert.equal(member.revision, revision);
  const firstKeys = [del('x'), ...times(3000, () => get('k', { ...ALL, limit: 1 }))];
  await txn(member, { success: firstKeys });
  await txn(member, { success: [del('k', 'l')] });
  await assert.rejects(txn(member, { success: firstKeys }), TOO_COSTLY);
});

/**
 * Sends writes at once. Resolves to the number of writes that were refused because of the others.
 */
/** Sends writes together, and waits for them. Returns how many did not have to wait for others. */
async function startedAtOnce(member: Member, count: number, write: (i: number) => unknown) {
  const writes = times(count, write);
  const started = member.meters.proposals.pendingCount;
  await Promise.all(writes);
  return started;
}

/** Would visit 4 million of 2,000 keys. Its first condition fails, which keeps the tests cheap. */
const VISITING = {
  compare: times(2000, () => ({ ...ALL, target: Target.VERSION })),
  success: [putOp('x')],
};

test('limits the keys that pending writes visit', async (t) => {
  const { member } = await startLeader(t);
  await txn(member, { success: times(2000, (i) => putOp(`k${i}`)) });
  assert.equal(await startedAtOnce(member, 5, () => txn(member, VISITING)), 3);
});

test('the former keys of a busy lock do not limit the clients that request it', async (t) => {
  const { member } = await startLeader(t);
  await txn(member, { success: times(20_000, (i) => putOp(`k${i}`)) });
  await txn(member, { success: [del('k', 'l')] });
  const enqueue = (i: number) =>
    txn(member, { success: [putOp(`k-${i}`), get('k', { rangeEnd: 'l', limit: 1 })] });
  assert.equal(await startedAtOnce(member, 520, enqueue), 520);
});

test('limits the values that pending writes read', async (t) => {
  const { member } = await startLeader(t);
  await put(member, 'k', Buffer.alloc(MIB));
  const comparing = (compare: Partial<Compare>): RequestOp => ({
    request: {
      case: 'requestTxn',
      value: TxnRequest.decode(TxnRequest.encode({ compare: [compare] })),
    },
  });
  const readers = [
    comparing({ key: 'k', target: Target.VALUE }),
    comparing({ ...ALL, target: Target.LEASE }),
    get('k', { ...ALL, sortTarget: 4, keysOnly: true }),
    get('k'),
  ];
  for (const reader of readers) {
    const reading = {
      compare: [{ key: 'k' }],
      success: times(400, () => reader),
      failure: [putOp('x')],
    };
    assert.equal(await startedAtOnce(member, 5, () => txn(member, reading)), 3);
  }
});

test('a write that has timed out keeps others out until it is applied', async (t) => {
  const { member, disk, clock } = await startLeader(t);
  await txn(member, { success: times(2000, (i) => putOp(`k${i}`)) });
  disk.writes = 'wait';
  const late = times(3, () => assert.rejects(txn(member, VISITING), { code: 'MEMBER_TIMEOUT' }));
  await until('the writes wait', () => disk.waitingWrites > 0);
  clock.jump(LONG_MS);
  await Promise.all(late);
  await assert.rejects(txn(member, VISITING), { code: 'MEMBER_TOO_MANY_REQUESTS' });
  disk.writes = 'succeed';
  await until('writes are accepted again', () => txn(member, VISITING).then(Boolean, () => false));
});

test('limits the cost of a read-only transaction', async (t) => {
  const { member } = await startLeader(t);
  await txn(member, { success: times(2000, (i) => putOp(`k${i}`)) });
  await assert.rejects(txn(member, { compare: times(3000, () => ALL) }), TOO_COSTLY);
  await put(member, 'large', Buffer.alloc(MIB));
  const compare = times(600, () => ({ key: 'large', target: Target.LEASE }));
  await assert.rejects(txn(member, { compare }), TOO_COSTLY);
});

test('a write during the conditions of a read-only transaction adds no steps to it', async (t) => {
  const { member } = await startLeader(t);
  await txn(member, { success: times(3000, (i) => putOp(`k${i}`)) });
  const counting = TxnRequest.encode({
    compare: [{ ...ALL, target: Target.LEASE }],
    success: times(100, () => get('k', { ...ALL, countOnly: true })),
  });
  const read = Member.inspect(member).applier.kv.openTxn(TxnRequest.decode(counting));
  assert.equal(read.step(1000), null);
  await put(member, 'x');
  let steps = 0;
  while (read.step(1000) === null) steps++;
  assert.ok(steps < 5, `${steps} steps`);
});
