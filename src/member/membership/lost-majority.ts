import { FIRST_COMMAND_VERSION } from '../../kv/commands.js';
import { formatId } from '../../lib/ids.js';
import { memberIdsOf } from '../../raft/messages.js';
import { hasQuorum, hasVote } from '../../raft/node.js';
import type {
  DescribedMember,
  MemberStatus,
  RepairResponse,
} from '../../rpc/generated/raftkv.status.js';
import type { MemberContext } from '../context.js';
import { MemberError } from '../errors.js';
import { remedyFor } from '../status/findings.js';
import { judge } from '../status/verdict.js';

/** Election timeouts without a leader until the first report, and between two reports. */
const FIRST_REPORT_TIMEOUTS = 5;
const NEXT_REPORT_TIMEOUTS = 60;
/** Election timeouts for which a member may be silent after it has announced a repair. */
const REPAIR_TIMEOUTS = 60;

export const LOST_MAJORITY_REMEDY = `To recover, ${remedyFor('NO_MAJORITY')}.`;

/** A member stops with this reason to be started again, as the only member of a new cluster. */
export class RestartForRepair extends MemberError {
  constructor() {
    super('MEMBER_STOPPED', 'restarting the member to repair its cluster');
  }
}

/** The names of the voters that do not answer. */
export function missingVoters(members: readonly DescribedMember[]): string[] {
  return members
    .filter(({ isLearner, status }) => !isLearner && status === undefined)
    .map(({ id, name }) => name || formatId(id));
}

/**
 * Reports a lost majority. Only an operator may repair the cluster, because the missing voters may
 * merely be partitioned and continue without this member.
 */
export async function runMajorityCheck(
  context: MemberContext,
  reporter: { describeMembers(): Promise<readonly DescribedMember[]> },
): Promise<void> {
  const { clock, logger, electionTimeoutMs, heartbeatIntervalMs, consensus } = context;
  const after = (timeouts: number) => clock.now() + timeouts * electionTimeoutMs;
  let dueAt = after(FIRST_REPORT_TIMEOUTS);
  while (!consensus.isStopped) {
    // If the log is empty, the other members may simply not have started yet.
    if (consensus.hasActiveLeader() || consensus.log.lastIndex === 0) {
      dueAt = after(FIRST_REPORT_TIMEOUTS);
    } else if (clock.now() >= dueAt) {
      const members = await reporter.describeMembers();
      const missing = missingVoters(members);
      const isLost = missing.length > 0 && judge(members).summary.code === 'NO_MAJORITY';
      if (isLost && !consensus.isStopped) {
        const fields = { missing, index: consensus.log.lastIndex, remedy: LOST_MAJORITY_REMEDY };
        logger.error(fields, 'no majority of the voters answers');
      }
      dueAt = after(isLost ? NEXT_REPORT_TIMEOUTS : FIRST_REPORT_TIMEOUTS);
    }
    await clock.sleep(heartbeatIntervalMs);
  }
}

/** A member that answers. */
interface Survivor {
  readonly id: bigint;
  readonly status: MemberStatus;
}

/** See StatusReporter. */
interface RepairReporter {
  ownRepairs: number;
  readonly removalKnownBy?: bigint | undefined;
  readonly announcedRepairs: ReadonlyMap<bigint, number>;
  ask(peer: bigint): Promise<MemberStatus | undefined>;
}

/**
 * See `MemberApi.announceRepair`. A member announces its repair before it queries the others. So if
 * two members that can reach each other both start a repair, at least one learns of the other's
 * repair and refuses.
 *
 * @throws MemberError MEMBER_STOPPED
 */
export async function announceRepair(
  context: MemberContext,
  reporter: RepairReporter,
): Promise<RepairResponse> {
  reporter.ownRepairs++;
  const plan = await planRepair(context, reporter);
  if (plan.refusal !== '') reporter.ownRepairs--;
  return plan;
}

