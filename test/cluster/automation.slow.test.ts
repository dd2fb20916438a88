// Accidents that a cluster survives, unless its own automation makes them worse.
import assert from 'node:assert/strict';
import { setTimeout as sleep } from 'node:timers/promises';
import { raftkv } from '../cli/raftkv.js';
import { methods } from '../wire/etcd-messages.js';
import { CallError, callOnce, electionTimeoutMs } from './harness.js';
import { type Replica, type Replicas, scenario, type Three } from './replicas.js';
import { addWithSlowDisks, delaySyncs, FOR_EVER_MS, whyNoSlowDisk } from './slow-disk.js';

/** Longer than a leader waits before it takes the vote of a member. */
const AWAY_MS = 7 * electionTimeoutMs;

/** Resolves to whether the write has succeeded in time. */
async function put({ clientPort }: Replica): Promise<boolean> {
  try {
    await callOnce(clientPort, methods.put, { key: 'k' }, AWAY_MS);
    return true;
  } catch (thrown) {
    if (thrown instanceof CallError) return false;
    throw thrown;
  }
}

function writes(replica: Replica): Promise<void> {
  return replica.until('commits a write', () => put(replica));
}

/** Of three voters and a learner. */
async function rolesOf(replicas: Replicas) {
  await replicas.hasVoters(3);
  const leader = await replicas.leader();
  const voters = await replicas.voters(leader);
  const followers = voters.filter((voter) => voter !== leader) as [Replica, Replica];
  const learner = replicas.all.find((replica) => !voters.includes(replica)) as Replica;
  return { leader, followers, learner };
}

scenario(
  'while the disk of a voter hangs, another voter that is away keeps its vote',
  [],
  async (replicas) => {
    await addWithSlowDisks(replicas, 4);
    const { leader, followers, learner } = await rolesOf(replicas);
    const [hanging, away] = followers;

    delaySyncs(hanging, FOR_EVER_MS);
    away.pause();
    const [isWritten] = await Promise.all([put(leader), sleep(AWAY_MS)]);
    assert.equal(isWritten, false);
    await leader.until('is not ready', async () => (await leader.probe('/readyz')).status === 503);
    const { stdout } = await raftkv(['status', `--endpoints=127.0.0.1:${leader.clientPort}`]);
    assert.match(stdout, /^cluster (cannot commit|without a leader)/m);

    away.resume();
    await writes(leader);
    await leader.until('gives the vote of the hanging member to the learner', async () => {
      const voters = await replicas.voters(leader);
      return voters.includes(learner) && !voters.includes(hanging);
    });
  },
  whyNoSlowDisk(),
);

scenario(
  'a lone replica goes on when a second one joins and crashes',
  ['--leave-on-stop'],
  async (replicas) => {
    const [lone, ...others] = (await replicas.add(3)) as Three;
    await replicas.remove(others);
    const [second] = (await replicas.add(1)) as [Replica];
    await sleep(electionTimeoutMs);

    await second.kill();
    await writes(lone);
  },
);

scenario('a leader with another --voters keeps the number of voters', [], async (replicas) => {
  const [other, , odd] = (await replicas.add(3)) as Three;
  assert.equal(await odd.terminate(), 0);
  replicas.start(odd, ['--voters=1']);
  await odd.ready();

  const { id } = await odd.status();
  await odd.until('leads', async () => {
    const endpoints = replicas.all.map(({ clientPort }) => `127.0.0.1:${clientPort}`);
    await raftkv(['move-leader', id.toString(16), `--endpoints=${endpoints.join()}`]);
    return (await odd.status()).isLeader;
  });
  await sleep(2 * electionTimeoutMs);
  assert.equal((await replicas.voters(other)).length, 3);
});
