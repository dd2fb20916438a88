/*
 * The first member is removed, emptied, and started with its old options. No member calls it, so it
 * starts a second cluster with the same ID. CLUSTER_PROGRAM=etcd runs the same tests against etcd.
 */
import assert from 'node:assert/strict';
import { rmSync } from 'node:fs';
import { after, before, test } from 'node:test';
import { RemoteClient } from '../../../src/client/remote-client.js';
import { silentLogger } from '../../../src/lib/logger.js';
import { methods } from '../../support/wire/etcd-messages.js';
import { raftkv } from '../../unit/cli/raftkv.js';
import { Cluster, type MemberProcess, program, TEST_TIMEOUT_MS } from './harness.js';

const options = { timeout: TEST_TIMEOUT_MS };
let cluster: Cluster;
let founder: MemberProcess;
let survivor: MemberProcess;
/** This client has used the founder before its removal. */
let old: RemoteClient;
let lease: bigint;

const clientOf = (...members: MemberProcess[]) =>
  new RemoteClient({
    endpoints: members.map(({ endpoint }) => endpoint),
    commandTimeoutMs: 60_000,
    logger: silentLogger,
  });

async function startEmpty(member: MemberProcess): Promise<void> {
  await member.kill();
  rmSync(member.dataDir, { recursive: true });
  member.start();
  await cluster.memberReady(member);
}

before(async () => {
  const extraArgs = ['--strict-reconfig-check=false'];
  cluster = await Cluster.start({ program, members: 1, extraArgs });
  founder = cluster.member('m1');
  survivor = await cluster.add('m2', founder);
  survivor.start();
  await cluster.ready();
  old = clientOf(founder, survivor);
  lease = (await old.leaseGrant(600)).ID;
  for (let count = 0; count < 10; count++) await old.put('own', 'value', { lease });
  if ((await founder.status()).isLeader) await founder.moveLeaderTo(survivor);
  await survivor.call(methods.memberRemove, { ID: (await founder.status()).id });
  await startEmpty(founder);
  assert.equal((await founder.status()).clusterId, (await survivor.status()).clusterId);
});

after(async () => {
  old?.close();
  await cluster?.destroy();
});

test('a running client keeps its keys and leases, and writes nothing there', options, async () => {
  for (let count = 0; count < 3; count++) {
    await old.put('later', 'value');
    assert.equal((await old.get('own')).count, 1);
    assert.equal(Number((await old.leaseKeepAlive(lease)).TTL), 600);
  }
  assert.deepEqual((await founder.call(methods.range, { key: 'later' }))['kvs'], []);
});

test('a new client stays with the data that it has read', options, async (t) => {
  const nextCalls = [
    async (client: RemoteClient) => assert.equal((await client.get('own')).count, 1),
    async (client: RemoteClient) => assert.ok((await client.leaseKeepAlive(lease)).TTL > 0),
    async (client: RemoteClient) => void (await client.put('own', 'value', { lease })),
    async (client: RemoteClient) => assert.ok((await client.watch('own').created) > 10),
  ];
  for (const nextCall of nextCalls) {
    const client = clientOf(survivor, founder);
    t.after(() => client.close());
    // A busy machine can make the first call move on to the second endpoint.
    await survivor.until('is read', async () => (await client.get('own')).count === 1);
    await nextCall(client);
  }
});

for (const [command, exitCode] of Object.entries({ status: 6, doctor: 1 })) {
  test(`${command} names the split`, options, async () => {
    const args = [`--endpoints=${cluster.endpoints.join()}`, ...command.split(' ')];
    // The command passes over an endpoint that answers late.
    await founder.until('is named', async () => {
      const { code, stdout, stderr } = await raftkv(args);
      const text = (stdout + stderr).replaceAll(/\s+/g, ' ');
      return code === exitCode && text.includes(`different clusters: ${founder.endpoint} is m1`);
    });
  });
}

test('a running client continues when its cluster is created anew', options, async (t) => {
  await survivor.kill();
  const client = clientOf(founder, survivor);
  t.after(() => client.close());
  for (let count = 0; count < 3; count++) await client.put('own', 'value');
  await startEmpty(founder);
  assert.equal((await client.get('own')).count, 0);
  assert.equal((await client.put('own', 'value')).header.revision, 2);
});
