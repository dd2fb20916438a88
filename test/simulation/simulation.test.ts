import assert from 'node:assert/strict';
import { test } from 'node:test';
import { COMMAND_VERSION } from '../../src/kv/commands.js';
import type { Host } from './cluster.js';
import { calm, type Profile } from './profile.js';
import { Simulation } from './simulation.js';

const { electionTimeoutMs } = calm.raft;

/** Three members that have published their incarnations. */
async function start(profile: Partial<Profile> = {}) {
  const sim = Simulation.scripted({ seed: 1, profile });
  const leader = await sim.electAny();
  await sim.pass(1_000);
  const followers = sim.members.filter((host) => host !== leader) as [Host, Host];
  return { sim, cluster: sim.cluster, leader, followers, follower: followers[0] };
}

/** Adds a learner without starting it. */
async function addLearner(sim: Simulation, leader: Host): Promise<Host> {
  const host = sim.cluster.createHost() as Host;
  const change = { kind: 'add', id: host.id, peerURLs: [], isLearner: true } as const;
  await sim.finish('the addition', sim.member(leader).membership.change(change));
  sim.cluster.hosts.push(host);
  return host;
}

test('a former leader rejects the proposals that its successor replaced (§5.3)', async () => {
  const { sim, leader } = await start();
  sim.isolate(leader);
  const lost = sim.propose(leader, 'color', 'red');
  await sim.electAny({ except: leader });
  sim.heal();
  await assert.rejects(sim.finish('the put', lost), { code: 'MEMBER_LEADER_CHANGED' });
});

test('writes that were sent to a crashed leader are committed by the next one', async () => {
  const { sim, cluster, leader, followers } = await start();
  cluster.crash(leader, 'power');
  await sim.finish(
    'the puts',
    Promise.all(followers.map((host) => sim.propose(host, host.name, 'red'))),
  );
});

test('acknowledged writes survive a power cut of all members', async () => {
  const { sim, cluster, leader } = await start();
  await sim.put(leader, 'color', 'red');
  for (const host of sim.members) cluster.crash(host, 'power');
  await sim.finish('the read', sim.oracle.read(sim.member(await sim.electAny()), { key: 'color' }));
});

test('a leader with a stalled disk transfers leadership, and the others accept writes', async () => {
  const { sim, leader } = await start();
  leader.volume.stalledUntilMs = Infinity;
  void sim.propose(leader, 'color', 'red');
  await sim.put(await sim.electAny({ except: leader }), 'color', 'blue');
});

for (const isCutOff of [false, true]) {
  test(`a ${isCutOff ? 'cut off' : 'connected'} member that restarts in a loop adds no terms, and at most one entry each time`, async () => {
    const { sim, cluster, leader, follower } = await start();
    const { term, consensus } = sim.member(leader);
    const { lastIndex } = consensus.log;
    if (isCutOff) sim.isolate(follower);
    for (let count = 0; count < 20; count++) {
      cluster.crash(follower, count % 2 === 0 ? 'power' : 'kill');
      cluster.boot(follower);
      await sim.pass(count % 3 === 0 ? 5 : 2 * electionTimeoutMs);
    }
    sim.heal();
    await sim.settle();
    assert.equal(sim.member(follower).term, term);
    assert.ok(consensus.log.lastIndex <= lastIndex + 20);
  });
}

test('two members that restart while the machine of the third is silent elect a leader within two election timeouts', async () => {
  const { sim, cluster, leader, followers } = await start();
  sim.isolate(leader);
  for (const host of followers) cluster.crash(host, 'power');
  sim.bootAll();
  await sim.until(
    'a leader',
    () => followers.some(({ member }) => member?.isLeader),
    2 * electionTimeoutMs,
  );
});

test('after a power failure of all, a learner with a longer log than the voters does not delay the election', async () => {
  const { sim, cluster, leader, followers } = await start();
  const learner = await addLearner(sim, leader);
  cluster.boot(learner);
  await sim.pass(5 * electionTimeoutMs);
  for (const host of followers) cluster.crash(host, 'power');
  void sim.propose(leader, 'color', 'red');
  await sim.until('a longer log', () => learner.disk.lastIndex > cluster.invariants.highestCommit);
  for (const host of [leader, learner]) cluster.crash(host, 'power');
  for (const host of [learner, ...followers]) cluster.boot(host);
  await sim.until('a leader', () => cluster.leader !== null, 3 * electionTimeoutMs);
});

test('values that need several election timeouts on a link cause no election and no failed write', async () => {
  const { sim, cluster, leader, follower } = await start({
    network: { ...calm.network, bytesPerMs: 100 },
  });
  const { term } = sim.member(leader);
  cluster.crash(follower, 'kill');
  for (let count = 0; count < 5; count++) await sim.put(leader, 'large', 'x'.repeat(100_000));
  cluster.boot(follower);
  await sim.until(
    'entries that are sent once',
    () => follower.member?.revision === sim.oracle.model.revision,
    7_000,
  );
  assert.equal(sim.member(follower).term, term);
});

test('a member with a full disk raises no alarm while another voter restarts', async () => {
  const { sim, cluster, leader, followers } = await start({
    raft: { ...calm.raft, electionTimeoutMs: 1_000 },
  });
  const [full, restarting] = followers;
  cluster.crash(restarting, 'kill');
  full.volume.freeBytes = 4_000;
  await sim.pass(5_000);
  await sim.put(leader, 'color', 'red');
  cluster.boot(restarting);
  await sim.until(
    'the stop of the member that is not needed any more',
    () => full.status === 'down',
  );
});

test('a member stops when a snapshot shows that it is too old for its cluster', async () => {
  const { sim, cluster } = await start();
  for (const host of sim.members) {
    cluster.crash(host, 'power');
    cluster.boot(host, { commandVersion: COMMAND_VERSION + 1 });
  }
  const leader = await sim.electAny();
  await sim.until('the upgrade', () => sim.member(leader).kv().commandVersion > COMMAND_VERSION);
  const learner = await addLearner(sim, leader);
  // No later entry reveals the version instead.
  sim.member(leader).peerHandler.forwardProposals = async () => null;
  cluster.boot(learner);
  await assert.rejects(sim.pass(5_000), /m4: .*the cluster uses commands of version/);
});

test('the oracle expects that the alarm NOSPACE refuses puts at every member', async () => {
  const { sim, leader, follower } = await start();
  for (const { volume } of [leader, follower]) volume.freeBytes = 9_000;
  await sim.until('the alarm', () => sim.member(leader).maintenance.alarms().length > 0);
  for (const host of sim.members) {
    await assert.rejects(sim.put(host, 'color', 'red'), { code: 'KV_NO_SPACE' });
  }
  for (const { volume } of sim.members) volume.freeBytes = Infinity;
  await sim.until('its end', () => sim.member(leader).maintenance.alarms().length === 0);
  await sim.put(leader, 'color', 'blue');
});
