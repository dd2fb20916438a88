import assert from 'node:assert/strict';
import { test } from 'node:test';
import { AlarmType } from '../../../src/kv/alarms.js';
import type { KeySpaceHash } from '../../../src/kv/hash.js';
import type { KvReader } from '../../../src/member/context.js';
import {
  CorruptionChecker,
  membersThatDiffer,
} from '../../../src/member/maintenance/corruption-check.js';
import { MAINTENANCE_POLL_MS } from '../../../src/member/maintenance/periodic.js';
import type { PeerClient } from '../../../src/raft/ports.js';
import { CompactionRequest } from '../../../src/rpc/generated/etcdserverpb.js';
import { until } from '../../support/until.js';
import { contextWith } from './context.js';
import { put, startLeader } from './support.js';

const differing: readonly (readonly [
  what: string,
  hashes: readonly number[],
  clusterSize: number,
  members: bigint[],
])[] = [
  ['nothing', [7, 7, 7], 3, []],
  ['one of three', [7, 8, 7], 3, [2n]],
  ['the leader itself', [7, 8, 8], 3, [1n]],
  ['one of two', [7, 8], 2, [0n]],
  ['all', [7, 8, 9], 3, [0n]],
  ['one of the two that answer', [7, 8], 3, [0n]],
];

test('finds the members that differ from a majority, or reports member 0', () => {
  for (const [what, hashes, clusterSize, members] of differing) {
    const own = hashes.map((hash, index) => ({
      memberId: BigInt(index + 1),
      hash: { hash, compactRevision: 5, revision: 9 },
    }));
    assert.deepEqual(membersThatDiffer(own, clusterSize), members, what);
  }
});

const OWN: KeySpaceHash = { hash: 7, compactRevision: 5, revision: 9 };

function checkBeforeStart(peerClient: PeerClient): Promise<void> {
  const context = contextWith({
    memberId: 0xa1n,
    peerClient,
    kv: () => ({ revision: OWN.revision }) as KvReader,
    members: () =>
      [1n, 0xa1n].map((id) => ({ id, name: '', peerURLs: [], clientURLs: [], isLearner: false })),
  });
  const propose = () => assert.fail('a member that has not started proposes nothing');
  return new CorruptionChecker(context, () => Promise.resolve(OWN), propose).checkBeforeStart();
}

/** A peer with this hash; null: it does not respond. */
function saying(hash: KeySpaceHash | undefined | null): PeerClient {
  const response = hash === null ? null : ({ case: 'hash', value: { hash } } as const);
  return { callPeer: (peer) => Promise.resolve(response && { memberId: peer, response }) };
}

test('does not start if a peer has other data, with the error text of etcd', async () => {
  await assert.rejects(checkBeforeStart(saying({ ...OWN, hash: 8 })), {
    code: 'MEMBER_INCONSISTENT',
    message: /^a1 found data inconsistency with peers; see /,
  });
});

test('starts if no peer returns a different hash of the same revisions', async () => {
  for (const hash of [OWN, { ...OWN, hash: 8, compactRevision: 6 }, undefined, null]) {
    await checkBeforeStart(saying(hash));
  }
});

for (const comparison of [
  { intervalMs: 500, compactionIntervalMs: null },
  { intervalMs: null, compactionIntervalMs: 500 },
]) {
  const what = comparison.intervalMs === null ? 'each compaction once' : 'the current data';
  test(`the leader compares ${what}, and raises the alarm CORRUPT for a member that differs`, async (t) => {
    let asked = 0;
    let damagedFrom = Infinity;
    const callPeer: PeerClient['callPeer'] = async (memberId, { request }) => {
      if (request?.case !== 'hash' || request.value.revision === 1) return null;
      asked++;
      const own = await member.maintenance.hashKV(request.value.revision);
      const hash =
        memberId === 3n && own.compactRevision >= damagedFrom
          ? { ...own, hash: own.hash ^ 1 }
          : own;
      return { memberId, response: { case: 'hash', value: { hash } } };
    };
    const { member, clock } = await startLeader(t, { comparison }, { peerClient: { callPeer } }, [
      1n,
      2n,
      3n,
    ]);
    const corrupt = () =>
      member.maintenance.alarms(AlarmType.corrupt).map(({ memberId }) => memberId);
    const compact = async () =>
      member.maintenance.compact(
        CompactionRequest.encode({ revision: (await put(member, 'key')).revision }),
      );
    await compact();
    await until('both peers were asked', () => asked >= 2);
    await clock.sleep(3 * MAINTENANCE_POLL_MS);
    assert.deepEqual([corrupt(), asked > 2], [[], comparison.intervalMs !== null]);
    damagedFrom = member.revision + 1;
    await compact();
    await until('the alarm is raised', () => corrupt().length > 0);
    assert.deepEqual(corrupt(), [3n]);
    await assert.rejects(put(member, 'key'), { code: 'KV_CORRUPT' });
  });
}

test('returns a hash to peers, one at a time, if it has the revision', async (t) => {
  const { member } = await startLeader(t);
  for (let count = 0; count < 5; count++) await put(member, 'key');
  const ask = async (revision: number) => {
    const reply = await member.peerHandler.callPeer({
      originId: 2n,
      request: { case: 'hash', value: { revision } },
    });
    assert.ok(reply?.response?.case === 'hash');
    return reply.response.value.hash;
  };
  const { revision } = member;
  const expected = await member.maintenance.hashKV(revision - 1);
  assert.deepEqual(await Promise.all([ask(revision - 1), ask(revision - 1)]), [
    expected,
    undefined,
  ]);
  assert.equal(await ask(revision + 1), undefined);
  await member.maintenance.compact(CompactionRequest.encode({ revision }));
  assert.equal(await ask(revision - 1), undefined);
});
