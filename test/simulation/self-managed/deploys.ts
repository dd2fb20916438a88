import type { TestRandom } from '../../support/random.js';
import type { Replica } from './replica.js';
import type { World } from './world.js';

const MAX_SCALE = 7;
export const VOTER_COUNTS = [1, 3, 5];

/** What an orchestrator does, within the assumptions of docs/how-to/self-managed.md. */
export const DEPLOYS = {
  /** Surplus replicas stop all at once, as in a StatefulSet with parallel management. */
  async scale(world, random) {
    const { wanted, profile } = world;
    const count = random.between(profile.isTemporary ? 1 : world.enoughReplicas, MAX_SCALE);
    if (count > wanted.length) world.add(count - wanted.length, 300);
    else await retire(world, random.shuffle(wanted).slice(count));
  },
  /** All but a few stop at once, and the voters are among them. */
  async 'mass stop'(world, random) {
    if (world.wanted.length < MAX_SCALE) world.add(random.between(4, MAX_SCALE), 300);
    if (!(await untilReady(world))) return;
    const isLearner = ({ serving }: Replica) => Number(serving?.status().isLearner === true);
    const learnersFirst = random.shuffle(world.wanted).sort((a, b) => isLearner(b) - isLearner(a));
    await retire(world, learnersFirst.slice(world.enoughReplicas));
  },
  'rolling restart': restartInTurn,
  async 'new value of --voters'(world, random) {
    world.votersOption = random.pick(VOTER_COUNTS);
    world.askedVoters.add(world.votersOption);
    world.add(Math.max(0, world.votersOption - world.wanted.length), 300);
    await restartInTurn(world, random);
  },
  async 'restart of all'({ wanted, profile }, random) {
    if (!profile.isTemporary) await Promise.all(wanted.map((replica) => restart(replica, random)));
  },
  async 'replacement with a spare'(world, random) {
    for (const replica of random.shuffle(world.wanted)) {
      if (world.phase !== 'faults' || world.add(1).length === 0) return;
      if (await untilReady(world)) await retire(world, [replica]);
    }
  },
  async 'replacement without a spare'(world, random) {
    for (const replica of random.shuffle(world.wanted)) {
      if (!(await untilReady(world)) || !canSpareOne(world)) return;
      await retire(world, [replica]);
      world.add(1, 300);
    }
  },
  async 'blue and green'(world) {
    const blue = world.wanted;
    const green = world.add(Math.min(blue.length, MAX_SCALE), 300);
    if (await untilReady(world)) await retire(world, blue.slice(0, green.length));
  },
} satisfies Record<string, (world: World, random: TestRandom) => Promise<void>>;

/** Runs one deploy after the other, until the first phase ends. */
export async function runDeploys(world: World): Promise<void> {
  const random = world.random.fork('deploys');
  const { deploys } = world.profile;
  while (deploys.length > 0 && (await untilReady(world))) {
    const name = random.pick(deploys);
    world.count(`deploy: ${name}`);
    world.scheduler.note(`deploy: ${name}`);
    await DEPLOYS[name](world, random);
    await world.sleep(random.logUniform(10, 1_000));
  }
}

/** Resolves to false if the first phase ends before all replicas are ready. */
async function untilReady(world: World): Promise<boolean> {
  const { scheduler, profile } = world;
  const deadlineMs = scheduler.nowMs + profile.readyWithinMs;
  while (world.phase === 'faults') {
    if (scheduler.nowMs > deadlineMs || world.wanted.every(({ isReady }) => isReady)) return true;
    await world.sleep(40);
  }
  return false;
}

/** Whether the cluster survives a replica that stops and does not return with its data. */
function canSpareOne({ wanted, profile, enoughReplicas }: World): boolean {
  return wanted.length > (profile.isTemporary || enoughReplicas === 1 ? 1 : 2);
}

async function restartInTurn(world: World, random: TestRandom): Promise<void> {
  for (const replica of random.shuffle(world.wanted)) {
    if (!(await untilReady(world)) || !canSpareOne(world)) return;
    await restart(replica, random);
  }
}

async function restart(replica: Replica, random: TestRandom): Promise<void> {
  await replica.terminate();
  replica.bootAfter(random.logUniform(10, 1_500));
}

async function retire(world: World, replicas: readonly Replica[]): Promise<void> {
  const retireOne = async (replica: Replica): Promise<void> => {
    replica.isDoomed = true;
    await world.sleep(world.random.real(0, 30));
    await replica.terminate();
    world.delete(replica);
  };
  await Promise.all(replicas.map(retireOne));
}
