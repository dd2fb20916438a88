/* A script that never runs for a whole retention period still compacts its history. */
import assert from 'node:assert/strict';
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterEach, test } from 'node:test';
import { setTimeout as sleep } from 'node:timers/promises';
import { hasReason } from '../../../src/client/errors.js';
import type { NodeOptions } from '../../../src/index.js';
import { until } from '../../support/until.js';
import { cleanUp, folder, start } from './support.js';

afterEach(cleanUp);

/** Writes a key twice, and returns whether its first version of all runs is compacted. */
async function runScript(dataDir: string, server: NonNullable<NodeOptions['server']>) {
  const node = await start({ dataDir, server });
  await node.ready();
  const client = node.client({ commandTimeoutMs: 60_000 });
  for (const value of ['a', 'b']) await client.put('k', value);
  const isCompacted = await client.get('k', { revision: 2 }).then(
    () => false,
    (thrown: unknown) => hasReason(thrown, 'COMPACTED'),
  );
  await node.close();
  return isCompacted;
}

test('the time between runs counts for the retention', async () => {
  const [dataDir, server] = [folder(), { 'auto-compaction-retention': '2s' }];
  const begunAt = Date.now();
  await until('it compacts', async () => {
    await sleep(700);
    return runScript(dataDir, server);
  });
  assert.ok(Date.now() - begunAt >= 2_000);
});

test('restarts compact nothing early, even if the record of the times is damaged', async () => {
  const dataDir = folder();
  for (let run = 0; run < 3; run++) assert.equal(await runScript(dataDir, {}), false);
  const foreign = JSON.stringify({ timelineId: '1', samples: [{ at: 0, revision: 5 }] });
  for (const content of ['{"time', foreign]) {
    writeFileSync(join(dataDir, 'revision-times'), content);
    assert.equal(await runScript(dataDir, {}), false);
  }
});

test('a short run compacts by revision', async () => {
  const server = { 'auto-compaction-mode': 'revision', 'auto-compaction-retention': '1' } as const;
  const dataDir = folder();
  await until('it compacts', () => runScript(dataDir, server));
});
