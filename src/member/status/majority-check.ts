import { shownName } from '../../lib/ids.js';
import type { DescribedMember } from '../../rpc/generated/raftkv.status.js';
import type { MemberContext } from '../context.js';
import type { StatusReporter } from './cluster-status.js';
import { findingText, remedyFor } from './findings.js';
import { judge } from './verdict.js';

/**
 * A lost majority is first reported after FIRST_REPORT_TIMEOUTS election timeouts without a leader.
 * The report is then repeated every NEXT_REPORT_TIMEOUTS election timeouts.
 */
const FIRST_REPORT_TIMEOUTS = 5;
const NEXT_REPORT_TIMEOUTS = 60;

export const LOST_MAJORITY_REMEDY = `To recover, ${remedyFor('NO_MAJORITY')}.`;

/** The names of the voters that do not answer. */
export function missingVoters(members: readonly DescribedMember[]): string[] {
  return members
    .filter(({ isLearner, status }) => !isLearner && status === undefined)
    .map(shownName);
}

/**
 * Reports that the majority is lost, but leaves the repair of the cluster to an operator. An
 * automatic repair would be unsafe, because the missing voters might be running on the other side
 * of a network partition.
 */
export async function runMajorityCheck(
  context: MemberContext,
  reporter: StatusReporter,
): Promise<void> {
  const { clock, logger, electionTimeoutMs, heartbeatIntervalMs, consensus } = context;
  const after = (timeouts: number) => clock.now() + timeouts * electionTimeoutMs;
  let dueAt = after(FIRST_REPORT_TIMEOUTS);
  let logAt = 0;
  while (!consensus.isStopped) {
    // Report nothing while the log is empty, because the other members may simply not have started
    // yet.
    if (consensus.hasActiveLeader() || consensus.log.lastIndex === 0) {
      reporter.isMajorityLost = false;
      reporter.isolation = undefined;
      logAt = 0;
      dueAt = after(FIRST_REPORT_TIMEOUTS);
    } else if (clock.now() >= dueAt) {
      const running = await reporter.askUndiscovered();
      const members = await reporter.describeMembers();
      const reachedIds = members.filter(({ status }) => status).map(({ id }) => id);
      reporter.checkIsolation(running, reachedIds);
      const missing = missingVoters(members);
      const isLost = missing.length > 0 && judge(members).summary.code === 'NO_MAJORITY';
      reporter.isMajorityLost = isLost;
      if (isLost && !consensus.isStopped && clock.now() >= logAt) {
        logAt = after(NEXT_REPORT_TIMEOUTS);
        const remedy = reporter.isolation ? findingText(reporter.isolation) : LOST_MAJORITY_REMEDY;
        const fields = { missing, index: consensus.log.lastIndex, remedy };
        logger.error(fields, 'cannot reach a majority of voters');
      }
      dueAt = after(FIRST_REPORT_TIMEOUTS);
    }
    await clock.sleep(heartbeatIntervalMs);
  }
}
