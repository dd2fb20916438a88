// The rare limits that the checks of an operator's mistakes accept, step by step.
import assert from 'node:assert/strict';
import { test } from 'node:test';
import type { VolumeImage } from '../faulty-volume.js';
import type { Ledger } from './ledger.js';
import type { Limit } from './limits.js';
import { calm, type Profile } from './profile.js';
import type { Replica } from './replica.js';
import { type Mistake, runMistakesSeed } from './run-mistakes.js';
import type { World } from './world.js';

/** Runs a script with all checks, and returns the limits that they have accepted. */
async function limitsOf(
  mistake: Mistake,
  profile: Partial<Profile>,
  script: (world: World, ledger: Ledger) => Promise<void>,
): Promise<Limit[]> {
  let accepted = new Set<Limit>();
  await runMistakesSeed({
    seed: 1,
    profile: { ...calm, ...profile },
    mistakes: [mistake],
    async script(world, ledger) {
      ({ accepted } = world);
      await world.pass(2_000);
      await script(world, ledger);
      await world.pass(5_000);
    },
  });
  return [...accepted];
}

async function write(world: World, ledger: Ledger, replica: Replica): Promise<void> {
  await world.untilReady([replica]);
  assert.ok(await world.finish('a write', ledger.write(replica)));
}

/** Loads an image into a machine, which becomes a clone or is rolled back. */
function load(ledger: Ledger, replica: Replica, image: VolumeImage): void {
  replica.crash('power');
  replica.loadImage(image);
  ledger.outdated.add(replica);
}

function clone(world: World, ledger: Ledger, image: VolumeImage, environment = 'production') {
  const [copy] = world.add(1) as [Replica];
  copy.environment = environment;
  load(ledger, copy, image);
  return copy;
}

test('a clone that replaces the only voter may lack its writes', async () => {
  const profile = { voters: 1, replicas: 1 };
  const limits = await limitsOf('clone in production', profile, async (world, ledger) => {
    const original = world.leader!;
    const image = original.volume.image();
    await write(world, ledger, original);
    original.crash();
    clone(world, ledger, image);
  });
  assert.deepEqual(limits, ['a clone has replaced the only voter']);
});

test('the only voter may not lose its own writes', async () => {
  const run = limitsOf('rollback', { voters: 1, replicas: 1 }, async (world, ledger) => {
    const voter = world.leader!;
    const image = voter.volume.image();
    await write(world, ledger, voter);
    load(ledger, voter, image);
    voter.launch();
  });
  await assert.rejects(run, { invariant: 'no silent loss' });
});

test('a clone of the only voter may serve until that voter has restarted', async () => {
  const profile = { voters: 1, replicas: 2 };
  const limits = await limitsOf('clone in production', profile, async (world, ledger) => {
    const original = world.leader!;
    for (const replica of world.replicas) replica.crash();
    const copy = clone(world, ledger, original.volume.image());
    await write(world, ledger, copy);

    original.hiddenUrls.add(copy.url);
    original.launch();
    await world.until('the clone stops', () => copy.serving === null);
    world.heal();
    world.launch();
  });
  assert.deepEqual(limits, ['an outdated disk has served']);
});

test('a rolled-back majority may serve until one of its members elects the third', async () => {
  const limits = await limitsOf('rollback', {}, async (world, ledger) => {
    const [outvoted, fickle, third] = world.replicas as [Replica, Replica, Replica];
    const images = new Map([outvoted, fickle].map((replica) => [replica, replica.volume.image()]));
    // Only the third member will remember this incarnation.
    outvoted.crash();
    outvoted.launch();
    await write(world, ledger, outvoted);
    third.crash();
    for (const [replica, image] of images) load(ledger, replica, image);
    ledger.onMistake();
    for (const replica of images.keys()) replica.launch();
    await write(world, ledger, outvoted);

    outvoted.pause();
    load(ledger, fickle, images.get(fickle)!);
    world.launch();
    await world.untilReady([fickle, third]);
    outvoted.resume();
  });
  assert.deepEqual(limits, ['an outdated disk has served']);
});

test('a clone that restarts after adding a member may reach production', async () => {
  const profile = { voters: 1, replicas: 2 };
  const limits = await limitsOf('clone for staging', profile, async (world, ledger) => {
    const original = world.leader!;
    const learner = world.replicas.find((replica) => replica !== original)!;
    original.crash();
    ledger.clonedMs.set('staging', world.scheduler.nowMs);
    const copy = clone(world, ledger, original.volume.image(), 'staging');
    const [added] = world.add(1) as [Replica];
    added.environment = 'staging';
    await world.untilReady([copy, added]);

    copy.crash();
    copy.launch();
    await write(world, ledger, copy);
    await world.pass(2_000);
    await world.finish('a read', ledger.read(learner));
  });
  assert.deepEqual(limits, ['a clone has reached production after adding members']);
});
