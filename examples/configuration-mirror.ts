/*
 * Keeps configuration in the memory of each process, and updates it when it changes in the cluster.
 * Run it: npx tsx examples/configuration-mirror.ts
 */
import { mkdtemp, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { json, startNode } from 'raftkv';

const dataDir = await mkdtemp(join(tmpdir(), 'raftkv-mirror-'));
const node = await startNode({ name: 'example', dataDir });
await node.ready();

// With a schema of zod or valibot, json(schema) also checks each value.
const codec = json<boolean | number>();
const admin = node.coordinator().namespace('flags/', { codec });
await admin.put('new-checkout', false);
await admin.put('max-items', 20);

const application = node.coordinator().namespace('flags/', { codec });
const flags = await application.mirror('');
console.log(`new-checkout: ${flags.get('new-checkout')}, max-items: ${flags.get('max-items')}`);
flags.onChange((event) => {
  if (event.type === 'put') console.log(`  ${event.key} is now ${event.value}`);
});

await admin.put('new-checkout', true);
// Reads, changes and writes the value. Repeats this if another client has written in between.
const { revision } = await admin.update('max-items', (old = 0) => Number(old) + 5);

await flags.waitFor(revision); // waits until the mirror contains this write
console.log(`new-checkout: ${flags.get('new-checkout')}, max-items: ${flags.get('max-items')}`);

await node.close();
await rm(dataDir, { recursive: true });
