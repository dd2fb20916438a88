import { formatId } from '../lib/ids.js';
import { LimitedLog } from '../lib/logger.js';
import type { Member } from '../member/member.js';
import { isReplacedBy } from '../raft/timeline.js';
import { clusterOf, findDuplicate, isReplaced, type RediscoveryParts } from './rediscovery.js';
import {
  type Answer,
  hasCluster,
  isEstablished,
  isSameCluster,
  type MemberAnswer,
  type Survey,
  survey,
} from './survey.js';

/** How often a leader asks the discovered addresses, in election timeouts. */
const SECOND_CLUSTER_TIMEOUTS = 10;
/** The same for other members, while all addresses answer. */
const CALM_TIMEOUTS = 60;
const POLL_MS = 500;
const MAX_REPORTED_GAPS = 8;

type Parts = Pick<RediscoveryParts, 'clock' | 'logger' | 'discovery'> & { readonly member: Member };

/**
 * Asks the discovered addresses until the member stops. The leader reports another cluster there.
 * Both go on, because only a person can tell which data count.
 *
 * Each member reports the addresses that stay silent, because each has its own `--join`. They do no
 * harm now, but a bootstrap would wait for them.
 */
export async function runSecondClusterCheck({ member, clock, logger, discovery }: Parts) {
  const log = new LimitedLog(logger, () => clock.now());
  let askedAt = clock.now();
  let wasLeader = false;
  let gaps: readonly string[] | undefined;
  for (; !member.isStopped; await clock.sleep(POLL_MS)) {
    const { isLeader } = member;
    if (!isLeader) member.reportSecondCluster('');
    const isCalm = !isLeader && gaps?.length === 0;
    const pauseMs = (isCalm ? CALM_TIMEOUTS : SECOND_CLUSTER_TIMEOUTS) * member.electionTimeoutMs;
    const isDue = (isLeader && !wasLeader) || clock.now() >= askedAt + pauseMs;
    wasLeader = isLeader;
    if (!isDue) continue;
    const found = await survey(discovery, member.memberId);
    askedAt = clock.now();
    // Once is not enough: a replica may just be starting.
    member.reportDiscoveryGaps(gaps?.length ? found.gaps.slice(0, MAX_REPORTED_GAPS) : []);
    gaps = found.gaps;
    if (!isLeader) continue;
    // The repaired member may have an address that this cluster does not know.
    if (await isReplaced(member, found.answers, discovery, log)) return member.onReplaced();
    const second = findSecondCluster(member, found);
    member.reportSecondCluster(second?.url ?? '');
    if (second?.cluster === undefined) continue;
    log.error(
      'second cluster',
      { url: second.url, otherClusterId: formatId(second.cluster.clusterId) },
      'discovery shows a second cluster; see docs/how-to/self-managed.md, "A second cluster"',
    );
  }
}

function findSecondCluster(member: Member, found: Survey): Answer | undefined {
  // After a repair, the other remaining members need a moment to notice it.
  const { timeline } = member.incarnations;
  const isEnding = ({ leaderId, cluster }: MemberAnswer) =>
    leaderId === 0n && !!cluster.timeline && isReplacedBy(cluster.timeline, timeline);
  const other = [...found.answers, ...found.withOwnId]
    .filter(hasCluster)
    .filter((answer) => !isEnding(answer))
    .find(({ cluster }) => isEstablished(cluster) && !isSameCluster(cluster, clusterOf(member)));
  // Copies of all data directories have the ids of this cluster.
  return other ?? findDuplicate(member, found);
}
