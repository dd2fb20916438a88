import assert from 'node:assert/strict';
import { callOnce } from '../cluster/harness.js';
import { assertRefusesProofs } from '../cluster/relay.js';
import { Increments, type Replica, scenario, type Three } from '../cluster/replicas.js';
import { methods } from '../wire/etcd-messages.js';
import type { Builds } from './rolling.js';

/** Upgrades a cluster that runs with `--join` and a secret, as an orchestrator would. */
export function upgradeSelfManaged(builds: Builds): void {
  scenario('with --join: replicas restart, or are replaced by empty ones', [], async (all, t) => {
    const run = async (replicas: readonly Replica[], build: keyof Builds): Promise<void> => {
      for (const replica of replicas) replica.executable = builds[build];
      await all.run(replicas);
    };
    const [first, second, third] = (await all.create(3)) as Three;
    await run(all.all, 'earlier');
    const increments = await Increments.start(t, all);
    const replace = (replica: Replica, build: keyof Builds) =>
      increments.during(`an empty ${build} replica replaces ${replica.name}`, async () => {
        await run(await all.create(1), build);
        const { id } = await replica.status();
        await all.remove([replica]);
        // The leader would wait for a member with a persistent directory.
        await callOnce((await all.leader()).clientPort, methods.memberRemove, { ID: id });
        await all.hasVoters(3);
      });
    const restart = (replica: Replica, build: keyof Builds) =>
      increments.during(`${replica.name} restarts with the ${build} build`, async () => {
        assert.equal(await replica.terminate(), 0);
        await run([replica], build);
        await all.hasVoters(3);
      });

    await replace(first, 'later');
    await restart(second, 'later');
    await restart(second, 'earlier');
    await restart(second, 'later');
    await replace(third, 'later');
    await restart(second, 'later');
    await increments.verify();
    for (const replica of all.all) await assertRefusesProofs(replica, replica.peerPort);
  });
}
