import { test } from 'node:test';
import { connect } from '../../../src/client.js';
import { Cluster } from '../../system/cluster/harness.js';

test('work that blocks for longer than the timeout of a ping fails no write', async (t) => {
  const cluster = await Cluster.start({ program: 'raftkv', members: 1 });
  t.after(() => cluster.destroy());
  await using coordinator = await connect({ endpoints: cluster.endpoints });
  const work = async () => {
    for (let round = 0; round < 10; round++) {
      await coordinator.put('key', String(round));
      Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 4_000);
    }
  };
  await coordinator.withLock('lock', work, { ttlMs: 60_000 });
});
