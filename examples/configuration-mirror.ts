/*
 * Keeps configuration in the memory of each process, and updates it when it changes in the cluster.
 * Run it: npx tsx examples/configuration-mirror.ts
 */
import { mkdtemp, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { startNode } from 'raftkv';

const dataDir = await mkdtemp(join(tmpdir(), 'raftkv-mirror-'));
const node = await startNode({ name: 'example', dataDir });
await node.ready();

const admin = node.coordinator({ encoding: 'json' });
await admin.put('flags/new-checkout', false);
await admin.put('flags/max-items', 20);

const application = node.coordinator({ encoding: 'json' });
const flags = await application.mirror<boolean | number>('flags/');
console.log(
  `new-checkout: ${flags.get('flags/new-checkout')}, max-items: ${flags.get('flags/max-items')}`,
);
flags.onChange((event) => {
  if (event.type === 'put') console.log(`  ${event.key} is now ${event.value}`);
});

await admin.put('flags/new-checkout', true);
// Reads, changes and writes the value. Repeats this if another client has written in between.
const { revision } = await admin.update<number>('flags/max-items', (old = 0) => old + 5);

await flags.waitFor(revision); // waits until the mirror contains this write
console.log(
  `new-checkout: ${flags.get('flags/new-checkout')}, max-items: ${flags.get('flags/max-items')}`,
);

await node.close();
await rm(dataDir, { recursive: true });
