import { afterEach, test } from 'node:test';
import { methods } from '../../support/wire/etcd-messages.js';
import {
  callOnce,
  Cluster,
  electionTimeoutMs,
  isInstalled,
  type MemberProcess,
  program,
  TEST_TIMEOUT_MS,
} from './harness.js';
import { assertMembersEqual } from './writers.js';

/*
 * A majority that is alive always keeps serving, regardless of when each member started.
 * `CLUSTER_PROGRAM=etcd` runs the same with etcd.
 */

const options = {
  skip: !isInstalled(program) && 'build it first: npm run build',
  timeout: TEST_TIMEOUT_MS,
};
let cluster: Cluster;

afterEach(() => cluster.destroy());

const put = (member: MemberProcess, key: string) =>
  callOnce(member.clientPort, methods.put, { key, value: 'v' });

test(
  'one of three new members dies before the third has started for the first time',
  options,
  async () => {
    cluster = await Cluster.prepare({ program, members: 3, electionTimeoutMs });
    const [first, second, late] = cluster.members as [MemberProcess, MemberProcess, MemberProcess];
    first.start();
    second.start();
    await cluster.ready();
    await put(first, 'two of three');
    await second.kill();
    late.start();
    await cluster.memberReady(late);
    await put(late, 'another two of three');
    second.start();
    await cluster.ready();
    await assertMembersEqual(cluster);
  },
);

test(
  'a member dies before the replacement of another one has started for the first time',
  options,
  async () => {
    cluster = await Cluster.start({ program, members: 3, electionTimeoutMs });
    const [first, second, dead] = cluster.members as [MemberProcess, MemberProcess, MemberProcess];
    const { header } = await callOnce(dead.clientPort, methods.status, {});
    await dead.kill();
    await callOnce(first.clientPort, methods.memberRemove, {
      ID: (header as { member_id: bigint }).member_id,
    });
    cluster.forget(dead);
    const replacement = await cluster.add('m4', first);
    await second.kill();
    replacement.start();
    await cluster.memberReady(replacement);
    await put(replacement, 'two of three');
    second.start();
    await cluster.ready();
    await assertMembersEqual(cluster);
  },
);

test(
  'two members restart while the machine of the third accepts connections and does not answer',
  options,
  async () => {
    cluster = await Cluster.start({ program, members: 3, electionTimeoutMs });
    const [silent, ...others] = cluster.members as [MemberProcess, MemberProcess, MemberProcess];
    silent.pause();
    await Promise.all(others.map((member) => member.kill()));
    for (const member of others) member.start();
    for (const member of others) await cluster.memberReady(member);
    await put(others[0], 'two of three');
    silent.resume();
    await cluster.ready();
    await assertMembersEqual(cluster);
  },
);
