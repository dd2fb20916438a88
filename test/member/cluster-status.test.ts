import assert from 'node:assert/strict';
import { test } from 'node:test';
import { VERSION } from '../../src/lib/version.js';
import type { PeerClient } from '../../src/raft/ports.js';
import { PeerRequest, PeerResponse } from '../../src/rpc/generated/raftkv.raft.js';
import { until } from '../until.js';
import { memberHome } from './support.js';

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
  const described = await member.describeMembers();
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
