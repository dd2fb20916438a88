import assert from 'node:assert/strict';
import { test } from 'node:test';
import { currentHealth } from '../../../src/member/status/health-check.js';
import type { Host } from '../../simulation/cluster.js';
import { Deployment, electionTimeoutMs, PERSISTENT, TEMPORARY } from './self-managed-cluster.js';

test('a new replica replaces a killed leader, and is ready only once it is a voter', async () => {
  const deployment = await Deployment.start(TEMPORARY);
  const { sim } = deployment;
  const [dead, ...others] = deployment.voters as [Host, Host, Host];
  assert.equal(currentHealth(sim.member(dead).consensus)?.tolerance, 1);
  deployment.kill(dead);
  const leader = sim.member(await sim.electAny());
  assert.equal(currentHealth(leader.consensus)?.tolerance, 0);

  const added = await deployment.add(1);
  await deployment.untilVoters([...others, ...added], 1, 0);
  assert.equal(currentHealth(leader.consensus)?.tolerance, 1);
  await deployment.untilVoters([...others, ...added], 0, 30 * electionTimeoutMs);
  await sim.pass(200);
  for (const host of others) {
    assert.deepEqual(host.changes, [
      'added a learner : it has asked to join',
      `demoted a voter to learner ${dead.name}: a voter makes no progress`,
      'promoted a learner to voter m4: a voter makes no progress',
      `removed a learner ${dead.name}: it has made no progress for a long time`,
    ]);
  }
  assert.deepEqual(leader.meters.automaticChanges, { add: 1, promote: 1, demote: 1, remove: 1 });
  assert.equal(deployment.counts.get('log: removed a learner'), 3);
});

test('admits a replica once, also at the address of a member', async () => {
  const deployment = await Deployment.start(PERSISTENT);
  const { sim } = deployment;
  const [first, second] = deployment.voters.map((host) => sim.member(host).membership);
  const replica = { id: 7n, peerURLs: ['http://m1:2380'] };
  const admit = (membership = first, admitted = replica) =>
    sim.finish('the admission', membership!.admit(admitted));
  assert.equal((await admit()).length, 4);
  assert.equal((await admit(second)).length, 4);
  await assert.rejects(admit(first, { id: 7n, peerURLs: [] }), { code: 'MEMBER_ID_EXISTS' });
  const described = await sim.finish(
    'the status',
    sim.member(deployment.leader).reporter.describeMembers(),
  );
  assert.deepEqual(
    described.map(({ phase }) => phase),
    ['joining', 'running', 'running', 'running'],
  );
  await sim.finish('the removal', first!.change({ kind: 'remove', id: 7n }));
  await assert.rejects(admit(), { code: 'MEMBER_NOT_FOUND' });
});

test('a rolling restart with persistent directories changes no member', async () => {
  const deployment = await Deployment.start(PERSISTENT);
  const { voters } = deployment;
  for (const host of voters) {
    await deployment.withoutPause(voters.find((other) => other !== host) as Host, async () => {
      assert.ok((await deployment.stop([host])) < electionTimeoutMs);
      await deployment.restart([host]);
    });
  }
  assert.deepEqual(
    voters.flatMap(({ changes }) => changes),
    [],
  );
});

test('a voter that has given its vote away returns as a learner that serves', async () => {
  const deployment = await Deployment.start(PERSISTENT, 4);
  const { sim, leader } = deployment;
  await deployment.stop([leader]);
  await deployment.untilVoters(deployment.running, 1);
  await deployment.restart([leader]);
  const { membership, status } = sim.member(leader);
  assert.deepEqual([status().isLearner, membership.servesClients], [true, true]);
  await deployment.withoutPause(leader, () => sim.pass(100));
});

test('a learner that has announced its stop is not promoted', async () => {
  const deployment = await Deployment.start(PERSISTENT);
  const { sim } = deployment;
  const [learner] = (await deployment.add(1)) as [Host];
  await sim.finish('the hand-over', sim.member(learner).selfManagement.handOver());
  const { membership } = sim.member(deployment.leader);
  const promotion = membership.change({ kind: 'promote', id: learner.id });
  await assert.rejects(sim.finish('it', promotion), { code: 'MEMBER_LEARNER_NOT_READY' });
});

test('a hand-over ends in time when the learner is dead', async () => {
  const deployment = await Deployment.start(PERSISTENT);
  deployment.kill((await deployment.add(1))[0] as Host);
  await deployment.sim.pass(electionTimeoutMs);
  assert.ok((await deployment.stop([deployment.leader])) < 5.1 * electionTimeoutMs);
  await deployment.sim.until('the successor', () => !!deployment.sim.cluster.leader, 100);
  await deployment.sim.put(deployment.leader, 'key', 'value');
});

test('a cluster becomes self-managed by a rolling restart, and a member can switch back', async () => {
  const deployment = await Deployment.start(undefined);
  const { sim, voters } = deployment;
  const isManaged = () =>
    sim
      .member(deployment.leader)
      .members()
      .map(({ management }) => management !== undefined);
  for (const host of voters.toReversed()) {
    await deployment.stop([host]);
    host.selfManagement = PERSISTENT;
    await deployment.restart([host]);
    // The leader has no autopilot before its own restart.
    if (host === voters[2]) await deployment.add(1, PERSISTENT);
  }
  assert.deepEqual(isManaged(), [true, true, true, true]);
  await deployment.untilVoters(voters, 1, 0);

  const learner = deployment.running[3] as Host;
  await deployment.stop([learner]);
  learner.selfManagement = undefined;
  await deployment.restart([learner]);
  await sim.until('it refuses', () => !sim.member(learner).membership.servesClients);
  assert.deepEqual(isManaged(), [true, true, true, false]);
});

test('members of a static cluster become managed when they restart with self-management', async () => {
  const deployment = await Deployment.start(undefined, 3);
  const { sim, voters } = deployment;
  for (const host of voters) {
    await deployment.stop([host]);
    host.selfManagement = PERSISTENT;
    await deployment.restart([host]);
  }
  const members = () => sim.member(deployment.leader).members();
  await sim.until('announcements', () => members().every(({ management }) => management));
});

test('voters and learners report a lost majority, and do not repair it', async () => {
  const deployment = await Deployment.start(TEMPORARY, 4);
  const { sim, voters } = deployment;
  for (const host of voters.slice(0, 2)) deployment.kill(host);
  await sim.pass(15 * electionTimeoutMs);
  assert.equal(deployment.counts.get('log: cannot reach a majority of voters'), 2);
  assert.deepEqual(
    deployment.running.map((host) => sim.member(host).status().leaderId),
    [null, null],
  );
  await deployment.untilVoters(voters, 1, 0);
  assert.ok((await deployment.stop(deployment.running)) < 1.1 * electionTimeoutMs);
});

test('a leader that was suspended does not consider its learners dead', async () => {
  const deployment = await Deployment.start({ ...TEMPORARY, voters: 1 }, 2);
  const { sim, leader } = deployment;
  leader.pause();
  await sim.pass(31 * electionTimeoutMs);
  sim.scheduler.resume(leader);
  await sim.pass(electionTimeoutMs);
  await deployment.untilVoters([leader], 1, 0);
});
