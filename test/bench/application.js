// An application with a member and almost no data. Prints its resident memory at three moments.
// It imports the built package, as an application does. Arguments: a data directory, the number of
// calls, and how many run at a time.
import console from 'node:console';
import process from 'node:process';

const KEYS = 10;
const VALUE = 'v'.repeat(100);
const [dataDir, calls, outstanding] = process.argv.slice(2);
const resident = () => `${Math.round(process.memoryUsage.rss() / 1e6)} MB`;

const without = resident();
const { startNode } = await import('raftkv');
const node = await startNode({ dataDir });
await node.ready();
const atStart = resident();

const client = node.client();
let made = 0;
async function putAndGet() {
  while (made < Number(calls)) {
    const key = `key-${(made / 2) % KEYS}`;
    made += 2;
    await client.put(key, VALUE);
    await client.get(key);
  }
}
await Promise.all(Array.from({ length: Number(outstanding) }, putAndGet));
console.log(`${without} without a member, ${atStart} at its start, ${resident()} after the calls`);
await node.close();
