import assert from 'node:assert/strict';
import { cpSync, rmSync } from 'node:fs';
import { join } from 'node:path';
import { afterEach, test } from 'node:test';
import { methods } from '../../support/wire/etcd-messages.js';
import { callOnce, Cluster, isInstalled, MemberProcess, TEST_TIMEOUT_MS } from './harness.js';
import { freePort } from './ports.js';
import { assertMembersEqual } from './writers.js';

const options = {
  skip: !isInstalled('raftkv') && 'build it first: npm run build',
  timeout: TEST_TIMEOUT_MS,
};
const RUNS_NO_MORE = 3;

let cluster: Cluster;
let copy: MemberProcess | null = null;

afterEach(async () => {
  await copy?.kill();
  copy = null;
  await cluster.destroy();
});

/** Copies the data directory of a member and starts the copy with the same flags. */
function copyOf(
  member: MemberProcess,
  ports = { client: member.clientPort, peer: 0 },
): MemberProcess {
  const dataDir = join(cluster.directory, 'copy');
  cpSync(member.dataDir, dataDir, { recursive: true });
  const { client, peer } = ports;
  const replaced: Record<string, string> = {
    '--data-dir': dataDir,
    '--listen-client-urls': `http://127.0.0.1:${client}`,
    ...(peer === 0 ? {} : { '--listen-peer-urls': `http://127.0.0.1:${peer}` }),
  };
  const args = member.args.map((arg, index) => replaced[member.args[index - 1] ?? ''] ?? arg);
  return new MemberProcess('copy', client, dataDir, 'raftkv', args);
}

test('a copy of a data directory that is in use stops without voting', options, async () => {
  cluster = await Cluster.start({ program: 'raftkv', members: 3 });
  const leader = await cluster.leader();
  const [member] = (await cluster.followers()) as [MemberProcess];
  await member.terminate();
  copy = copyOf(member, { client: await freePort(), peer: await freePort() });
  member.start();
  await cluster.memberReady(member);
  const before = await callOnce(leader.clientPort, methods.status, {});

  copy.start();
  assert.equal(await copy.ended(), RUNS_NO_MORE);
  assert.match(
    copy.log,
    /MEMBER_DATA_COPIED.*the cluster knows a later incarnation of this member/,
  );
  assert.equal(
    (await callOnce(leader.clientPort, methods.status, {}))['raftTerm'],
    before['raftTerm'],
  );
  await callOnce(member.clientPort, methods.put, { key: 'a', value: 'the original serves' });

  // The original may restart any number of times.
  await member.kill();
  member.start();
  await cluster.memberReady(member);
  await assertMembersEqual(cluster);
});

test('a copy of a member that runs does not displace it', options, async () => {
  cluster = await Cluster.start({ program: 'raftkv', members: 3 });
  // Followers grant their leader a new term at any time, so they would also grant one to a copy of
  // the leader.
  const member = await cluster.leader();
  member.pause();
  copy = copyOf(member, { client: await freePort(), peer: await freePort() });
  member.resume();

  copy.start();
  assert.equal(await copy.ended(), RUNS_NO_MORE);
  assert.match(copy.log, /MEMBER_DATA_COPIED/);
  await callOnce(member.clientPort, methods.put, { key: 'a', value: 'the original serves' });
});

test(
  'after a copy of a data directory has started, the original does not start again',
  options,
  async () => {
    cluster = await Cluster.start({ program: 'raftkv', members: 3 });
    const [member] = (await cluster.followers()) as [MemberProcess];
    await member.kill();
    copy = copyOf(member);
    copy.start();
    await cluster.memberReady(copy);
    await callOnce(copy.clientPort, methods.put, { key: 'a', value: 'the folder was moved' });
    await copy.kill();

    member.start();
    assert.equal(await member.ended(), RUNS_NO_MORE);
    assert.match(member.log, /MEMBER_DATA_COPIED.*this data directory is a copy, or was restored/);
    await callOnce((await cluster.leader()).clientPort, methods.put, {
      key: 'b',
      value: 'two of three serve',
    });
  },
);

test(
  'a member with an older copy of its data elects no leader with a peer that knows its later incarnation',
  options,
  async () => {
    cluster = await Cluster.start({ program: 'raftkv', members: 3 });
    const leader = await cluster.leader();
    const [witness, restored] = (await cluster.followers()) as [MemberProcess, MemberProcess];
    const put = (value: string) => callOnce(leader.clientPort, methods.put, { key: 'a', value });
    await put('old');
    await restored.terminate();
    const older = join(cluster.directory, 'older');
    cpSync(restored.dataDir, older, { recursive: true });
    restored.start();
    await cluster.memberReady(restored);
    await cluster.memberReady(witness); // has applied the new incarnation
    await witness.kill();
    await put('new'); // on the disks of the leader and of the restored member
    await Promise.all([leader.kill(), restored.kill()]);

    rmSync(restored.dataDir, { recursive: true });
    cpSync(older, restored.dataDir, { recursive: true });
    restored.start();
    await restored.logs(/campaigning/);
    witness.start();
    const read = async (member: MemberProcess): Promise<string | null> => {
      const reply = await callOnce(member.clientPort, methods.range, { key: 'a' }, 1_000).catch(
        () => null,
      );
      const [kv] = (reply?.['kvs'] ?? []) as { readonly value: Buffer }[];
      return kv ? kv.value.toString() : null;
    };
    await witness.until('has refused the restored member', async () => {
      assert.equal(await read(witness), null, 'an acknowledged write is lost');
      return !restored.isRunning;
    });
    assert.equal(await restored.ended(), RUNS_NO_MORE);
    assert.match(restored.log, /MEMBER_DATA_COPIED/);
    await witness.logs(/refused a member, because a later incarnation of it is known/);

    leader.start();
    await cluster.memberReady(witness);
    assert.equal(await read(witness), 'new');
  },
);
