import assert from 'node:assert/strict';
import { test } from 'node:test';
import { connect } from '../../src/client.js';
import { until } from '../support/until.js';
import { Cluster } from './cluster/harness.js';

test('three processes serve puts, reads, watches and locks, even after the leader was killed and restarted', async (t) => {
  const cluster = await Cluster.start({ program: 'raftkv', members: 3 });
  t.after(() => cluster.destroy());
  const client = await connect({ endpoints: cluster.endpoints });
  t.after(() => client.close());

  const events: string[] = [];
  const watching = (async () => {
    for await (const event of client.watch('greeting/')) {
      events.push(event.type === 'put' ? event.value : event.type);
    }
  })();
  await until('the watch has begun', () => events.length > 0);
  await client.put('greeting/1', 'hello');
  assert.equal((await client.get('greeting/1'))?.value, 'hello');

  const leader = await cluster.leader();
  await client.withLock(
    'deploy',
    async (lock) => {
      await leader.kill();
      await until('a write succeeds after the death of the leader', () =>
        client.put('greeting/2', 'still here').then(
          () => true,
          () => false,
        ),
      );
      lock.throwIfLost();
    },
    { ttlMs: 60_000 },
  );

  leader.start();
  await cluster.memberReady(leader);
  const restarted = await connect({ endpoints: [`127.0.0.1:${leader.clientPort}`] });
  t.after(() => restarted.close());
  assert.equal((await restarted.get('greeting/2'))?.value, 'still here');
  await until('the watch has received both puts', () => events.length > 2);
  await client.close();
  await watching;
  assert.deepEqual(events, ['synced', 'hello', 'still here']);
});
