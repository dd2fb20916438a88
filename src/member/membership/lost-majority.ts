import { formatId } from '../../lib/ids.js';
import { toleranceOf, votersAmong } from '../../lib/voters.js';
import type { DescribedMember } from '../../rpc/generated/raftkv.status.js';
import type { MemberContext } from '../context.js';

/** Election timeouts without a leader until the first report, and between two reports. */
const FIRST_REPORT_TIMEOUTS = 5;
const NEXT_REPORT_TIMEOUTS = 60;

export const LOST_MAJORITY_REMEDY =
  'Start the missing voters, or repair the network. If their data are lost for good, stop all ' +
  'members, and start the one with the highest index once with --force-new-cluster. That needs ' +
  'a persistent data directory, and can lose the latest writes: ' +
  'first read docs/how-to/self-managed.md, "When the majority is lost".';

/** Whether too few voters answer to elect a leader. */
export function hasLostMajority(members: readonly DescribedMember[]): boolean {
  const tolerance = toleranceOf(votersAmong(members), ({ status }) => status !== undefined);
  return members.length > 0 && tolerance < 0;
}

/** The names of the voters that do not answer. */
export function missingVoters(members: readonly DescribedMember[]): string[] {
  return members
    .filter(({ isLearner, status }) => !isLearner && status === undefined)
    .map(({ id, name }) => name || formatId(id));
}

/**
 * Reports a lost majority, which a self-managed cluster never repairs: the missing voters may only
 * be cut off, and go on without this member.
 */
export async function runMajorityCheck(
  context: MemberContext,
  reporter: { describeMembers(): Promise<readonly DescribedMember[]> },
): Promise<void> {
  const { clock, logger, electionTimeoutMs, heartbeatIntervalMs, consensus } = context;
  const after = (timeouts: number) => clock.now() + timeouts * electionTimeoutMs;
  let dueAt = after(FIRST_REPORT_TIMEOUTS);
  while (!consensus.isStopped) {
    if (consensus.hasActiveLeader()) {
      dueAt = after(FIRST_REPORT_TIMEOUTS);
    } else if (clock.now() >= dueAt) {
      const members = await reporter.describeMembers();
      const isLost = hasLostMajority(members) && !consensus.isStopped;
      if (isLost) {
        const missing = missingVoters(members);
        const fields = { missing, index: consensus.log.lastIndex, remedy: LOST_MAJORITY_REMEDY };
        logger.error(fields, 'no majority of the voters answers');
      }
      dueAt = after(isLost ? NEXT_REPORT_TIMEOUTS : FIRST_REPORT_TIMEOUTS);
    }
    await clock.sleep(heartbeatIntervalMs);
  }
}