/** See `MemberApi.planRepair`. @throws MemberError MEMBER_STOPPED */
export async function planRepair(
  context: MemberContext,
  reporter: RepairReporter,
): Promise<RepairResponse> {
  const { clusterId, memberId, name, consensus, kv, clock, electionTimeoutMs } = context;
  const { configuration } = consensus;
  const { voters, learners } = configuration;
  const isAsking = kv().members().length > 0 && !consensus.hasActiveLeader();
  const peers = isAsking ? [...voters, ...learners].filter((id) => id !== memberId) : [];
  const answers = await Promise.all(peers.map((id) => reporter.ask(id)));
  if (consensus.isStopped) throw new MemberError('MEMBER_STOPPED', 'the member has stopped');
  const survivors = peers.flatMap((id, at) => (answers[at] ? { id, status: answers[at] } : []));
  const missing = peers.filter((id, at) => !answers[at] && hasVote(configuration, id));
  const outdated = peers.filter((id) => kv().member(id)?.commandVersion === FIRST_COMMAND_VERSION);
  const since = clock.now() - REPAIR_TIMEOUTS * electionTimeoutMs;
  const isRestarting = (id: bigint) => (reporter.announcedRepairs.get(id) ?? -Infinity) > since;
  const rival = peers.find((id, at) => answers[at]?.isRepairing ?? isRestarting(id));
  return {
    clusterId,
    memberId,
    name,
    isSelfManaged: context.selfManagement !== undefined,
    revision: kv().revision,
    unappliedEntries: consensus.log.lastIndex - consensus.lastApplied,
    missing: missing.map((id) => nameOf(context, id)).sort(),
    survivors: survivors.map(({ id }) => nameOf(context, id)).sort(),
    outdated: outdated.map((id) => nameOf(context, id)).sort(),
    betterEndpoints: [],
    ...judgeRepair(context, survivors, rival, reporter.removalKnownBy),
  };
}

/** @param rival another member that repairs the cluster */
function judgeRepair(
  context: MemberContext,
  survivors: readonly Survivor[],
  rival: bigint | undefined,
  removalKnownBy: bigint | undefined,
): { refusal: string; betterEndpoints?: readonly string[] } {
  const { memberId, name, consensus, kv } = context;
  const { configuration, log } = consensus;
  const isMember = memberIdsOf(configuration).includes(memberId);
  if (!isMember || kv().members().length === 0) {
    return { refusal: `${name} was removed, or has no usable data; use another member` };
  }
  if (consensus.hasActiveLeader() || survivors.some(({ status }) => status.leaderId !== 0n)) {
    return { refusal: 'the cluster has a leader; see `raftkv status`' };
  }
  // That peer refuses the connections of this member, so it is not among the survivors.
  if (removalKnownBy !== undefined) {
    const peer = nameOf(context, removalKnownBy);
    return { refusal: `${peer} knows that ${name} was removed; repair there, or stop ${peer}` };
  }
  if (rival !== undefined) {
    const advice = 'if that fails, try again at one member only';
    return { refusal: `a repair has also begun at ${nameOf(context, rival)}; ${advice}` };
  }
  const isAnswering = (voter: bigint) =>
    voter === memberId || survivors.some(({ id }) => id === voter);
  if (hasQuorum(configuration, isAnswering)) {
    return { refusal: 'a majority of the voters answers, and can elect a leader' };
  }
  // The log that would win an election has all committed entries that the others have (§5.4.1).
  let best = { id: memberId, term: log.lastTerm, index: log.lastIndex };
  for (const { id, status } of survivors) {
    const { lastLogTerm: term, lastLogIndex: index } = status;
    if (term > best.term || (term === best.term && index > best.index)) best = { id, term, index };
  }
  if (best.id === memberId) return { refusal: '' };
  const better = nameOf(context, best.id);
  return {
    refusal: `${better} has later data than ${name}; repair the cluster there, or stop ${better}`,
    betterEndpoints: kv().member(best.id)?.clientURLs ?? [],
  };
}

function nameOf({ kv }: MemberContext, id: bigint): string {
  return kv().member(id)?.name || formatId(id);
}
