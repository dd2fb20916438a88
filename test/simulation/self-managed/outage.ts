import type { TestRandom } from '../../support/random.js';
import { assertInvariant } from '../violation.js';
import { request, writeAndRead } from './clients.js';
import type { Replica } from './replica.js';
import type { World } from './world.js';

/** The timeouts of a few calls that were lost, and some elections. */
const SERVED_WITHIN_MS = 30_000;
/** Election timeouts. Long enough for the leader to notice the outage, and to replace voters. */
const OUTAGE_TIMEOUTS = 8;
/** Election timeouts without a commit, in spite of writes, after which the leader must know it. */
const STUCK_TIMEOUTS = 4;

/** What keeps a replica from working until the world is healed. */
export const AFFLICTIONS = {
  down: ({ profile }, replica) => (profile.isTemporary ? replica.pause() : replica.crash('power')),
  'hanging disk': (_, { diskHang }) => diskHang.set(true),
  'large messages lost': ({ links }, { index }) => links.largeMessages[index]?.set(true),
  deaf({ links, replicas }, { index }) {
    for (const other of replicas) links.cut(other.index, index);
  },
  mute({ links, replicas }, { index }) {
    for (const other of replicas) links.cut(index, other.index);
  },
} satisfies Record<string, (world: World, replica: Replica) => void>;

/**
 * Causes an outage of a zone or some replicas, in a world without other faults. If the others are a
 * majority, they must keep serving. Otherwise no member may call the cluster healthy. The caller
 * heals the world afterwards.
 */
export async function runOutage(world: World): Promise<void> {
  const { scheduler, clusters, profile } = world;
  const random = world.random.fork('outage');
  const victims = drawVictims(world, random);
  for (const victim of victims) {
    const name = random.pick(profile.afflictions);
    scheduler.note(`outage: ${name}, ${victim.name}`);
    victim.isHeldDown = true;
    AFFLICTIONS[name](world, victim);
  }
  const others = world.replicas.filter((replica) => !victims.includes(replica));
  const hasMajority = (): boolean => {
    const [cluster, ...more] = clusters.withData;
    return more.length === 0 && cluster?.hasMajority(...victims) === true;
  };

  const checkHealth = healthCheckOf(world);
  const beginMs = scheduler.nowMs;
  const { electionTimeoutMs } = profile.raft;
  const noticedMs = beginMs + OUTAGE_TIMEOUTS * electionTimeoutMs;
  let servedMs = -Infinity;
  const isWaiting = (): boolean => servedMs < noticedMs && hasMajority();
  while (scheduler.nowMs < noticedMs || isWaiting()) {
    assertInvariant(
      scheduler.nowMs < beginMs + SERVED_WITHIN_MS,
      'progress',
      `a majority works without ${victims.map(({ name }) => name).join()}, and serves nobody`,
    );
    void writeAndRead(world, random.pick(others)).then((isServed) => {
      if (isServed) servedMs = scheduler.nowMs;
    });
    checkHealth(random.pick(world.replicas));
    await world.pass(electionTimeoutMs);
  }
  world.count(hasMajority() ? 'outage: a majority went on' : 'outage: of a majority');
}

/** The result must be called once per election timeout, with the replica to ask. */
function healthCheckOf(world: World): (asked: Replica) => void {
  const commits = (): string =>
    world.clusters.established.map(({ invariants }) => invariants.highestCommit).join();
  let [committed, stuckTimeouts] = [commits(), 0];
  return (asked) => {
    if (world.leader) void writeAndRead(world, world.leader);
    if (commits() !== committed) [committed, stuckTimeouts] = [commits(), 0];
    if (stuckTimeouts++ < STUCK_TIMEOUTS) return;
    const before = committed;
    void request(world, asked, async (member) => {
      const health = await member.reporter.recentHealth();
      world.count('outage: asked for the health without commits');
      assertInvariant(
        health === undefined || health.tolerance < 0 || commits() !== before,
        'health',
        `${asked.name} calls a cluster healthy that commits nothing`,
      );
    });
  };
}

/** Never all replicas. */
function drawVictims({ replicas, leader }: World, random: TestRandom): Replica[] {
  const shuffled = random.shuffle(replicas);
  const first = (random.chance(0.3) && leader) || random.pick(replicas);
  const others = shuffled.filter((replica) => replica !== first);
  const neighbours = others.filter(({ zone }) => zone !== '' && zone === first.zone);
  const more = random.chance(0.5) ? neighbours : others.slice(0, random.between(0, 2));
  return [first, ...more].slice(0, others.length);
}
