import assert from 'node:assert/strict';
import { test } from 'node:test';
import { calm } from './profile.js';
import { recovers, runSelfManagedSeed } from './run-seed.js';
import { World } from './world.js';

const SEEDS = 30;

/** Replicas that do nothing would violate few invariants. */
const EXPECTED = [
  'answered: write and read',
  'log: added a learner',
  'log: promoted a learner to voter',
  'log: demoted a voter to learner',
  'log: removed a learner',
  'change: of the voters',
  'outage: a majority went on',
  'outage: asked for the health without commits',
  'end: all voters',
];

test(`${SEEDS} seeds with replicas that come and go violate no invariant`, async (t) => {
  const counts = new Map<string, number>();
  for (let seed = 1; seed <= SEEDS; seed++) {
    await t.test(`npm run sim -- --self-managed --seed ${seed}`, () =>
      runSelfManagedSeed({ seed, counts }),
    );
  }
  assert.deepEqual(
    EXPECTED.filter((what) => (counts.get(what) ?? 0) < 5),
    [],
  );
});

test('a new cluster that has lost voters keeps their number while the options differ', () =>
  runSelfManagedSeed({ seed: 397 }));
test('a recovery may take as long as the leader waits for a voter in the right zone', async () => {
  const world = new World({ seed: 1, profile: calm });
  for (const [place, replica] of world.add(4).entries()) replica.zone = 'cabb'.charAt(place);
  assert.ok(await recovers(world));
  world.delete(world.replicas[0]!);
  assert.ok(await recovers(world));
});
