import assert from 'node:assert/strict';
import { after, test } from 'node:test';
import { COMMAND_VERSION } from '../../../src/kv/commands.js';
import { VERSION } from '../../../src/lib/version.js';
import { methods } from '../../support/wire/etcd-messages.js';
import {
  callOnce,
  Cluster,
  electionTimeoutMs,
  isInstalled,
  type MemberProcess,
  TEST_TIMEOUT_MS,
} from './harness.js';
import { patch, release, versionsAt } from './releases.js';

const NEXT = COMMAND_VERSION + 1;
const LATER = '99.0.7';
let cluster: Cluster;

after(() => cluster.destroy());

/** A release that understands commands of the next version, and counts compactions among them. */
function laterRelease(): string {
  const executable = release(cluster.directory, LATER);
  patch(executable, `COMMAND_VERSION=${COMMAND_VERSION};`, `COMMAND_VERSION=${NEXT};`);
  patch(executable, 'version:4,metricName:"Compaction"', `version:${NEXT},metricName:"Compaction"`);
  return executable;
}

async function untilAll(version: number): Promise<void> {
  for (const member of cluster.members) {
    await member.until(
      `uses version ${version}`,
      async () => (await versionsAt(member)).commands === version,
    );
  }
}

test(
  'new commands wait until all members are upgraded, and older members are rejected afterwards',
  { timeout: TEST_TIMEOUT_MS, skip: !isInstalled('raftkv') && 'build it first: npm run build' },
  async () => {
    cluster = await Cluster.start({ program: 'raftkv', members: 3, electionTimeoutMs });
    const later = laterRelease();
    const [first, second, third] = cluster.members as [MemberProcess, MemberProcess, MemberProcess];
    const earlier = first.executable;
    const startWith = async (member: MemberProcess, executable: string) => {
      member.executable = executable;
      member.start();
      await cluster.memberReady(member);
    };
    const rejects = async (member: MemberProcess, executable: string) => {
      member.executable = executable;
      member.start();
      assert.equal(await member.ended(), 3, member.log);
      assert.match(
        member.log,
        new RegExp(
          `uses commands of version ${NEXT}, but this build understands them only up to version ${COMMAND_VERSION}`,
        ),
      );
    };
    const compact = (revision: number) => callOnce(first.clientPort, methods.compact, { revision });
    for (let i = 0; i < 5; i++) {
      await callOnce(first.clientPort, methods.put, { key: 'key', value: `${i}` });
    }

    for (const member of [first, second]) {
      await member.terminate();
      await startWith(member, later);
    }
    await assert.rejects(compact(3), /etcdserver: not capable/);
    for (const member of cluster.members) {
      const other = member === third ? LATER : VERSION;
      await member.logs(new RegExp(`"version":"${other}","msg":"a peer runs another version"`));
      await member.until(
        'names the earlier version as that of the cluster',
        async () => (await versionsAt(member)).cluster === VERSION,
      );
    }
    await third.terminate();
    await startWith(third, later);
    await untilAll(NEXT);
    await compact(3);

    await third.terminate();
    await rejects(third, earlier);
    await startWith(third, later);
    const added = await cluster.add('m4', first);
    await rejects(added, earlier);
    await startWith(added, later);
    await untilAll(NEXT);
  },
);
