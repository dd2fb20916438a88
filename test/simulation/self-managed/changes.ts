import { Member } from '../../../src/member/member.js';
import { voterSets } from '../../../src/raft/configuration.js';
import type { Configuration, MemberId } from '../../../src/raft/messages.js';
import { MAX_OVERTAKEN_MS } from '../../../src/testing/simulation/links.js';
import { assertInvariant } from '../violation.js';
import type { MemberProcess } from './clusters.js';
import type { World } from './world.js';

/**
 * No leader can know at once that a member has failed or recovered. Its latest evidence may be this
 * many election timeouts old, and older if the network has delayed it.
 */
const UNNOTICED_TIMEOUTS = 1.5;

/** Whether a member stores the entries of a leader. 'either': the leader may believe both. */
type Truth = 'works' | 'fails' | 'either';

/**
 * Checks a change that `leader` has just appended against what the simulation knows about the
 * processes, disks and links.
 */
export function checkChange(
  world: World,
  leader: MemberProcess,
  before: Configuration,
  after: Configuration,
): void {
  const { cluster } = leader;
  const members = [...after.voters, ...after.learners];
  const isStepOfVoters = textOf(before) !== textOf(after);
  const isRemoved = (id: MemberId) => cluster.removedByHand.has(id) && !members.includes(id);
  const isByHand = world.profile.isStatic || before.voters.some(isRemoved);
  // The second half of a joint change is predetermined, and only removes a condition.
  if (!isStepOfVoters || isByHand || before.outgoingVoters) return;
  world.count('change: of the voters');
  const describe = (problem: string): string => {
    const truths = members.map((id) => {
      const process = cluster.processes.get(id);
      return `${shortId(id)} ${process?.replica.name ?? '-'} ${truthOf(world, leader, process)}`;
    });
    const change = `from ${textOf(before)} to ${textOf(after)}`;
    return `${leader.name} changes the voters ${change}: ${problem} (${truths.join(', ')})`;
  };

  const { length } = after.voters;
  const isOdd = length % 2 === 1;
  assertInvariant(isOdd, 'number of voters', describe('their number is even'));
  const isLeft = before.voters.some((id) => cluster.processes.get(id)?.isLeaving);
  if (isLeft && Member.inspect(leader.member!).context.kv().settings.voters === 0) {
    world.votersBeforeSetting = length;
  }
  // An even number of voters, which an operator has left behind, decreases by one.
  const isEnough = isLeft || length >= Math.min(before.voters.length, ...world.askedVoters) - 1;
  assertInvariant(isEnough, 'number of voters', describe('nobody has asked for fewer'));

  // After a pause, the leader reads replies of any age.
  if (leader.condition.changedMs > unnoticedSinceMs(world)) return;
  const cases = possibleCases(world, leader, [...new Set([...before.voters, ...after.voters])]);
  const canCommit = cases.filter((working) => failureTolerance(after, working) >= 0);
  assertInvariant(canCommit.length > 0, 'live majority', describe('no majority works'));
  const isAskedFor = length < before.voters.length && world.askedVoters.has(length);
  assertInvariant(
    isAskedFor ||
      canCommit.some(
        (working) => failureTolerance(after, working) >= failureTolerance(before, working),
      ),
    'tolerance',
    describe('the cluster survives fewer failures'),
  );
}

/** How many further voters may fail. Negative if no majority works. */
function failureTolerance(configuration: Configuration, working: readonly MemberId[]): number {
  const ofSet = (voters: readonly MemberId[]): number =>
    voters.filter((id) => working.includes(id)).length - (Math.floor(voters.length / 2) + 1);
  return Math.min(...voterSets(configuration).map(ofSet));
}

/** Each set of working members that the leader may believe in. */
function possibleCases(world: World, leader: MemberProcess, ids: MemberId[]): MemberId[][] {
  let cases: MemberId[][] = [[]];
  for (const id of ids) {
    const truth = truthOf(world, leader, leader.cluster.processes.get(id));
    const withIt = cases.map((working) => [id, ...working]);
    cases = { works: withIt, fails: cases, either: [...cases, ...withIt] }[truth];
  }
  return cases;
}

/** A member that was asked to stop may count as gone. That is the allowance for leaving. */
function truthOf(world: World, leader: MemberProcess, member: MemberProcess | undefined): Truth {
  if (member === undefined) return 'fails';
  const { replica, condition, index } = member;
  const conditions = [condition, replica.diskHang, ...world.links.between(leader.index, index)];
  const known = conditions.filter(({ changedMs }) => changedMs <= unnoticedSinceMs(world));
  if (known.some(({ isFaulty }) => isFaulty)) return 'fails';
  return known.length < conditions.length || member.isStopping ? 'either' : 'works';
}

function unnoticedSinceMs({ scheduler, profile }: World): number {
  const delayMs = profile.network.reorder > 0 ? MAX_OVERTAKEN_MS : 0;
  return scheduler.nowMs - delayMs - UNNOTICED_TIMEOUTS * profile.raft.electionTimeoutMs;
}

function textOf(configuration: Configuration): string {
  return voterSets(configuration)
    .map((voters) => `{${voters.map(shortId).join(' ')}}`)
    .join(' and ');
}

function shortId(id: MemberId): string {
  return id.toString(16).slice(0, 4);
}
