/*
 * Three workers compete for a lock. Each sends the lock's fencing token with its writes, so a
 * worker that has lost the lock without noticing cannot overwrite the data of a later owner.
 * Run it: npx tsx examples/lock.ts
 */
import { mkdtemp, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { startNode } from 'raftkv';

const dataDir = await mkdtemp(join(tmpdir(), 'raftkv-lock-'));
// Or connect({ endpoints }) from raftkv/client.
const node = await startNode({ name: 'example', dataDir });
await node.ready();
const coordinator = node.coordinator();

/** An external database that rejects a write if it has already seen a newer token. */
const database = {
  rows: [] as string[],
  newestToken: 0,
  write(row: string, token: number): void {
    if (token < this.newestToken) {
      throw new Error(`token ${token} is older than ${this.newestToken}`);
    }
    this.newestToken = token;
    this.rows.push(row);
  },
};

async function work(worker: string): Promise<void> {
  await coordinator.withLock(
    'jobs/invoices',
    async (lock) => {
      console.log(`${worker} holds ${lock.name} with token ${lock.token}`);
      await new Promise((resolve) => setTimeout(resolve, 100));
      // The signal fires before another worker can get the lock. Check it in long operations, or
      // pass it on.
      lock.signal.throwIfAborted();
      database.write(`written by ${worker}`, lock.token);
    },
    { ttlMs: 10_000, waitMs: 30_000 },
  );
}

await Promise.all(['anna', 'ben', 'cleo'].map(work));
console.log(`${database.rows.length} rows, one after the other: ${database.rows.join(', ')}`);

await node.close();
await rm(dataDir, { recursive: true });
