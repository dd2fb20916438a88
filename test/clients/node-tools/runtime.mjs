// Run by Bun and by Deno.
import { startNode } from 'raftkv';
import { testCluster } from 'raftkv/testing';

const node = await startNode({ name: 'runtime', dataDir: 'data/runtime' });
await node.ready();
const embedded = await use(node.coordinator());
await node.close();

const cluster = await testCluster({ seed: 1 });
const inMemory = await cluster.run(use(cluster.coordinator()));
await cluster.close();
console.log(`embedded ${embedded}, in memory ${inMemory}`);

async function use(coordinator) {
  await coordinator.withLock('lock', () => coordinator.put('a', 'b'));
  return (await coordinator.get('a')).value;
}
