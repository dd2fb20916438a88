import assert from 'node:assert/strict';
import { test } from 'node:test';
import type { Host } from '../../simulation/cluster.js';
import { Deployment, electionTimeoutMs, PERSISTENT, TEMPORARY } from './self-managed-cluster.js';

/** The replicas stop at the same moment, and then in the middle of each other's hand-over. */
function testWithSeeds(title: string, run: (seed: number, spreadMs: number) => Promise<void>) {
  test(title, async () => {
    await run(1, 0);
    await run(2, 50);
  });
}

for (const [kind, options] of Object.entries({ persistent: PERSISTENT, temporary: TEMPORARY })) {
  for (const replicas of [5, 7]) {
    testWithSeeds(`${replicas} ${kind} replicas become 3, and voters stop`, async (seed, ms) => {
      const deployment = await Deployment.start(options, replicas, seed);
      const { voters, running } = deployment;
      const stopping = [...new Set([...voters, ...running])].slice(0, replicas - 3);
      const staying = running.filter((host) => !stopping.includes(host));
      await deployment.withoutPause(staying[0] as Host, async () => {
        await deployment.stop(stopping, ms);
        await deployment.untilVoters(staying, options.leavesOnStop ? 0 : stopping.length);
      });
    });
  }

  testWithSeeds(`three new replicas replace three ${kind} ones at once`, async (seed, ms) => {
    const deployment = await Deployment.start(options, 3, seed);
    const blue = deployment.running;
    const green = await deployment.add(3);
    await deployment.withoutPause(green[0] as Host, async () => {
      await deployment.stop(blue, ms);
      await deployment.untilVoters(green, options.leavesOnStop ? 0 : 3);
    });
  });

  testWithSeeds(`${kind} voters that stop outlast some seconds without a leader`, async (seed) => {
    const deployment = await Deployment.start(options, 3, seed);
    const { sim, running: blue } = deployment;
    const green = await deployment.add(3);
    for (const host of blue) sim.isolate(host);
    void sim.sleep(5 * electionTimeoutMs).then(() => sim.heal());
    await deployment.stop(blue);
    await deployment.untilVoters(green, options.leavesOnStop ? 0 : 3);
  });

  testWithSeeds(`all ${kind} replicas stop at once without a long wait`, async (seed, ms) => {
    const deployment = await Deployment.start(options, 5, seed);
    assert.ok((await deployment.stop(deployment.running, ms)) < 4_000);
    if (options.leavesOnStop) return;
    await deployment.restart(deployment.sim.cluster.hosts);
    await deployment.sim.until('3 voters', () => deployment.voters.length === 3);
    await deployment.sim.put(deployment.leader, 'key', 'value');
  });
}

testWithSeeds('3 temporary replicas become 1, and 3 again', async (seed, ms) => {
  const deployment = await Deployment.start(TEMPORARY, 3, seed);
  const [leader, follower, last] = deployment.voters as [Host, Host, Host];
  await deployment.withoutPause(last, async () => {
    await deployment.stop([leader, follower], ms);
    await deployment.untilVoters([last], 0);
    await deployment.untilVoters([last, ...(await deployment.add(2))], 0);
  });
});

for (const hasSpare of [true, false]) {
  const title = `a rolling deploy ${hasSpare ? 'with' : 'without'} a spare replica does not pause`;
  testWithSeeds(title, async (seed) => {
    const deployment = await Deployment.start(TEMPORARY, 3, seed);
    for (const old of deployment.running) {
      const observer = deployment.running.find((host) => host !== old) as Host;
      await deployment.withoutPause(observer, async () => {
        if (hasSpare) await deployment.add(1);
        await deployment.stop([old]);
        if (!hasSpare) await deployment.add(1);
      });
    }
    await deployment.untilVoters(deployment.running, 0);
  });
}

testWithSeeds('a single voter hands over to a replica that has only just joined', async (seed) => {
  const deployment = await Deployment.start({ ...PERSISTENT, voters: 1 }, 1, seed);
  const old = deployment.running;
  const next = await deployment.admit(1);
  await deployment.stop(old);
  await deployment.untilVoters(next, 1, 0);
  await deployment.sim.put(next[0] as Host, 'key', 'value');
});
