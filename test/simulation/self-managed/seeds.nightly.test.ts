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

test('status warns of a new cluster that has kept too few voters, and its advice helps', async () => {
  const world = new World({ seed: 1, profile: { ...calm, voters: 5 } });
  const replicas = world.add(5);
  world.misconfigured = { replica: replicas[0]!, voters: 1 };
  await world.until('a bootstrap', () => replicas.every(({ process }) => process));
  const lost = replicas.slice(3);
  const id = lost[0]!.process!.id;
  for (const replica of lost) world.delete(replica);
  await world.pass(10_000);
  const { cluster, member } = world.leader!.process!;
  cluster.removedByHand.add(id);
  await world.finish('the removal', member!.membership.change({ kind: 'remove', id }));
  await world.pass(3_000);
  world.add(2);
  assert.ok(await recovers(world));
  assert.deepEqual([...world.accepted], ['a new cluster has kept too few voters']);
  assert.equal(world.leader?.serving?.consensus.configuration.voters.length, 5);
});

test('without zones, a recovery may not take as long as the wait for a zone', async () => {
  const world = new World({ seed: 1, profile: calm });
  const [slow] = world.add(3);
  assert.ok(await recovers(world));
  slow!.crash();
  slow!.bootAfter(90_000);
  await assert.rejects(recovers(world), { invariant: 'all voters' });
});

test('a recovery may take as long as the leader waits for a voter in the right zone', async () => {
  const world = new World({ seed: 1, profile: calm });
  for (const [index, replica] of world.add(4).entries()) replica.zone = 'cabb'.charAt(index);
  assert.ok(await recovers(world));
  world.delete(world.replicas[0]!);
  assert.ok(await recovers(world));
});
