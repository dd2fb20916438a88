// One of several replicas. The arguments are its peer port, and the peer ports of all replicas.
import process from 'node:process';
import { setTimeout as sleep } from 'node:timers/promises';
import { startNode } from 'raftkv';

const [own, ...ports] = process.argv.slice(2);
const node = await startNode({
  dataDir: `data/${own}`,
  listenPeerUrls: `http://127.0.0.1:${own}`,
  cluster: { discover: ports.map((port) => `127.0.0.1:${port}`), secret: 's'.repeat(32) },
});
await node.ready();
const coordinator = node.coordinator();
// Longer than a record of TLS.
await coordinator.put(own, 'v'.repeat(500_000));
for (const port of ports) while (!(await coordinator.get(port))) await sleep(100);
console.log(`read ${ports.length} values`);
