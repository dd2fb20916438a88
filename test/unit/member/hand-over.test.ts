import assert from 'node:assert/strict';
import { test } from 'node:test';
import type { Host } from '../../simulation/cluster.js';
import { Deployment, electionTimeoutMs, PERSISTENT, TEMPORARY } from './self-managed-cluster.js';

test('the cluster survives a crash of its leader in the middle of a hand-over', async () => {
  const deployment = await Deployment.start(TEMPORARY, 4);
  const { sim } = deployment;
  await sim.pass(electionTimeoutMs);
  const [leader, stopping] = deployment.voters as [Host, Host];
  const handedOver = sim.member(stopping).selfManagement.handOver();
  await sim.until('the demotion', () => sim.member(stopping).status().isLearner);
  deployment.kill(leader);
  await sim.finish('the hand-over', handedOver);
  deployment.kill(stopping);
  await sim.put(await sim.electAny(), 'key', 'value');
});

test('the cluster keeps its majority if announced takeovers never happen', async () => {
  const deployment = await Deployment.start(TEMPORARY);
  const [leader, follower, remaining] = deployment.voters as [Host, Host, Host];
  await deployment.stop([leader, follower], 0, true);
  await deployment.untilVoters([remaining], 2, 0);
  await deployment.sim.put(remaining, 'key', 'value');
});

test('a member keeps its id during a slow takeover, and gets its vote back', async () => {
  const deployment = await Deployment.start(TEMPORARY);
  const { sim, voters, leader } = deployment;
  assert.ok((await deployment.stop([leader], 0, true)) < electionTimeoutMs);
  await sim.pass(3 * electionTimeoutMs);
  await deployment.restart([leader]);
  await deployment.untilVoters(voters, 0, 0);
});

test('the last voter with a temporary directory waits for a slow learner', async () => {
  const deployment = await Deployment.start({ ...TEMPORARY, voters: 1 }, 2);
  const { sim, leader } = deployment;
  const learner = deployment.running.find((host) => host !== leader) as Host;
  learner.pause();
  await sim.pass(electionTimeoutMs);
  const handedOver = sim.member(leader).selfManagement.handOver();
  const ended = handedOver.then(() => sim.sleep(0)).then(() => deployment.kill(leader));
  await sim.pass(7 * electionTimeoutMs);
  sim.scheduler.resume(learner);
  await sim.finish('the stop', ended);
  await sim.put(learner, 'key', 'value');
});

test('when twelve of fifteen replicas stop at once, the voters change first, and only once', async () => {
  const deployment = await Deployment.start(PERSISTENT, 15, 1, {
    disk: { writeMs: 0.1, syncMs: 40 },
  });
  const { sim, voters, running } = deployment;
  const staying = running.slice(-3);
  const { committedChanges } = sim.cluster.invariants;
  const before = committedChanges.length;
  // The announcements of the voters arrive behind the announcements of nine learners.
  const learners = running.filter((host) => !voters.includes(host) && !staying.includes(host));
  const stopped = learners.map((host) => sim.member(host).selfManagement.handOver());
  await sim.pass(20);
  await deployment.stop(voters);
  await sim.finish('the stops', Promise.all(stopped));
  await deployment.untilVoters(staying, 12, 0);
  const areJoint = committedChanges
    .slice(before)
    .map((change) => !!change.configuration.outgoingVoters);
  assert.equal(areJoint.filter(Boolean).length, 1);
  assert.ok(areJoint.indexOf(true) < 4, `${areJoint.indexOf(true)} changes came first`);
});

test('when all replicas stop, the last ones warn if their directories are temporary', async () => {
  const line = 'log: this stop leaves the only copy of the data in a temporary directory';
  for (const options of [TEMPORARY, PERSISTENT]) {
    for (const spreadMs of [0, 20, 200, 5_000]) {
      const deployment = await Deployment.start(options);
      await deployment.stop(deployment.running, spreadMs);
      assert.equal(deployment.counts.has(line), options.leavesOnStop, `within ${spreadMs} ms`);
    }
  }
});
