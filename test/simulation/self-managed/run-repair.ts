import type { TestRandom } from '../../support/random.js';
import { assertInvariant } from '../violation.js';
import { request, runClient } from './clients.js';
import type { BootstrappedCluster } from './clusters.js';
import { startFaults } from './faults.js';
import { calm, drawProfile, type Profile } from './profile.js';
import { replaceByHand } from './replace-by-hand.js';
import type { Replica } from './replica.js';
import { recovers } from './run-seed.js';
import { World, type WorldOptions } from './world.js';

/** These faults destroy no data and hide no address, so only a repair begins a second cluster. */
const REPAIR_FAULTS: (keyof Profile['faults'])[] = [
  'crash',
  'crash of a replica that is not ready',
  'crash of the leader',
  'power failure of all',
  'pause',
  'hanging disk',
  'isolation',
  'partition',
  'one-way partition',
];

function drawRepair(random: TestRandom): Profile {
  const drawn = drawProfile(random);
  const voters = random.pick([3, 3, 5]);
  const faults = REPAIR_FAULTS.filter(() => random.chance(0.3));
  const spares = random.below(3);
  const isStatic = random.chance(0.35);
  return {
    ...drawn,
    ...(isStatic && { isStatic, addressChange: 0 }),
    voters,
    replicas: isStatic ? voters : voters + spares,
    isTemporary: false,
    discovery: { ...calm.discovery, failure: drawn.discovery.failure },
    faults: Object.fromEntries(faults.map((name) => [name, random.logUniform(1_000, 6_000)])),
    ambush: faults.length > 0 ? random.pick([0, 0.3, 0.5]) : 0,
    faultsMs: random.logUniform(3_000, 8_000),
  };
}

/**
 * Runs one seed in which a cluster, static or self-managed, loses its majority, permanently or
 * temporarily, and an impatient operator repairs it whenever a member agrees. In the end all
 * replicas must serve the last timeline, at revisions above those of all earlier ones.
 *
 * @throws InvariantViolation
 */
export async function runRepairSeed(options: WorldOptions): Promise<void> {
  const world = new World(options, drawRepair);
  const { profile, random, clusters } = world;
  const replicas = world.addListed(10);
  // All replicas must agree at the same moment. While lookups fail, that has no time limit.
  world.addresses.faults = { ...profile.discovery, failure: 0 };
  await world.untilReady();
  world.addresses.faults = profile.discovery;
  const latest = (): BootstrappedCluster => clusters.established[0]!.latestDescendant;
  // As in etcd, empty static members that are cut off would otherwise bootstrap a second cluster.
  for (const replica of replicas) replica.clusterState = 'existing';
  if (profile.isStatic) void world.spawn(replaceByHand(world, latest));
  startFaults(world);
  void world.spawn(runClient(world));
  void world.spawn(runOperator(world, latest));
  await world.pass(random.real(0, profile.faultsMs / 2));
  await causeDisaster(world, latest);
  await world.pass(profile.faultsMs / 2);

  world.heal();
  world.launch();
  const isJoined = ({ isReady, process }: Replica) => isReady && process?.cluster === latest();
  const hasCopy = () =>
    latest().remaining.some((survivor) => survivor.disk.lastIndex && !survivor.isDamaged);
  const isComplete = () =>
    latest().hasMajority() &&
    (!profile.isStatic || latest().configuration.voters.length === replicas.length);
  const isOver = () => !hasCopy() || (replicas.every(isJoined) && isComplete());
  await world.until('all replicas in the last timeline', isOver);
  world.phase = 'ending';
  if (!hasCopy()) return world.count('end: no intact copy');
  const isRecovered = await recovers(world);
  assertInvariant(isRecovered, 'one cluster', `${clusters.withData.length} clusters remain`);
  for (let child = latest(); child.parent; child = child.parent) child.checkRaise();
  const kind = profile.isStatic ? 'static' : 'self-managed';
  world.count(`end: ${kind}, ${latest().parent ? 'repaired' : 'needed no repair'}`);
}

/** Takes away a majority of the voters, in every third seed while their votes move. */
async function causeDisaster(world: World, latest: () => BootstrappedCluster): Promise<void> {
  const { random, links, replicas, scheduler } = world;
  const hasVote = ({ process }: Replica) =>
    latest().configuration.voters.includes(process?.id ?? 0n);
  const voters = random.shuffle(replicas.filter(hasVote));
  if (random.chance(0.3) && voters.length < replicas.length) {
    voters[0]?.crash();
    const isJoint = ({ serving }: Replica) => !!serving?.consensus.configuration.outgoingVoters;
    await scheduler.run(scheduler.nowMs + 3_000, () => replicas.some(isJoint));
    await world.pass(random.logUniform(0.1, 10));
  }
  const lost = voters.slice(0, Math.floor(voters.length / 2) + 1);
  const isCutOff = random.chance(0.3);
  scheduler.note(`disaster: ${lost.map(({ name }) => name).join()}`);
  if (isCutOff) return links.split(lost.map(({ index }) => index));
  for (const replica of lost) {
    replica.crash('power');
    const fate = random.pick(['lost', 'damaged', 'away']);
    world.count(`disaster: a voter is ${fate}`);
    if (fate === 'lost') replica.loseData();
    else if (fate === 'damaged') replica.damageLog();
    else replica.isHeldDown = true;
    replica.bootAfter(random.real(0, 2_000));
  }
}

/** Knows the last timeline, and waits for the outcome of a repair before it begins another one. */
async function runOperator(world: World, latest: () => BootstrappedCluster): Promise<void> {
  const random = world.random.fork('operator');
  let repairing: Replica | undefined;
  for (; world.phase !== 'ending'; await world.sleep(random.exponential(300))) {
    if (repairing?.process && !repairing.serving && !repairing.process.isDamaged) continue;
    repairing = undefined;
    const replica = random.pick(world.replicas);
    void request(world, replica, async (member) => {
      const { refusal } = await member.repair.plan();
      const isWanted = world.phase === 'faults' || !latest().hasMajority();
      if (refusal !== '' || repairing || replica.process?.cluster !== latest() || !isWanted) return;
      repairing = replica;
      const { outgoingVoters } = member.consensus.configuration;
      world.count(outgoingVoters ? 'repair: during a joint change' : 'repair: requested');
      replica.repair();
    });
  }
}
