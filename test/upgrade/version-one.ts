import assert from 'node:assert/strict';
import { rmSync } from 'node:fs';
import { FIRST_COMMAND_VERSION } from '../../src/kv/commands.js';
import { callOnce, Cluster, electionTimeoutMs, type MemberProcess } from '../cluster/harness.js';
import { versionsAt } from '../cluster/releases.js';
import { methods } from '../wire/etcd-messages.js';

const UNUSABLE_DATA = 3;

type Three = readonly [MemberProcess, MemberProcess, MemberProcess];

/**
 * 0.2.0 runs command version 1 until all members of a static cluster have started. Follows the
 * advice of docs/how-to/upgrade.md. Does nothing with an `earlier` build that lacks version 1.
 */
export async function upgradeIncompleteCluster(earlier: string, later: string): Promise<void> {
  const runsVersion1 = await withTwoOfThree(earlier, async (cluster, [first, , third]) => {
    if ((await versionsAt(first)).commands >= FIRST_COMMAND_VERSION) return false;
    console.log('a cluster that runs command version 1');
    await requireRefusal(third, later);
    assert.equal(await first.terminate(), 0, first.log);
    await requireRefusal(first, later);
    await start(cluster, earlier, first, third);
    await first.until(
      'has left version 1',
      async () => (await versionsAt(first)).commands === FIRST_COMMAND_VERSION,
    );
    assert.equal(await first.terminate(), 0, first.log);
    await start(cluster, later, first);
    return true;
  });
  if (!runsVersion1) return;

  console.log('a member of the earlier build that is late for the bootstrap');
  await withTwoOfThree(later, async (cluster, [first, , third]) => {
    assert.equal((await versionsAt(first)).commands, FIRST_COMMAND_VERSION);
    third.executable = earlier;
    third.start();
    await first.logs(/cannot bootstrap a cluster together/);
    await third.kill();
    rmSync(third.dataDir, { recursive: true });
    await start(cluster, later, third);
  });

  console.log('a member of the earlier build that first starts after a rollback');
  await withTwoOfThree(later, async (cluster, [first, second, third]) => {
    for (const member of [first, second]) assert.equal(await member.terminate(), 0, member.log);
    await start(cluster, earlier, first, second);
    await start(cluster, earlier, third);
    // With the entries from the beginning of the log, it would apply them under version 1.
    assert.match(third.log, /installed snapshot/);
  });
}

async function withTwoOfThree<T>(
  executable: string,
  use: (cluster: Cluster, members: Three) => Promise<T>,
): Promise<T> {
  const cluster = await Cluster.prepare({ program: 'raftkv', members: 3, electionTimeoutMs });
  try {
    const members = cluster.members as Three;
    await start(cluster, executable, members[0], members[1]);
    await callOnce(members[0].clientPort, methods.put, { key: 'key', value: 'value' });
    const result = await use(cluster, members);
    for (const { clientPort } of members.filter(({ isRunning }) => isRunning)) {
      const { count } = await callOnce(clientPort, methods.range, { key: 'key' });
      assert.equal(Number(count), 1);
    }
    return result;
  } finally {
    await cluster.destroy();
  }
}

async function start(cluster: Cluster, executable: string, ...members: MemberProcess[]) {
  for (const member of members) {
    member.executable = executable;
    member.start();
  }
  await cluster.ready();
}

async function requireRefusal(member: MemberProcess, executable: string): Promise<void> {
  member.executable = executable;
  member.start();
  assert.equal(await member.ended(), UNUSABLE_DATA, member.log);
  assert.match(member.log, /uses commands of version 1, .* start this member with raftkv 0\.2\.0/);
}
