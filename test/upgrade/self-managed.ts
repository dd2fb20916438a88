import assert from 'node:assert/strict';
import { callOnce } from '../cluster/harness.js';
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
  });

  // The directories of embedded members without `dataDir` are temporary too.
  scenario(
    'with --leave-on-stop: votes move between the builds',
    ['--leave-on-stop'],
    async (all, t) => {
      const add = async (count: number, build: keyof Builds): Promise<Replica[]> => {
        const added = await all.create(count);
        for (const replica of added) replica.executable = builds[build];
        await all.run(added);
        return added;
      };
      const [first, second, third] = (await add(3, 'earlier')) as Three;
      const increments = await Increments.start(t, all);
      await increments.during('a later replica replaces an earlier one, and leads', async () => {
        const [later] = (await add(1, 'later')) as [Replica];
        await all.remove([first]);
        await all.hasVoters(3);
        const targetID = (await later.status()).id;
        await later.until('leads', async () => {
          await callOnce((await all.leader()).clientPort, methods.moveLeader, { targetID });
          return (await later.status()).isLeader;
        });
      });
      await increments.during('a replacement without a spare', async () => {
        await all.remove([second]);
        await add(1, 'later');
        await all.hasVoters(3);
      });
      await increments.during('a replacement with a spare', async () => {
        await add(1, 'later');
        await all.remove([third]);
        await all.hasVoters(3);
      });
      await increments.verify();
    },
  );
}
