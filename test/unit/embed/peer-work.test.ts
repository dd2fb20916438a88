import assert from 'node:assert/strict';
import { test } from 'node:test';
import { PeerWork } from '../../../src/embed/thread/peer-work.js';
import { silentLogger } from '../../../src/lib/logger.js';
import type { Member } from '../../../src/member/member.js';
import { ManualClock } from '../../support/manual-clock.js';
import { watched } from '../coordination/support.js';

test('a needed voter stays for a peer that does not answer, until that peer disconnects', async () => {
  const clock = new ManualClock();
  const ids = [1n, 2n, 3n];
  const disconnectedIds = [3n];
  const member = {
    memberId: 1n,
    electionTimeoutMs: 500,
    consensus: { isVoter: true },
    members: () => ids.map((id) => ({ id })),
    isMajority: (includes: (id: bigint) => boolean) => ids.filter(includes).length > 1,
    reporter: { disconnectedIds, askAboutWork: () => clock.sleep(500) },
  };
  const peers = new PeerWork(member as unknown as Member, clock, silentLogger);
  const staying = watched(peers.stayWhileNeeded(Infinity));
  await clock.run(3_000);
  assert.equal(staying.isPending, true);
  disconnectedIds.push(2n);
  await clock.run(1_500);
  assert.deepEqual([staying.isPending, staying.error], [false, undefined]);
});
