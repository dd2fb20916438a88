// Failures that a cluster survives, unless its own automation makes them worse.
import assert from 'node:assert/strict';
import { readdirSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { methods } from '../../support/wire/etcd-messages.js';
import { raftkv } from '../../unit/cli/raftkv.js';
import { CallError, callOnce, electionTimeoutMs } from './harness.js';
import { type Replica, type Replicas, scenario, type Three } from './replicas.js';
import { addWithSlowDisks, delaySyncs, FOR_EVER_MS, whyNoSlowDisk } from './slow-disk.js';

/** Longer than a leader waits before it demotes a voter. */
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

/**
 * The entry of a change contains its reason. No log line reports the change before it is committed.
 */
function hasOnDisk({ dataDir }: Replica, text: string): boolean {
  const files = readdirSync(dataDir, { recursive: true, encoding: 'utf8' });
  const logs = files.filter((file) => file.endsWith('.log'));
  return logs.some((file) => readFileSync(join(dataDir, file)).includes(text));
}

/** The cluster has three voters and a learner. */
async function rolesOf(replicas: Replicas) {
  await replicas.hasVoters(3);
  const leader = await replicas.leader();
  const voters = await replicas.voters(leader);
  const followers = voters.filter((voter) => voter !== leader) as [Replica, Replica];
  const learner = replicas.all.find((replica) => !voters.includes(replica)) as Replica;
  return { leader, followers, learner };
}

scenario(
  'while the disk of a voter hangs, another voter that is down keeps its vote',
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
  'three of four replicas keep serving when the leader dies while it replaces a voter',
  [],
  async (replicas) => {
    await addWithSlowDisks(replicas, 4);
    const { leader, followers, learner } = await rolesOf(replicas);
    const [witness, replaced] = followers;

    // So each step of the change lasts long enough to be interrupted.
    delaySyncs(leader, 0.4 * electionTimeoutMs);
    await replaced.kill();
    await witness.until('stores the change', () => hasOnDisk(witness, 'a voter makes no progress'));
    await leader.kill();
    replicas.start(replaced);

    await writes(learner);
    replicas.all = [witness, replaced, learner];
    await replicas.hasVoters(3);
  },
  whyNoSlowDisk(),
);

scenario(
  'when twelve of fifteen replicas stop at once, the other three become the voters',
  [],
  async (replicas) => {
    const voters = await addWithSlowDisks(replicas, 3);
    const learners: Replica[] = [];
    while (learners.length < 12) learners.push(...(await replicas.add(3)));
    const remaining = learners.splice(-3) as Three;

    // As on a busy machine, each change of the members takes its time.
    for (const voter of voters) delaySyncs(voter, 0.4 * electionTimeoutMs);
    await replicas.remove([...learners, ...voters]);

    await writes(remaining[0]);
    await replicas.hasVoters(3);
  },
  whyNoSlowDisk(),
);

scenario(
  'a single replica keeps serving when a second one joins and crashes',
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

scenario(
  'six replicas on three hosts survive the loss of a host from the start, and then of another',
  [],
  async (replicas) => {
    const all = await replicas.create(6);
    all.forEach((replica, index) => (replica.peerHost = `127.0.0.${1 + (index >> 1)}`));
    await replicas.run(all);

    const [first, second, third] = [all.slice(0, 2), all.slice(2, 4), all.slice(4)];
    await Promise.all(first.map((replica) => replica.kill()));
    const witness = second[0] as Replica;
    await writes(witness);

    // If a host has received the vote of the lost host, that host fails next.
    await sleep(AWAY_MS);
    const voters = await replicas.voters(witness);
    const next = voters.filter((voter) => second.includes(voter)).length > 1 ? second : third;
    await Promise.all(next.map((replica) => replica.kill()));
    await replicas.run(first);
    await writes(first[0] as Replica);
  },
  process.platform !== 'linux' && 'needs the loopback addresses of Linux',
);

scenario('a cluster that grows into three zones survives the loss of one', [], async (replicas) => {
  const addIn = async (zone: string, count: number): Promise<Replica[]> => {
    const added = await replicas.create(count);
    for (const replica of added) replicas.start(replica, [`--zone=${zone}`]);
    await Promise.all(added.map((replica) => replica.ready()));
    return added;
  };
  const first = await addIn('a', 3);
  const zones = [first, await addIn('b', 1), await addIn('c', 1)];
  const survivor = replicas.all.at(-1) as Replica;
  await survivor.until('knows a voter in each zone', async () => {
    const voters = await replicas.voters(survivor);
    return zones.every((zone) => voters.filter((voter) => zone.includes(voter)).length === 1);
  });
  // This write follows the end of the change in the log.
  await writes(survivor);

  await Promise.all(first.map((replica) => replica.kill()));
  await writes(survivor);
});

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
