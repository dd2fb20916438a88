import type { TestRandom } from '../../support/random.js';
import { assertInvariant } from '../violation.js';
import { runClient } from './clients.js';
import { startFaults } from './faults.js';
import { calm, drawProfile, type Profile } from './profile.js';
import { recovers } from './run-seed.js';
import { World, type WorldOptions } from './world.js';

/** These faults destroy no data and hide no address, so they never justify split brain. */
const BOOTSTRAP_FAULTS: (keyof Profile['faults'])[] = [
  'crash',
  'crash of a replica that is not ready',
  'power failure of all',
  'pause',
  'isolation',
  'partition',
  'one-way partition',
];

function drawBootstrap(random: TestRandom): Profile {
  const drawn = drawProfile(random);
  const isStatic = random.chance(0.6);
  const faults = BOOTSTRAP_FAULTS.filter(() => random.chance(0.5));
  return {
    ...drawn,
    isStatic,
    hasBackups: random.chance(0.6),
    replicas: isStatic ? drawn.voters : drawn.replicas,
    isTemporary: false,
    addressChange: 0,
    discovery: { ...calm.discovery, failure: drawn.discovery.failure },
    faults: Object.fromEntries(faults.map((name) => [name, random.logUniform(300, 4_000)])),
    ambush: faults.length > 0 ? random.pick([0.2, 0.5]) : 0,
    faultsMs: random.logUniform(500, 5_000),
  };
}

/**
 * Runs one seed of the beginning of a cluster, static or self-managed, empty or from backups. After
 * all faults, exactly one cluster must serve, with the newest intact backup.
 *
 * @throws InvariantViolation
 */
export async function runBootstrapSeed(options: WorldOptions): Promise<void> {
  const world = new World(options, drawBootstrap);
  const { profile, random, clusters } = world;
  const replicas = world.addListed(random.pick([10, 300, 2_000]));
  const late = replicas.length > 2 && random.chance(0.3) ? random.pick(replicas) : undefined;
  if (late) late.isHeldDown = true;
  startFaults(world);
  void world.spawn(runClient(world));
  await world.pass(profile.faultsMs);

  world.heal();
  if (late && profile.isStatic && !profile.hasBackups) {
    late.isHeldDown = true;
    world.launch();
    await world.untilReady(replicas.filter((replica) => replica !== late));
    late.isHeldDown = false;
    world.count('end: a majority has started without a member');
  }
  world.launch();
  const isRecovered = await recovers(world);
  const { length } = clusters.established;
  assertInvariant(isRecovered && length === 1, 'one cluster', `${length} clusters began`);

  const intact = replicas.flatMap(({ backups }) => backups).filter(({ isDamaged }) => !isDamaged);
  const newest = Math.max(0, ...intact.map(({ revision }) => revision));
  const restored = clusters.established[0]?.backupRevision;
  assertInvariant(
    restored === newest,
    'newest backup',
    `the cluster began with revision ${restored} of the backups, and not with ${newest}`,
  );
  world.count(
    `end: ${profile.isStatic ? 'static' : 'self-managed'}, ${newest ? 'restored' : 'empty'}`,
  );
}
