import assert from 'node:assert/strict';
import { test } from 'node:test';
import { AlarmType } from '../../../src/kv/alarms.js';
import { VERSION } from '../../../src/lib/version.js';
import { withCode } from '../../../src/member/status/findings.js';
import { judge } from '../../../src/member/status/verdict.js';
import type { PeerClient } from '../../../src/raft/ports.js';
import { PeerRequest, PeerResponse } from '../../../src/rpc/generated/raftkv.raft.js';
import { until } from '../../support/until.js';
import { memberHome, put } from './support.js';

test('describes members that respond, do not respond, and do not know the request', async (t) => {
  const other = await (await memberHome(t, [1n])).start();
  const asked: bigint[] = [];
  const peerClient: PeerClient = {
    async callPeer(peer, request) {
      asked.push(peer);
      if (peer === 3n) return null;
      // An earlier version skips the field of a request that it does not know.
      const received = PeerRequest.decode(
        PeerRequest.encode(peer === 2n ? request : { originId: 1n }),
      );
      const response = await other.member.peerHandler.callPeer(received);
      return response && PeerResponse.decode(PeerResponse.encode(response));
    },
  };
  const home = await memberHome(t, [1n, 2n, 3n, 4n]);
  const { member } = await home.start(undefined, {}, { peerClient });
  await until('it leads', () => other.member.isLeader);
  const described = await member.reporter.describeMembers();
  assert.deepEqual(
    described.map(({ id, status }) => [id, status?.version, status?.role === 'leader']),
    [
      [1n, VERSION, false],
      [2n, VERSION, true],
      [3n, undefined, false],
      [4n, undefined, false],
    ],
  );
  assert.equal(described[1]?.status?.compactRevision, -1);
});

test('describes its own side of a divergence, even if the other side has a later log', async (t) => {
  const { member: other } = await (await memberHome(t, [2n])).start(undefined, { memberId: 2n });
  await until('the other side leads', () => other.isLeader);
  for (let count = 0; count < 10; count++) await put(other, 'key');
  await other.maintenance.setAlarm({ action: 1, memberId: 2n, type: AlarmType.corrupt });
  const peerClient: PeerClient = {
    callPeer: (_peer, request) => other.peerHandler.callPeer(request),
  };
  const { member } = await (await memberHome(t, [1n])).start(undefined, {}, { peerClient });
  await until('it leads', () => member.isLeader);
  await member.membership.change({
    kind: 'add',
    id: 2n,
    peerURLs: ['http://b:1'],
    isLearner: true,
  });
  const members = await member.reporter.describeMembers();
  assert.deepEqual(
    members.filter(({ isLearner }) => !isLearner).map(({ id }) => id),
    [1n],
  );
  const { state, findings } = judge(members);
  assert.equal(state, 'degraded');
  assert.ok(withCode(findings, 'SEVERAL_LEADERS'));
});
