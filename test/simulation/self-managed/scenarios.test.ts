// What random seeds have found, step by step.
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { MemberError } from '../../../src/member/errors.js';
import { Member } from '../../../src/member/member.js';
import { override } from '../inspect.js';
import { writeAndRead } from './clients.js';
import { setVoters } from './faults.js';
import { AFFLICTIONS } from './outage.js';
import { calm, type Profile } from './profile.js';
import { replaceByHand } from './replace-by-hand.js';
import type { Replica } from './replica.js';
import { mutateDiscovery, World, type WorldOptions } from './world.js';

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

/** Three of five voters are lost. One survivor has moved, and one has a lost voter's address. */
async function startAtTheAddressOfALostMember({ isHidden = false } = {}) {
  const world = await startWorld({ voters: 5, replicas: 5 });
  await world.pass(2_000);
  const [moved, peer, ...lost] = world.replicas as [Replica, Replica, ...Replica[]];
  for (const replica of world.replicas) replica.crash();
  const listedUrl = moved.url;
  while (moved.url === listedUrl) moved.changeAddress();
  for (const replica of lost) world.delete(replica);
  while (peer.url !== lost[0]!.url) peer.changeAddress();
  if (isHidden) moved.hiddenUrls.add(peer.url);
  world.launch();
  await world.pass(5_000);
  const member = moved.serving!;
  const refusal = async () => (await world.finish('a plan', member.repair.plan())).refusal;
  return { world, reporter: member.reporter, peerId: peer.process!.id, refusal };
}

test('a member that has moved can repair although a peer has the address of a lost member', async () => {
  const { reporter, refusal } = await startAtTheAddressOfALostMember();
  assert.equal(reporter.isolation, undefined);
  assert.equal(await refusal(), '');
});

test('a member that has moved cannot repair while such a peer does not report its status', async () => {
  const { world, reporter, refusal } = await startAtTheAddressOfALostMember();
  override(reporter, 'ask', () => async () => undefined);
  await world.until('the finding', () => reporter.isolation !== undefined);
  assert.match(await refusal(), /cannot find these running members through --join: r2/);
});

test('a member that has moved cannot repair while its discovery lacks such a peer', async () => {
  const { world, reporter, peerId, refusal } = await startAtTheAddressOfALostMember({
    isHidden: true,
  });
  const running = await world.finish('a survey', reporter.askUndiscovered());
  assert.deepEqual(running, [{ id: peerId, isDiscovered: false }]);
  assert.match(await refusal(), /cannot find these running members through --join: r2/);
});

test('a replica may bootstrap if its cluster was declared lost while it asked to join', async () => {
  const world: World = new World({
    seed: 1,
    profile: calm,
    mutatePorts(ports, replica) {
      override(ports.network, 'admit', (admit) => (...request) => {
        for (const member of members) world.delete(member);
        replica.forgetCluster();
        return admit(...request);
      });
      return ports;
    },
  });
  const members = world.add(3);
  await world.untilReady();
  const { clusterId } = members[0]!.serving!;
  const [joining] = world.add(1) as [Replica];
  await world.until('the loss of the cluster', () => world.replicas.length === 1);
  world.add(2);

  await world.untilReady();
  assert.notEqual(joining.serving!.clusterId, clusterId);
});

/** A static member has lost its disk, and has taken its ID again. It is cut off from its peers. */
async function startWithAReusedId() {
  // The peers answer as if they had missed the first start of each member.
  const mutatePorts: WorldOptions['mutatePorts'] = mutateDiscovery(({ describe }) => ({
    async describe(url) {
      const { cluster, ...answer } = await describe(url);
      const members = cluster?.members.map((member) => ({ ...member, name: '' })) ?? [];
      return { ...answer, cluster: cluster && { ...cluster, members } };
    },
  }));
  const world = new World({ seed: 1, profile: { ...calm, isStatic: true }, mutatePorts });
  const [first, second, emptied] = world.addListed(0) as [Replica, Replica, Replica];
  await world.untilReady();
  const { id, cluster } = emptied.process!;
  for (const replica of world.replicas) replica.clusterState = 'existing';
  emptied.crash();
  emptied.loseData();
  emptied.launch();
  await world.until('it has its ID again', () => emptied.process?.id === id);
  world.links.split([emptied.index]);
  void world.spawn(replaceByHand(world, () => cluster.latestDescendant));
  return { world, first, second, emptied, id };
}

test('a static member that is refused after the loss of its disk can be replaced', async () => {
  const { world, emptied, id } = await startWithAReusedId();
  world.heal();
  await world.until('its replacement', () => emptied.isReady);
  assert.notEqual(emptied.serving!.memberId, id);
});

test('a static member that has lost its disk stops beside a repaired cluster', async () => {
  const { world, first, second, emptied } = await startWithAReusedId();
  emptied.pause();
  second.crash();
  first.repair();
  world.phase = 'healed';
  const isRepaired = ({ isReady, process }: Replica) => isReady && !!process?.cluster.parent;
  await world.until('the repair', () => isRepaired(first) && isRepaired(second));

  world.heal();
  await world.until('its stop', () => emptied.status === 'down');
  await world.until('its replacement', () => isRepaired(emptied));
});

test('an emptied first replica ends its second cluster, even after a restart', async () => {
  const profile = { ...calm, voters: 1, replicas: 1 };
  const world = new World({ seed: 1, profile, checksConsensus: false });
  const [first] = world.add(1) as [Replica];
  await world.untilReady();
  const others = world.add(2);
  await world.untilReady();
  setVoters(world, first, 3);
  const isVoter = ({ serving }: Replica) => serving?.consensus.isVoter;
  await world.until('all are voters', () => others.every(isVoter));
  await world.pass(1_000);

  // It discovers only itself, and the others cannot call it during two starts.
  for (const other of others) {
    first.hiddenUrls.add(other.url);
    other.pause();
  }
  first.crash();
  first.loseData();
  first.launch();
  await world.until('a second cluster', () => first.isReady);
  first.crash();
  first.launch();
  await world.until('the restart', () => first.isReady);
  assert.equal(first.serving?.identity.incarnation.number, 2);

  let failure: MemberError | undefined;
  world.isExpected = (replica, error) => {
    if (replica === first && error instanceof MemberError) failure ??= error;
    return failure !== undefined;
  };
  for (const other of others) other.resume();
  await world.until('the end of the second cluster', () => failure !== undefined);
  assert.equal(failure?.code, 'MEMBER_DATA_LOST');
  assert.match(failure.message, /has started a second cluster/);
});
