import assert from 'node:assert/strict';
import { test } from 'node:test';
import { CommandKind } from '../../../src/kv/commands.js';
import { joined } from '../../../src/lib/parts.js';
import type { Done } from '../../../src/member/api.js';
import { Member } from '../../../src/member/member.js';
import { STEP_KEYS } from '../../../src/member/requests/reads.js';
import { LeaseTimeToLiveResponse, TxnRequest } from '../../../src/rpc/generated/etcdserverpb.js';
import { put } from '../kv/support.js';
import { startLeader, write } from './support.js';

const KEYS = 3 * STEP_KEYS;

test('lists the keys of a large lease for few callers at a time, and never a part of them', async (t) => {
  const { member } = await startLeader(t, { tuning: { applyStepKeys: 100 } });
  const { id } = await member.leases.grant(1_000_000, 0n);
  const success = Array.from({ length: KEYS }, (_, i) => put(`k${i}`, { lease: id }));
  await write(member, CommandKind.txn, TxnRequest.encode({ success }));
  const countKeys = async () =>
    LeaseTimeToLiveResponse.decode(joined((await member.leases.timeToLive(id, true)).keys)).keys
      .length;

  let answered = 0;
  const counts = Array.from({ length: 20 }, () => countKeys().finally(() => answered++));
  await counts[0];
  await new Promise(setImmediate);
  assert.ok(answered < counts.length, 'all were answered in one turn');
  assert.deepEqual(new Set(await Promise.all(counts)), new Set([KEYS]));

  // The keys are detached in steps. A read that has passed its barrier may come between them.
  t.mock.method(Member.inspect(member).barrier, 'pass', (done: Done<void>) => done(null));
  let isRevoked = false;
  const revoked = member.leases.revoke(id).then(() => (isRevoked = true));
  const meanwhile: Promise<number>[] = [];
  while (!isRevoked) {
    if (Member.inspect(member).applier.kv.isAttaching) meanwhile.push(countKeys());
    await new Promise(setImmediate);
  }
  await revoked;
  assert.deepEqual(new Set(await Promise.all(meanwhile)), new Set([0]));
});

test('chooses lease ids of full length, which the recipes can distinguish from data', async (t) => {
  const { member } = await startLeader(t);
  const leases = await Promise.all(Array.from({ length: 100 }, () => member.leases.grant(60, 0n)));
  for (const { id } of leases) assert.match(id.toString(16), /^[1-7][0-9a-f]{15}$/);
});
