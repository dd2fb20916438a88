import assert from 'node:assert/strict';
import { FIRST_COMMAND_VERSION } from '../../src/kv/commands.js';
import { callOnce, Cluster, electionTimeoutMs, type MemberProcess } from '../cluster/harness.js';
import { versionsAt } from '../cluster/releases.js';
import { methods } from '../wire/etcd-messages.js';

type Three = readonly [MemberProcess, MemberProcess, MemberProcess];

/**
 * A new cluster has the first command version until all its members have started. In that state,
 * one member changes to the other program, and the last one starts with it.
 */
export async function completeBootstrap(program: string, otherProgram: string): Promise<void> {
  console.log('a cluster whose last member starts late, with the other build');
  const cluster = await Cluster.prepare({ program: 'raftkv', members: 3, electionTimeoutMs });
  const start = async (executable: string, ...members: MemberProcess[]): Promise<void> => {
    for (const member of members) {
      member.executable = executable;
      member.start();
    }
    await cluster.ready();
  };
  try {
    const [first, second, third] = cluster.members as Three;
    await start(program, first, second);
    await callOnce(first.clientPort, methods.put, { key: 'key', value: 'value' });
    assert.equal(await second.terminate(), 0, second.log);
    await start(otherProgram, second);
    assert.equal((await versionsAt(second)).commands, FIRST_COMMAND_VERSION);
    await start(otherProgram, third);
    for (const member of cluster.members) {
      await member.until(
        'has a later command version',
        async () => (await versionsAt(member)).commands > FIRST_COMMAND_VERSION,
      );
      const { count } = await callOnce(member.clientPort, methods.range, { key: 'key' });
      assert.equal(Number(count), 1);
    }
  } finally {
    await cluster.destroy();
  }
}
