/* Run by exit.test.ts: uses what a node offers, closes the node, and does not call process.exit. */
import { startNode } from '../../../src/index.js';

const node = await startNode({ name: 'n1', dataDir: process.argv[2] ?? '' });
await node.ready();
const coordinator = node.coordinator();
await coordinator.put('a', 'b');
const lock = await coordinator.lock('l', { ttlMs: 60_000 });
lock.signal.addEventListener('abort', () => void lock.release());
const watching = (async () => {
  for await (const event of coordinator.watch('a')) void event;
})().catch(() => undefined);
const asking = node
  .client()
  .get('a')
  .catch(() => undefined);
await node.close();
await Promise.all([watching, asking]);
console.log('closed');
