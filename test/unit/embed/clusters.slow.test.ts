import assert from 'node:assert/strict';
import { afterEach, test } from 'node:test';
import { silentLogger } from '../../../src/lib/logger.js';
import { AuthService } from '../../../src/rpc/generated/etcdserverpb.js';
import { until } from '../../support/until.js';
import { cleanUp, folder, moveLeader, plan, start, startCluster } from './support.js';

afterEach(cleanUp);

test('a node with data ignores the options for the first start', async () => {
  const initialCluster = await plan(2);
  const dataDir = folder();
  const first = await start({ dataDir, initialCluster });
  await start({ name: 'n2', initialCluster });
  await first.ready();
  await first.close();
  for (const options of [
    { initialCluster, server: { 'initial-cluster-token': 'another' } },
    { initialCluster: { other: 'http://127.0.0.1:1' } },
    // It listens where the other member looks for it.
    {},
  ]) {
    const again = await start({ dataDir, ...options });
    await again.ready();
    assert.equal(again.id, first.id);
    await again.close();
  }
});

test('a data directory that is started under another name stays the same member, as in etcd', async () => {
  const dataDir = folder();
  const node = await start({ dataDir });
  await node.ready();
  await node.close();
  const logged: unknown[] = [];
  const logger = { ...silentLogger, info: (fields: object) => void logged.push(fields) };
  const renamed = await start({ dataDir, name: 'other', logger });
  await renamed.ready();
  assert.deepEqual(
    renamed.status().members.map(({ id, name }) => [id, name]),
    [[node.id, 'other']],
  );
  assert.deepEqual(
    logged.filter((fields) => 'formerName' in (fields as object)),
    [{ dataDir, formerName: 'n1', name: 'other' }],
  );
});

test('without a majority, errors say which members answer', async () => {
  const initialCluster = await plan(5);
  const [, other, ...missing] = Object.values(initialCluster);
  const node = await start({ initialCluster });
  await start({ name: 'n2', initialCluster });
  const peer = `(?:${other} answers|(?:${missing.join('|')}) does not answer)`;
  const words = `none has been known for \\d+\\.\\d s, in term \\d+(?:; ${peer}){4}`;
  const coordinator = node.coordinator({ defaultTimeoutMs: 50 });
  const failing: readonly (readonly [RegExp, () => Promise<unknown>])[] = [
    [
      new RegExp(`^not ready within 50 ms: there is no leader; ${words}$`),
      () => node.ready({ timeoutMs: 50 }),
    ],
    [new RegExp(`^etcdserver: no leader: ${words}$`), () => coordinator.put('a', 'b')],
    [new RegExp(`^etcdserver: no leader: ${words}$`), () => coordinator.get('a')],
  ];
  for (const [message, call] of failing) {
    await until(`a call fails with ${message}`, () =>
      call().then(
        () => assert.fail('it succeeded'),
        (thrown: Error) => message.test(thrown.message),
      ),
    );
  }
});

test('three nodes in one process elect a leader, transfer leadership, and continue without one of them', async () => {
  const handlers = process.listenerCount('SIGTERM') + process.listenerCount('SIGINT');
  const nodes = await startCluster(3);
  for (const [position, node] of nodes.entries()) {
    await node.coordinator().put(`from/${position}`, node.name);
  }
  for (const node of nodes) {
    const found = (await node.coordinator().list('from/')).map(({ value }) => value);
    assert.deepEqual(found, ['n1', 'n2', 'n3']);
  }

  const leader = nodes.find((node) => node.status().role === 'leader');
  const target = nodes.find((node) => node !== leader);
  assert.ok(leader && target);
  await moveLeader(leader, target);
  await until('all nodes know the new leader', () =>
    nodes.every((node) => node.status().leader === target.id),
  );

  await target.close();
  const left = nodes.filter((node) => node !== target);
  await Promise.all(left.map((node) => node.ready()));
  await left[0]?.coordinator().put('still', 'there');
  assert.equal((await left[1]?.coordinator().get('still'))?.value, 'there');
  assert.equal(process.listenerCount('SIGTERM') + process.listenerCount('SIGINT'), handlers);

  // At most one of them leads. The other forwards the change.
  const clients = left.map((node) => node.client());
  for (const [index, client] of clients.entries()) {
    await client.call(AuthService.UserAdd, { name: `user${index}`, options: { noPassword: true } });
  }
  assert.deepEqual((await clients[0]?.call(AuthService.UserList, {}))?.users, ['user0', 'user1']);
});
