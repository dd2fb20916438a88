import assert from 'node:assert/strict';
import { test } from 'node:test';
import { RemoteClient } from '../../../src/client/remote-client.js';
import {
  HealthCheckResponse_ServingStatus,
  HealthService,
} from '../../../src/rpc/generated/grpc.health.v1.js';
import { Relay } from '../../support/relay.js';
import { beforeSecondSignal } from '../../support/signals.js';
import { methods } from '../../support/wire/etcd-messages.js';
import { Cluster, type MemberProcess, TEST_TIMEOUT_MS } from './harness.js';
import { freePort } from './ports.js';
import { assertInvisibleRestarts } from './restarts.js';

const options = { timeout: TEST_TIMEOUT_MS };
const answers = (member: MemberProcess, path: string, status: number) =>
  member.until(
    `answers ${path} with ${status}`,
    async () => (await member.probe(path)).status === status,
  );

test('no client notices graceful restarts', options, (t) => assertInvisibleRestarts(t, 4));

test(
  'a voter may not stop or be removed while the others cannot reach each other',
  options,
  async (t) => {
    const links = new Map<string, Relay>();
    for (const name of ['m1', 'm2', 'm3']) links.set(name, new Relay(0, await freePort()));
    t.after(() => links.forEach((link) => link.close()));
    const urlOf = (name: string) => `http://127.0.0.1:${links.get(name)?.port}`;
    const initialCluster = [...links.keys()].map((name) => `${name}=${urlOf(name)}`).join();
    for (const link of links.values()) await link.open();
    const cluster = await Cluster.start({
      program: 'raftkv',
      members: 3,
      argsOf: ({ name, peer }) => {
        links.get(name)!.target = peer;
        return [
          `--initial-cluster=${initialCluster}`,
          `--initial-advertise-peer-urls=${urlOf(name)}`,
        ];
      },
    });
    t.after(() => cluster.destroy());
    const leader = await cluster.leader();
    const [restarted, other] = (await cluster.followers()) as [MemberProcess, MemberProcess];

    // Both followers can still connect to the leader.
    for (const { name } of [restarted, other]) links.get(name)!.close();
    await restarted.terminate();
    restarted.start();
    await answers(restarted, '/readyz', 200);
    assert.equal((await leader.probe('/can-stop')).status, 503);
    const { id: ID } = await leader.status();
    await assert.rejects(leader.call(methods.memberRemove, { ID }), /unhealthy cluster/);

    await links.get(other.name)!.open();
    await answers(leader, '/can-stop', 200);
  },
);

test('during --shutdown-delay, a member serves but is not ready', options, async (t) => {
  const extraArgs = ['--shutdown-delay=10m'];
  const cluster = await Cluster.start({ program: 'raftkv', members: 3, extraArgs });
  t.after(() => cluster.destroy());
  const [member, other] = cluster.members as [MemberProcess, MemberProcess];
  await answers(other, '/can-stop', 200);
  const ended = member.terminate();
  await answers(member, '/readyz', 503);
  const paths = ['/health', '/livez', '/health?serializable=true'];
  const statuses = await Promise.all(paths.map(async (path) => (await member.probe(path)).status));
  assert.deepEqual(statuses, [503, 200, 200]);
  const client = new RemoteClient({ endpoints: [member.endpoint], commandTimeoutMs: 60_000 });
  t.after(() => client.close());
  const { status } = await client.call(HealthService.Check, {});
  assert.equal(status, HealthCheckResponse_ServingStatus.NOT_SERVING);
  await client.put('key', 'value');
  assert.equal((await other.probe('/can-stop')).status, 503);

  await beforeSecondSignal();
  await member.terminate();
  assert.equal(await ended, 0, 'a second signal ends only the wait');
  member.start(['--shutdown-delay=100ms']);
  await cluster.ready();
  assert.equal(await member.terminate(), 0);
});
