import assert from 'node:assert/strict';
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import {
  cpSync,
  mkdirSync,
  readdirSync,
  readFileSync,
  renameSync,
  rmSync,
  utimesSync,
  writeFileSync,
} from 'node:fs';
import { join } from 'node:path';
import { methods } from '../../support/wire/etcd-messages.js';
import { executable, raftkv } from '../../unit/cli/raftkv.js';
import { type Replica, type Replicas, scenario, type Three } from './replicas.js';

const FLAGS = ['--voters=1', '--heartbeat-interval=50', '--election-timeout=500'];

const foldersAside = ({ dataDir }: Replica) =>
  readdirSync(dataDir).filter((name) => name.startsWith('set-aside'));

async function voterAndLearner(replicas: Replicas): Promise<[Replica, Replica]> {
  const [voter] = (await replicas.add(1)) as Three;
  const [learner] = (await replicas.add(1)) as Three;
  return [voter, learner];
}

/** Removes the member of a replica while it is down, and lets the replica join again. */
async function rejoin(replicas: Replicas, replica: Replica, voter: Replica, id: bigint) {
  await replica.kill();
  await voter.call(methods.memberRemove, { ID: id });
  await replicas.run([replica]);
}

scenario(
  'a daemon whose log is deleted stops, and says why',
  FLAGS,
  async (replicas) => {
    const [voter] = (await replicas.add(1)) as Three;
    // A script that cleans up log files.
    const log = join(voter.dataDir, 'raft');
    for (const name of readdirSync(log)) if (name.endsWith('.log')) rmSync(join(log, name));
    await voter.logs(/was deleted, moved or replaced while the member was running/);
    assert.equal(await voter.ended(), 1);
  },
  process.platform === 'win32' && 'Windows does not delete open files',
);

scenario(
  'a replica that rejoins overwrites only data that the cluster has',
  FLAGS,
  async (replicas) => {
    const [voter, learner] = await voterAndLearner(replicas);
    const copy = `${voter.dataDir}.copy`;
    const { id } = await learner.status();
    voter.pause();
    cpSync(voter.dataDir, copy, { recursive: true });
    voter.resume();
    await learner.call(methods.put, { key: 'only here', value: 'v' });
    await learner.terminate();
    await voter.kill();
    rmSync(voter.dataDir, { recursive: true });
    renameSync(copy, voter.dataDir);
    await replicas.run([voter]);
    // The cluster gets further than the learner was, but with other writes.
    for (const key of 'abcde') await voter.call(methods.put, { key, value: 'v' });

    await rejoin(replicas, learner, voter, id);
    await rejoin(replicas, learner, voter, (await learner.status()).id);
    // This time it applies its removal.
    const last = (await learner.status()).id;
    await voter.call(methods.memberRemove, { ID: last });
    await learner.until('has rejoined', () =>
      learner.status().then(
        ({ id }) => id !== last,
        () => false,
      ),
    );
    await learner.ready();
    await rejoin(replicas, learner, voter, (await learner.status()).id);

    const [, kept = '', ...more] = foldersAside(learner).sort();
    assert.deepEqual([kept.startsWith('set-aside-'), more], [true, []]);
    const backup = join(replicas.directory, 'kept.db');
    const save = ['snapshot', 'save', backup, `--data-dir=${join(learner.dataDir, kept)}`];
    assert.equal((await raftkv(save)).code, 0);
    assert.ok(readFileSync(backup).includes('only here'));
  },
);

scenario(
  'overlapping saves to one file succeed, and a killed one leaves nothing for long',
  FLAGS,
  async (replicas) => {
    const [voter] = (await replicas.add(1)) as Three;
    const folder = join(replicas.directory, 'backups');
    mkdirSync(folder);
    const flags = [`--endpoints=${voter.endpoint}`, '--dial-timeout=5m'];
    const begin = async (name: string) => {
      const before = readdirSync(folder);
      const child = spawn(process.execPath, [
        executable,
        ...flags,
        'snapshot',
        'save',
        join(folder, name),
      ]);
      const ended = once(child, 'exit');
      await voter.until('is asked for a snapshot', () =>
        readdirSync(folder).some((found) => !before.includes(found)),
      );
      return { child, ended };
    };
    voter.pause();
    const killed = await begin('monday.db');
    killed.child.kill('SIGKILL');
    await killed.ended;
    utimesSync(join(folder, readdirSync(folder)[0]!), 0, 0);
    writeFileSync(join(folder, 'notes.part'), '');
    utimesSync(join(folder, 'notes.part'), 0, 0);
    const saves = [await begin('tuesday.db'), await begin('tuesday.db')];
    voter.resume();
    for (const { ended } of saves) assert.deepEqual(await ended, [0, null]);
    assert.deepEqual(readdirSync(folder).sort(), ['notes.part', 'tuesday.db']);
    assert.equal((await raftkv(['snapshot', 'status', join(folder, 'tuesday.db')])).code, 0);
  },
);
