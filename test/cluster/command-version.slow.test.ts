import assert from 'node:assert/strict';
import { after, test } from 'node:test';
import { COMMAND_VERSION } from '../../src/kv/commands.js';
import { methods } from '../wire/etcd-messages.js';
import {
  callOnce,
  Cluster,
  electionTimeoutMs,
  isInstalled,
  type MemberProcess,
  TEST_TIMEOUT_MS,
} from './harness.js';
import { patch, release } from './releases.js';

const NEXT = COMMAND_VERSION + 1;
let cluster: Cluster;

after(() => cluster.destroy());

/** A release that understands commands of the next version, and counts compactions among them. */
function laterRelease(): string {
  const executable = release(cluster.directory, '0.99.7');
  patch(executable, `COMMAND_VERSION=${COMMAND_VERSION};`, `COMMAND_VERSION=${NEXT};`);
  patch(executable, 'INTRODUCED_IN=new Map([', `INTRODUCED_IN=new Map([[4,${NEXT}],`);
  return executable;
}

async function commandVersionAt(member: MemberProcess): Promise<number> {
  const page = await (await fetch(`http://127.0.0.1:${member.clientPort}/metrics`)).text();
  return Number(/^raftkv_command_version (\d+)/m.exec(page)?.[1]);
}

async function untilAll(version: number): Promise<void> {
  for (const member of cluster.members) {
    await member.until(
      `uses version ${version}`,
      async () => (await commandVersionAt(member)) === version,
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
          `uses commands of version ${NEXT}, this build understands them up to version ${COMMAND_VERSION}`,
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
