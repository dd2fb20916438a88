import { formatId } from '../lib/ids.js';
import { LimitedLog } from '../lib/logger.js';
import type { Member } from '../member/member.js';
import { isReplacedBy } from '../raft/timeline.js';
import { clusterOf, findDuplicate, isReplaced, type RediscoveryParts } from './rediscovery.js';
import { hasCluster, isEstablished, isSameCluster, type MemberAnswer, survey } from './survey.js';

/** How often a leader asks the discovered addresses, in election timeouts. */
const SECOND_CLUSTER_TIMEOUTS = 10;
const POLL_MS = 500;

type Parts = Pick<RediscoveryParts, 'clock' | 'logger' | 'discovery'> & { readonly member: Member };

/**
 * On the leader of a self-managed cluster: reports another cluster at a discovered address. Both go
 * on, because only a person can tell which data count. Runs until the member stops.
 */
export async function runSecondClusterCheck({ member, clock, logger, discovery }: Parts) {
  const log = new LimitedLog(logger, () => clock.now());
  let dueAt = -Infinity;
  for (; !member.isStopped; await clock.sleep(POLL_MS)) {
    if (!member.isLeader) {
      member.reportSecondCluster('');
      dueAt = -Infinity;
    } else if (clock.now() >= dueAt) {
      const found = await survey(discovery, member.memberId);
      // The repaired member may have an address that this cluster does not know.
      if (await isReplaced(member, found.answers, discovery)) return member.onReplaced();
      // After a repair, the other remaining members need a moment to notice it.
      const { timeline } = member.incarnations;
      const isEnding = ({ leaderId, cluster }: MemberAnswer) =>
        leaderId === 0n && !!cluster.timeline && isReplacedBy(cluster.timeline, timeline);
      const other = [...found.answers, ...found.withOwnId]
        .filter(hasCluster)
        .filter((answer) => !isEnding(answer))
        .find(
          ({ cluster }) => isEstablished(cluster) && !isSameCluster(cluster, clusterOf(member)),
        );
      // Copies of all data directories have the ids of this cluster.
      const second = other ?? findDuplicate(member, found);
      member.reportSecondCluster(second?.url ?? '');
      dueAt = clock.now() + SECOND_CLUSTER_TIMEOUTS * member.electionTimeoutMs;
      if (second?.cluster === undefined) continue;
      log.error(
        'second cluster',
        { url: second.url, otherClusterId: formatId(second.cluster.clusterId) },
        'discovery shows a second cluster; see docs/how-to/self-managed.md, "A second cluster"',
      );
    }
  }
}
