import { Member } from '../../../src/member/member.js';
import { judge } from '../../../src/member/status/verdict.js';
import { assertInvariant } from '../violation.js';
import { request, runClient, writeAndRead } from './clients.js';
import type { BootstrappedCluster } from './clusters.js';
import { runDeploys } from './deploys.js';
import { setVoters, startFaults } from './faults.js';
import { runOutage } from './outage.js';
import type { Replica } from './replica.js';
import { World, type WorldOptions } from './world.js';

/** The timeouts of a few calls that were lost, and the time to replace a voter. */
const RECOVERY_MS = 60_000;
/**
 * Election timeouts for which a lost voter keeps its vote, if its successor is in a crowded zone.
 */
const ZONE_WAIT_TIMEOUTS = 600;
/** For this time a cluster without a majority is watched. */
const LOST_MAJORITY_MS = 4_000;
/** Election timeouts. Longer than the autopilot waits before it takes a vote away. */
const QUIET_TIMEOUTS = 7;

/**
 * Runs one seed of a self-managed cluster: safety under deploys and faults, and then its recovery
 * without an operator.
 *
 * @throws InvariantViolation
 */
export async function runSelfManagedSeed(options: WorldOptions): Promise<void> {
  const world = new World(options);
  const { profile, random, clusters } = world;
  world.add(profile.replicas, random.pick([10, 300, 2_000]));
  startFaults(world);
  void world.spawn(runClient(world));
  const deploys = world.spawn(runDeploys(world));
  await world.pass(profile.faultsMs);

  world.heal();
  await world.finish('the end of the deploy', deploys, RECOVERY_MS);
  world.add(Math.max(0, world.enoughReplicas - world.replicas.length));
  world.launch();
  if (profile.afflictions.length > 0) {
    // Otherwise the outage meets a cluster that is still recovering.
    if (random.chance(0.5)) await recovers(world);
    await runOutage(world);
    world.heal();
    world.launch();
  }
  if (await recovers(world)) {
    world.count('end: all voters');
  } else if (clusters.withData.length > 1) {
    world.accept('discovery has hidden a cluster');
    world.count('end: several clusters');
  } else {
    const hasFaults = Object.keys(profile.faults).length > 0;
    assertInvariant(
      hasFaults || clusters.established.length > 1,
      'live majority',
      'a deploy without any fault has cost the majority',
    );
    world.count('end: majority lost');
    await world.pass(LOST_MAJORITY_MS);
  }
}

/**
 * Waits until the cluster has all its voters and stays unchanged, and each replica has served a
 * client. Resolves to false if the majority is lost, or there are two clusters.
 */
export async function recovers(world: World): Promise<boolean> {
  const { scheduler, clusters, profile } = world;
  let deadlineMs = scheduler.nowMs + RECOVERY_MS;
  const zoneDeadlineMs = deadlineMs + ZONE_WAIT_TIMEOUTS * profile.raft.electionTimeoutMs;
  const quietMs = QUIET_TIMEOUTS * profile.raft.electionTimeoutMs;
  const served = new Set<Replica>();
  let [changes, changedMs] = [0, scheduler.nowMs];
  for (; ; await world.pass(100)) {
    const [cluster, ...others] = clusters.withData;
    if (others.length > 0 || cluster?.hasMajority() === false) return false;
    // As an operator does when all data are lost.
    if (cluster === undefined) for (const replica of world.replicas) replica.forgetCluster();
    if (cluster && cluster.invariants.changes.length !== changes) {
      [changes, changedMs] = [cluster.invariants.changes.length, scheduler.nowMs];
    }
    const unready = world.replicas.filter(({ isReady }) => !isReady).map(({ name }) => name);
    const flaw = cluster ? flawOfVoters(world, cluster) : 'there is no cluster';
    const isQuiet = scheduler.nowMs - changedMs >= quietMs;
    if (unready.length === 0 && flaw === null) {
      const waiting = world.replicas.filter((replica) => !served.has(replica));
      if (waiting.length === 0 && isQuiet) return true;
      for (const replica of waiting) {
        void writeAndRead(world, replica).then((isServed) => isServed && served.add(replica));
      }
    }
    if (hasKeptTooFewVoters(world)) followAdviceOfStatus(world);
    if (scheduler.nowMs >= deadlineMs && cluster && mayWaitForZone(world, cluster)) {
      world.count('recovery: waited for a zone');
      deadlineMs = zoneDeadlineMs;
    }
    assertInvariant(
      scheduler.nowMs < deadlineMs,
      'all voters',
      `${flaw ?? 'the voters are right'}; ` +
        `not ready: ${unready.join() || 'none'}; ${served.size} have served; quiet: ${isQuiet}`,
    );
  }
}

