import { MemberError } from '../../../src/member/errors.js';
import { assertInvariant } from '../violation.js';
import { setVoters } from './faults.js';
import { calm } from './profile.js';
import { replaceByHand } from './replace-by-hand.js';
import type { Replica } from './replica.js';
import { World, type WorldOptions } from './world.js';

/** Much longer than a process listens, and than a caller must claim a leader. */
const WATCH_MS = 5_000;

/**
 * Runs one seed of a cluster that has grown, and whose initial members then lose their disks. If
 * the others can reach them, they never start a second cluster. Otherwise they end it later.
 *
 * @throws InvariantViolation
 */
export async function runFounderSeed(options: WorldOptions): Promise<void> {
  // The checks of consensus cannot tell apart two clusters that have the same ID.
  const world = new World({ ...options, checksConsensus: false }, (random) => {
    const isStatic = random.chance(0.6);
    const voters = isStatic ? random.pick([1, 1, 3]) : 1;
    return { ...calm, isStatic, voters, replicas: voters };
  });
  const { random } = world;
  const founders = await startAndGrow(world);
  const { timelineId } = world.leader!.serving!;
  const isInSecondCluster = ({ serving }: Replica) =>
    serving?.isLeader === true && ![0n, timelineId].includes(serving.timelineId);
  const assertOneCluster = async (when: string) => {
    for (let ms = 0; ms < WATCH_MS; ms += 50) {
      const isSplit = world.replicas.some(isInSecondCluster);
      assertInvariant(!isSplit, 'one cluster', `a second cluster runs ${when}`);
      await world.pass(50);
    }
  };

  const emptied = founders.slice(0, 2);
  const others = world.replicas.filter((replica) => !founders.includes(replica));
  for (const founder of founders) founder.crash('power');
  for (const founder of emptied) founder.loseData();
  world.isExpected = (replica, error) =>
    emptied.includes(replica) && error instanceof MemberError && error.code === 'MEMBER_DATA_LOST';
  await world.pass(random.logUniform(1, 3_000));
  // Calls that come late count only if the callers have a leader.
  const isCutOff = others.length > founders.length && random.chance(0.5);
  if (isCutOff) for (const other of others) other.pause();
  for (const founder of emptied) founder.bootAfter(random.real(0, 500));
  if (!isCutOff) return assertOneCluster('although the first one has called');

  await world.until('a second cluster', () => emptied.some(isInSecondCluster));
  for (const other of others) other.resume();
  await world.until('the end of the second cluster', () => !emptied.some(isInSecondCluster));
  for (const other of others) other.crash();
  await assertOneCluster('after a restart');
  world.count('end: a second cluster has stopped');
}

/** Returns the initial members. Their options name none of the members that were added. */
async function startAndGrow(world: World): Promise<Replica[]> {
  const { profile, random, addresses } = world;
  const founders = world.addListed(10);
  for (const founder of founders) founder.keepInitialCluster();
  await world.untilReady();
  const { cluster } = world.leader!.process!;
  const added = world.add(random.pick([2, 4]));
  for (const replica of added) {
    addresses.assign(replica);
    replica.isHeldDown = profile.isStatic;
    for (const founder of founders) founder.hiddenUrls.add(replica.url);
  }
  world.phase = 'healed';
  if (profile.isStatic) {
    void world.spawn(replaceByHand(world, () => cluster));
  } else {
    await world.untilReady();
    setVoters(world, world.leader!, world.replicas.length);
  }
  const isVoter = ({ isReady, serving }: Replica) => isReady && serving!.consensus.isVoter;
  await world.until('all are voters', () => world.replicas.every(isVoter));
  await world.pass(1_000);
  world.phase = 'faults';
  return founders;
}
