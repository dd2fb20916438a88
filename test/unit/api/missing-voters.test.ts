import assert from 'node:assert/strict';
import { test } from 'node:test';
import { stalledVoters } from '../../../src/api/services/cluster-status.js';
import type { MemberApi } from '../../../src/member/api.js';

test('the stalled voters of a joint change include voters that lose their vote', async () => {
  const member = {
    consensus: {
      configuration: { voters: [1n, 2n, 4n], learners: [3n, 5n], outgoingVoters: [1n, 2n, 3n] },
    },
    members: () =>
      [...'abcde'].map((name, at) => ({
        id: BigInt(at + 1),
        name,
        isLearner: 'ce'.includes(name),
      })),
    reporter: { recentHealth: async () => ({ tolerance: -1, unhealthyIds: [2n, 3n, 5n] }) },
  };
  assert.deepEqual(await stalledVoters(member as unknown as MemberApi), ['b', 'c']);
});
