// An application with a member and almost no data. Prints its resident memory at three moments.
// It imports the built package, as an application does. Its argument is the number of calls
// that run at a time.
import console from 'node:console';
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import process from 'node:process';

const KEYS = 10;
const VALUE = 'v'.repeat(100);
const CALLS = 100_000;
const concurrency = Number(process.argv[2]);
const resident = () => `${Math.round(process.memoryUsage.rss() / 1e6)} MB`;

const dataDir = mkdtempSync(`${tmpdir()}/raftkv-bench-`);
const without = resident();
const { startNode } = await import('raftkv');
const node = await startNode({ dataDir });
await node.ready();
const atStart = resident();

const client = node.client();
let made = 0;
async function putAndGet() {
  while (made < CALLS) {
    const key = `key-${(made / 2) % KEYS}`;
    made += 2;
    await client.put(key, VALUE);
    await client.get(key);
  }
}
await Promise.all(Array.from({ length: concurrency }, putAndGet));
console.log(`${without} without a member, ${atStart} at its start`);
console.log(`${resident()} after ${CALLS} calls, ${concurrency} at a time`);
await node.close();
rmSync(dataDir, { recursive: true });
