import assert from 'node:assert/strict';
import { test } from 'node:test';
import { setTimeout as sleep } from 'node:timers/promises';
import { methods } from '../../support/wire/etcd-messages.js';
import { GrpcConnection } from '../../support/wire/grpc-connection.js';
import { call, Cluster } from './harness.js';

const electionTimeoutMs = 3_000;

test('a follower that has missed 30,000 writes catches up without a snapshot', async (t) => {
  const cluster = await Cluster.start({ program: 'raftkv', members: 3, electionTimeoutMs });
  t.after(() => cluster.destroy());
  const leader = await cluster.leader();
  const follower = (await cluster.followers())[0]!;
  await follower.kill();
  // The leader keeps all entries for a follower that has answered recently.
  await sleep(2 * electionTimeoutMs);
  const connection = await GrpcConnection.open('127.0.0.1', leader.clientPort);
  t.after(() => connection.close());
  const writers = Array.from({ length: 500 }, async (_, writer) => {
    for (let put = 0; put < 60; put++) await call(connection, methods.put, { key: `k${writer}` });
  });
  await Promise.all(writers);
  follower.start();
  await cluster.ready();
  const { text } = await leader.probe('/metrics');
  assert.equal(/^etcd_network_snapshot_send_success (\d+)/m.exec(text)?.[1], '0');
});
