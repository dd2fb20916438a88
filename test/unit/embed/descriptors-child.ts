// An application that uses up its file descriptors twice, and writes during the second time.
import assert from 'node:assert/strict';
import { closeSync, openSync } from 'node:fs';
import { setTimeout as sleep } from 'node:timers/promises';
import { MaintenanceService } from '../../../src/etcd.js';
import { startNode } from '../../../src/index.js';
import { silentLogger } from '../../../src/lib/logger.js';
import { until } from '../../support/until.js';

/** Enough values that both databases need new files. */
const LARGE_VALUES = 40;
const LARGE = 'v'.repeat(2 ** 20);

const warnings: string[] = [];
const logger = { ...silentLogger, warn: (_: object, line: string) => void warnings.push(line) };
const options = { dataDir: process.argv[2]!, logger };
const node = await startNode(options);
node.on('failed', assert.ifError);
await node.ready();
const client = node.client({ commandTimeoutMs: 600_000 });

async function withoutDescriptors(work: () => Promise<unknown>): Promise<void> {
  const taken: number[] = [];
  assert.throws(() => {
    for (;;) taken.push(openSync('/dev/null', 'r'));
  }, /EMFILE/);
  await work();
  for (const descriptor of taken) closeSync(descriptor);
}

// A defragmentation waits for the flush, which would otherwise delay the periodic measurement.
await client.call(MaintenanceService.Defragment, {});
await withoutDescriptors(() =>
  until('the member warns', () => warnings.some((line) => /file descriptors/.test(line))),
);

let writes: Promise<unknown> = Promise.resolve();
await client.put('small', 'syncs the directories, so that the next writes reach LevelDB');
await withoutDescriptors(() => {
  for (let key = 0; key < LARGE_VALUES; key++) {
    writes = writes.then(() => client.put(`large/${key}`, LARGE));
  }
  return sleep(4000);
});
await writes;
await node.close();

const restarted = await startNode(options);
await restarted.ready();
const coordinator = restarted.coordinator({ defaultTimeoutMs: 600_000 });
assert.equal((await coordinator.keys('large/')).length, LARGE_VALUES);
await restarted.close();
