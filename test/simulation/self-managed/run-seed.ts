import { MemberError } from '../../../src/member/errors.js';
import { PutRequest } from '../../../src/rpc/generated/etcdserverpb.js';
import { perfectNetwork } from '../../../src/testing/simulation/links.js';
import { assertInvariant } from '../violation.js';
import { runDeploys } from './deploys.js';
import { startFaults } from './faults.js';
import type { Replica } from './replica.js';
import { World, type WorldOptions } from './world.js';

/** The timeouts of a few calls that were lost, and the time to replace a voter. */
const RECOVERY_MS = 60_000;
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
  world.scheduler.note(JSON.stringify(profile));
  world.add(profile.replicas, random.pick([10, 300, 2_000]));
  startFaults(world);
  void world.spawn(runClient(world));
  const deploys = world.spawn(runDeploys(world));
  await world.pass(profile.faultsMs);

  heal(world);
  await world.finish('the end of the deploy', deploys, RECOVERY_MS);
  world.add(Math.max(0, profile.voters - world.replicas.length));
  for (const replica of world.replicas) replica.launch();
  if (await recovers(world)) {
    world.count('end: all voters');
  } else if (clusters.withData.length > 1) {
    world.count('end: discovery has hidden a cluster');
  } else {
    const hasFaults = Object.keys(profile.faults).length > 0;
    assertInvariant(
      hasFaults || clusters.established.length > 1,
      'live majority',
      () => 'a deploy without any fault has cost the majority',
    );
    world.count('end: majority lost');
    await world.pass(LOST_MAJORITY_MS);
  }
}

function heal(world: World): void {
  const { links, addresses } = world;
  world.scheduler.note('healed');
  world.phase = 'healed';
  links.repairAll();
  links.faults = { ...perfectNetwork };
  addresses.faults = { ...addresses.faults, omission: 0, failure: 0 };
  for (const replica of world.replicas) {
    replica.hiddenUrls.clear();
    replica.resume();
  }
}

/**
 * Waits until the cluster has all its voters and stays unchanged, and each replica has served a
 * client. Resolves to false if the majority is lost, or there are two clusters.
 */
async function recovers(world: World): Promise<boolean> {
  const { scheduler, clusters, profile } = world;
  const deadlineMs = scheduler.nowMs + RECOVERY_MS;
  const quietMs = QUIET_TIMEOUTS * profile.raft.electionTimeoutMs;
  const served = new Set<Replica>();
  let [changes, changedMs] = [0, scheduler.nowMs];
  for (; ; await world.pass(100)) {
    const [cluster, ...others] = clusters.withData;
    if (others.length > 0 || cluster?.hasMajority() === false) return false;
    if (cluster && cluster.invariants.changes.length !== changes) {
      [changes, changedMs] = [cluster.invariants.changes.length, scheduler.nowMs];
    }
    const unready = world.replicas.filter(({ isReady }) => !isReady).map(({ name }) => name);
    const voters = cluster?.configuration.voters ?? [];
    const running = voters.filter((id) => cluster?.processes.get(id)?.member);
    const isComplete = running.length === profile.voters && voters.length === profile.voters;
    const isQuiet = scheduler.nowMs - changedMs >= quietMs;
    if (unready.length === 0 && isComplete) {
      const waiting = world.replicas.filter((replica) => !served.has(replica));
      if (waiting.length === 0 && isQuiet) return true;
      for (const replica of waiting) {
        void writeAndRead(world, replica).then((isServed) => isServed && served.add(replica));
      }
    }
    assertInvariant(
      scheduler.nowMs < deadlineMs,
      'all voters',
      () =>
        `${running.length} of ${voters.length} voters run, wanted are ${profile.voters}; ` +
        `not ready: ${unready.join() || 'none'}; ${served.size} have served; quiet: ${isQuiet}`,
    );
  }
}

async function runClient(world: World): Promise<void> {
  const random = world.random.fork('client');
  while (world.phase === 'faults') {
    if (world.replicas.length > 0) void writeAndRead(world, random.pick(world.replicas));
    await world.sleep(random.exponential(200));
  }
}

/**
 * The oracle checks that the read shows every write that was acknowledged. Resolves to whether both
 * have succeeded, and never if the member ends first.
 */
function writeAndRead(world: World, { process, serving }: Replica): Promise<boolean> {
  return new Promise((resolve) => {
    if (!process || !serving) return resolve(false);
    const { oracle } = process.cluster;
    const request = async (): Promise<void> => {
      await oracle.write(serving, 'put', PutRequest.encode({ key: `k${world.random.below(4)}` }));
      await oracle.read(serving, { key: '\0', rangeEnd: '\0' });
      world.count('answered: write and read');
    };
    world.scheduler.afterOn(process, process.boot, 0.5, 'client request', () => {
      request().then(
        () => resolve(true),
        (error: Error) =>
          error instanceof MemberError ? resolve(false) : world.scheduler.fail(error),
      );
    });
  });
}
