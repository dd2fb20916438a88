import assert from 'node:assert/strict';
import { test, type TestContext } from 'node:test';
import { StaticMember } from '../../src/bootstrap/static-member.js';
import { SystemClock } from '../../src/lib/clock.js';
import type { Member } from '../../src/member/member.js';
import { OtherMemberError } from '../../src/storage/errors.js';
import { describeMemberAt } from '../../src/transport/join.js';
import { TestMember } from '../transport/member.js';

/**
 * A member of three that knows no leader. At the addresses of the others is a member of another
 * cluster.
 */
async function askingOtherCluster(
  t: TestContext,
  onAsked: (member: { leaderId: bigint | null }) => void,
) {
  const member = { leaderId: null as bigint | null };
  const record = (id: bigint, peerURLs: readonly string[]) => ({
    id,
    name: '',
    peerURLs,
    clientURLs: [],
    isLearner: false,
  });
  const url = await new TestMember(t, 9n, { clusterId: 8n }).listen({
    describeCluster: () => {
      onAsked(member);
      return {
        clusterId: 8n,
        members: [record(9n, [url])],
        removedIds: [],
        memberId: 9n,
        commandVersion: 1,
        timeline: undefined,
        ancestorAuthVersions: [],
        isLeaderless: false,
      };
    },
  });
  const members = [record(1n, ['http://127.0.0.1:1']), record(2n, [url]), record(3n, [url])];
  let end: unknown = null;
  const asking = {
    isStopped: false,
    memberId: 1n,
    clusterId: 7n,
    electionTimeoutMs: 10,
    consensus: member,
    members: () => members,
    leave: (reason: Error) => (end = reason),
  } as unknown as Member;
  const checks = new StaticMember(asking, (at) => describeMemberAt(at, {}), new SystemClock());
  await checks.requireOwnCluster('data', t.signal);
  return end;
}

test('a member stops when its peers belong to another cluster', async (t) => {
  assert.ok((await askingOtherCluster(t, () => undefined)) instanceof OtherMemberError);
});

test('a member continues when its leader contacts it during the check', async (t) => {
  assert.equal(await askingOtherCluster(t, (member) => (member.leaderId = 2n)), null);
});
