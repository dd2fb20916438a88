// Run by Bun and by Deno.
import { startNode } from 'raftkv';
import { testCluster } from 'raftkv/testing';

// Making a certificate loads a package that is an ES module.
const tls = { listenClientUrls: ['https://127.0.0.1:0'], server: { 'auto-tls': true } };
const node = await startNode({ name: 'runtime', dataDir: 'data/runtime', ...tls });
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
