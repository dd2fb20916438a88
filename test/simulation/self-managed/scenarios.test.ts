// What random seeds have found, step by step.
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { writeAndRead } from './clients.js';
import { AFFLICTIONS } from './outage.js';
import { calm, type Profile } from './profile.js';
import type { Replica } from './replica.js';
import { World } from './world.js';

async function startWorld(profile: Partial<Profile> = {}): Promise<World> {
  const world = new World({ seed: 1, profile: { ...calm, ...profile } });
  world.add(world.profile.replicas);
  await world.until('readiness', () => world.replicas.every(({ isReady }) => isReady));
  return world;
}

test('a leader whose heartbeats arrive and whose entries are lost gives way', async () => {
  const world = await startWorld();
  const former = world.leader as Replica;
  AFFLICTIONS['large messages lost'](world, former);
  void writeAndRead(world, former);

  await world.until('another leader', () => (world.leader ?? former) !== former, 20_000);
  assert.ok(await world.finish('a write', writeAndRead(world, world.leader as Replica)));
});
