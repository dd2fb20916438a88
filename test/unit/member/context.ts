import { silentLogger } from '../../../src/lib/logger.js';
import { SystemRandom } from '../../../src/lib/random.js';
import { localContext, type MemberContext } from '../../../src/member/context.js';
import { defaultMemberOptions } from '../../../src/member/options.js';
import type { RaftStatus } from '../../../src/raft/status.js';
import { ManualClock } from '../../support/manual-clock.js';

/** The context for the test of a single part: a member that runs, and has applied nothing. */
export function contextWith(changes: Partial<MemberContext> = {}): MemberContext {
  const identity = { memberId: 1n, clusterId: 1n, name: 'm1', clientURLs: [], initialMembers: [] };
  const environment = {
    clock: new ManualClock(),
    random: new SystemRandom(),
    logger: silentLogger,
  };
  return {
    ...localContext({ ...defaultMemberOptions, ...identity }, environment),
    consensus: { isStopped: false } as RaftStatus,
    kv: () => {
      throw new Error('this test gives the part no state machine');
    },
    members: () => [],
    lastApplied: () => 0,
    ...changes,
  };
}
