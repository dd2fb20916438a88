import assert from 'node:assert/strict';
import { methods } from '../../support/wire/etcd-messages.js';
import {
  type Replica,
  type Replicas,
  scenario,
  type Three,
} from '../../system/cluster/replicas.js';
import type { Build, Builds } from './rolling.js';

/** Upgrades a cluster that runs with `--join` and a secret, as an orchestrator would. */
export function upgradeSelfManaged(builds: Builds): void {
  async function add(all: Replicas, build: Build, count = 1): Promise<Replica[]> {
    const added = await all.create(count);
    for (const replica of added) replica.executable = builds[build];
    await all.run(added);
    return added;
  }

  scenario('with --join: replicas restart, or are replaced by empty ones', [], async (all) => {
    const [first, second, third] = (await add(all, 'earlier', 3)) as Three;
    const increments = await all.startIncrements();
    const replace = (replica: Replica) =>
      increments.during(`an empty later replica replaces ${replica.name}`, async () => {
        await add(all, 'later');
        const { id } = await replica.status();
        await all.remove([replica]);
        // The leader would wait for a member with a persistent directory.
        await (await all.leader()).call(methods.memberRemove, { ID: id });
        await all.hasVoters(3);
      });
    const restart = (build: Build) =>
      increments.during(`a replica restarts with the ${build} build`, async () => {
        assert.equal(await second.terminate(), 0);
        second.executable = builds[build];
        await all.run([second]);
        await all.hasVoters(3);
      });

    await replace(first);
    await restart('later');
    await restart('earlier');
    await restart('later');
    await replace(third);
    await restart('later');
    await increments.verify();
  });

  // The directories of embedded members without `dataDir` are temporary too.
  scenario('with --leave-on-stop: votes move between builds', ['--leave-on-stop'], async (all) => {
    const [first, second, third] = (await add(all, 'earlier', 3)) as Three;
    const increments = await all.startIncrements();
    await increments.during('a later replica replaces an earlier one, and leads', async () => {
      const [later] = (await add(all, 'later')) as [Replica];
      await all.remove([first]);
      await all.hasVoters(3);
      await (await all.leader()).moveLeaderTo(later);
    });
    await increments.during('a replacement without a spare, and one with a spare', async () => {
      await all.remove([second]);
      await add(all, 'later');
      await all.hasVoters(3);
      await add(all, 'later');
      await all.remove([third]);
      await all.hasVoters(3);
    });
    await increments.verify();
  });
}
