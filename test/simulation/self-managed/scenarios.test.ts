// What random seeds have found, step by step.
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { Member } from '../../../src/member/member.js';
import { writeAndRead } from './clients.js';
import { AFFLICTIONS } from './outage.js';
import { calm, type Profile } from './profile.js';
import type { Replica } from './replica.js';
import { World } from './world.js';

async function startWorld(profile: Partial<Profile> = {}): Promise<World> {
  const world = new World({ seed: 1, profile: { ...calm, ...profile } });
  world.add(world.profile.replicas);
  await world.untilReady();
  return world;
}

test('a leader whose heartbeats arrive but whose entries are lost is replaced', async () => {
  const world = await startWorld();
  const former = world.leader as Replica;
  AFFLICTIONS['large messages lost'](world, former);
  void writeAndRead(world, former);

  await world.until('another leader', () => (world.leader ?? former) !== former, 20_000);
  assert.ok(await world.finish('a write', writeAndRead(world, world.leader as Replica)));
});

test('the cluster keeps serving when all addresses change while its processes run', async () => {
  const world = await startWorld();
  const ids = () => world.replicas.map(({ process }) => process?.id);
  const before = ids();
  for (const replica of world.replicas) replica.changeAddress();

  const isListed = ({ isReady, url }: Replica) =>
    isReady && world.leader?.serving?.members().some(({ peerURLs }) => peerURLs.includes(url));
  await world.until('the new addresses are recorded', () => world.replicas.every(isListed));
  assert.ok(await world.finish('a write', writeAndRead(world, world.leader as Replica)));
  assert.deepEqual(ids(), before);
});

test('a member warns while its discovery lacks another member', async () => {
  const world = await startWorld();
  const [first, hidden] = world.replicas as [Replica, Replica];
  const warnings = () =>
    Member.inspect(first.serving!)
      .reporter.findings()
      .map(({ message }) => message);
  first.hiddenUrls.add(hidden.url);
  await world.until('the warning', () => warnings().length > 0);
  assert.deepEqual(warnings(), ['r1: cannot find r2 through its --join']);
  first.hiddenUrls.clear();
  await world.until('its end', () => warnings().length === 0);
});

/** The last replica of one cluster has kept its files, and three others run a newer cluster. */
async function startAfterAnEarlierCluster() {
  const discovery = { ...calm.discovery, needsProcess: true };
  const world = await startWorld({ isTemporary: true, keepsFiles: true, discovery });
  const [last, ...leaving] = world.replicas as [Replica, ...Replica[]];
  for (const replica of [...leaving, last]) await world.finish('a stop', replica.terminate());
  const current = world.add(3);
  await world.untilReady(current);
  return { world, last, current, clusterId: current[0]?.serving?.clusterId };
}

test('the files of an earlier cluster are set aside in favor of a newer one', async () => {
  const { world, last, clusterId } = await startAfterAnEarlierCluster();
  assert.notEqual(last.process, null, 'it has kept no files');
  last.launch();
  await world.until('it has joined', () => last.isReady && last.serving?.clusterId === clusterId);
});

test('replicas that have crashed do not yield to the files of an earlier cluster', async () => {
  const { world, last, current, clusterId } = await startAfterAnEarlierCluster();
  for (const replica of current) replica.crash();
  last.launch();
  await world.until('the only voter leads', () => last.isReady);

  for (const replica of current) {
    replica.launch();
    await world.pass(1_000);
  }
  await world.untilReady(current);
  for (const { serving } of current) assert.equal(serving?.clusterId, clusterId);
});

test('a repaired member whose disk returns to before the repair joins as a new member', async () => {
  const world = new World({ seed: 1, profile: calm, checksConsensus: false });
  const [survivor, ...others] = world.add(3) as [Replica, ...Replica[]];
  await world.untilReady();
  const { memberId, clusterId: formerId } = survivor.serving!;
  const image = survivor.volume.image();
  for (const replica of others) replica.crash();
  survivor.repair();
  const isRepaired = ({ isReady, serving }: Replica) =>
    isReady && serving?.clusterId !== formerId && serving?.consensus.isVoter === true;
  await world.until('the repair', () => isRepaired(survivor));
  for (const replica of others) replica.launch();
  await world.until('all have joined', () => world.replicas.every(isRepaired));
  await world.pass(2_000);
  const { clusterId } = survivor.serving!;

  survivor.crash('power');
  survivor.loadImage(image);
  survivor.launch();

  await world.until('it has joined again', () => isRepaired(survivor));
  assert.equal(survivor.serving?.clusterId, clusterId);
  assert.notEqual(survivor.serving.memberId, memberId);
});