/** Whether a voter is lost, and its successor could be in the zone of another voter. */
function mayWaitForZone({ replicas }: World, { configuration }: BootstrappedCluster): boolean {
  const isLost = (id: bigint) => !replicas.some(({ process }) => process?.id === id);
  const zones = replicas.map(({ zone }) => zone).filter((zone) => zone !== '');
  return configuration.voters.some(isLost) && new Set(zones).size < zones.length;
}

function settingsOf({ leader }: World) {
  return leader?.serving && Member.inspect(leader.serving).context.kv().settings;
}

/**
 * If the options differ when a cluster records its first setting, it keeps its present number of
 * voters. That number is too low if initial members were lost or have left by then.
 */
function hasKeptTooFewVoters(world: World): boolean {
  const { misconfigured, askedVoters, profile } = world;
  const { voters = 0, agreedVotersOption } = settingsOf(world) ?? {};
  if (misconfigured === null || voters === 0 || askedVoters.has(voters)) return false;
  // The cluster must not have taken the number from the option of one replica.
  const isPresentNumber = voters !== misconfigured.voters || voters === world.votersBeforeSetting;
  return isPresentNumber && voters === agreedVotersOption && voters < profile.voters;
}

/** An operator corrects the number of voters, but only if `raftkv status` warns of it. */
function followAdviceOfStatus(world: World): void {
  const leader = world.leader!;
  void request(world, leader, async (member) => {
    const { findings } = judge(await member.reporter.describeMembers(), member.voterCount);
    if (!findings.some(({ code }) => code === 'VOTERS_OPTION')) return;
    world.accept('a new cluster has kept too few voters');
    setVoters(world, leader, world.votersOption);
  });
}

/** Null if the right number of voters runs, and no swap would spread them better over the zones. */
function flawOfVoters(world: World, { configuration }: BootstrappedCluster): string | null {
  const { replicas, askedVoters, misconfigured, profile } = world;
  const { voters, outgoingVoters } = configuration;
  const wanted = profile.isStatic ? profile.voters : (settingsOf(world)?.voters ?? 0);
  // A cluster with one member treats the option of that member as the option of all members.
  const isAskedFor =
    askedVoters.has(wanted) || (askedVoters.has(1) && wanted === misconfigured?.voters);
  if (!isAskedFor) {
    return `the cluster wants ${wanted} voters, and nobody has asked for that`;
  }
  if (outgoingVoters) return 'a membership change is in progress';
  const running = replicas.filter(({ process }) => process?.member && voters.includes(process.id));
  const possible = Math.min(wanted, replicas.length - 1 + (replicas.length % 2));
  if (running.length < possible || voters.length > wanted) {
    return `${running.length} of ${voters.length} voters are running, but the target is ${wanted}`;
  }
  // Without a zone, a replica has a host of its own.
  const votersWith = (candidate: Replica): number =>
    running.filter(
      (voter) => voter === candidate || (voter.zone !== '' && voter.zone === candidate.zone),
    ).length;
  const most = Math.max(...running.map(votersWith));
  const better = replicas.find(
    (candidate) => !running.includes(candidate) && votersWith(candidate) + 1 < most,
  );
  return better ? `a zone has ${most} voters, and ${better.name} has no vote` : null;
}
