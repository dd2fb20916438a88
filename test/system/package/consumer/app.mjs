// Run by package.slow.test.ts in a project of its own: all entry points, in plain JavaScript.
import console from 'node:console';
import { startNode } from 'raftkv';
import { connect } from 'raftkv/client';
import { createCoordinator } from 'raftkv/etcd';
import manifest from 'raftkv/package.json' with { type: 'json' };
import { testCluster } from 'raftkv/testing';

const node = await startNode({
  name: 'n1',
  dataDir: 'data',
  listenClientUrls: ['http://127.0.0.1:0'],
});
await node.ready();
await node.coordinator().put('a', 'b');
const embedded = await createCoordinator({ client: node.client() }).get('a');

const coordinator = await connect({ endpoints: node.status().members[0].clientUrls });
const remote = await coordinator.get('a');
await coordinator.close();
await node.close();

const cluster = await testCluster({ seed: 1 });
const inTests = cluster.coordinator();
await cluster.run(inTests.put('a', 'b'));
const inMemory = await cluster.run(inTests.get('a'));
await cluster.close();

const [first, second, third] = [embedded, remote, inMemory].map((entry) => entry?.value);
console.log(
  `${manifest.version}: embedded ${first}, over the network ${second}, in memory ${third}`,
);
