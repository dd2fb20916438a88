/*
 * An application with three instances, each of which is a member of the cluster. In this example
 * all three run in one process. In production each instance runs on its own machine with the same
 * initialCluster. Run it: npx tsx examples/embedded-cluster.ts
 */
import { mkdtemp, rm } from 'node:fs/promises';
import { type AddressInfo, createServer } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { startNode } from 'raftkv';

function freePort(): Promise<number> {
  return new Promise((resolve) => {
    const server = createServer().listen(0, '127.0.0.1', () => {
      const { port } = server.address() as AddressInfo;
      server.close(() => resolve(port));
    });
  });
}

const names = ['api-1', 'api-2', 'api-3'];
const dataDir = await mkdtemp(join(tmpdir(), 'raftkv-embedded-'));
const urls = await Promise.all(
  names.map(async (name) => [name, `http://127.0.0.1:${await freePort()}`] as const),
);
const initialCluster = Object.fromEntries(urls);

const nodes = await Promise.all(
  names.map((name) => startNode({ name, dataDir: join(dataDir, name), initialCluster })),
);
await Promise.all(nodes.map((node) => node.ready({ timeoutMs: 30_000 })));

const [first] = nodes;
const leader = nodes.find((node) => node.id === first?.status().leader);
if (!first || !leader) throw new Error('the cluster has no leader');
console.log(`three members, ${leader.name} leads in term ${leader.status().term}`);

await first.coordinator().put('greeting', 'hello from api-1');
for (const node of nodes) {
  console.log(`${node.name} reads: ${(await node.coordinator().get('greeting'))?.value}`);
}

const remaining = nodes.filter((node) => node !== leader);
console.log(`${leader.name} stops`);
await leader.close();

await Promise.all(remaining.map((node) => node.ready()));
await remaining[0]?.coordinator().put('greeting', 'hello from the remaining members');
console.log(
  `${remaining[1]?.name} reads: ${(await remaining[1]?.coordinator().get('greeting'))?.value}`,
);

await Promise.all(remaining.map((node) => node.close()));
await rm(dataDir, { recursive: true });
