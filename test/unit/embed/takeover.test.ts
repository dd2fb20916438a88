import assert from 'node:assert/strict';
import { once } from 'node:events';
import { afterEach, test } from 'node:test';
import type { Worker } from 'node:worker_threads';
import { MemberLink } from '../../../src/embed/member-link.js';
import { nodeConfig, toSharedOptions } from '../../../src/embed/node-options.js';
import { temporaryDirectory } from '../../../src/embed/temporary-directory.js';
import { startNode } from '../../../src/index.js';
import { silentLogger } from '../../../src/lib/logger.js';
import { until } from '../../support/until.js';
import { atEnd, cleanUp, freeUrl, useNewTmpdir } from './support.js';

afterEach(cleanUp);

test('a node that takes over the member from a dead node keeps the temporary data', async () => {
  useNewTmpdir();
  const cluster = { discover: await freeUrl(), voters: 1 };
  const options = {
    cluster,
    temporary: 'test',
    server: { 'heartbeat-interval': 50, 'election-timeout': 500 },
  };
  // A second startNode would return the same node, so a link stands for the other process.
  const dataDir = temporaryDirectory(nodeConfig(options).config, 'test');
  const plan = {
    options: { ...toSharedOptions(options), dataDir, leaveOnStop: true },
    isTemporary: true,
  };
  const started = once(process, 'worker') as Promise<[Worker]>;
  const host = await MemberLink.open(plan, silentLogger, undefined);
  atEnd(() => host.close(Infinity));
  const guest = await startNode({ ...options, logger: silentLogger });
  atEnd(() => guest.close());
  const coordinator = guest.coordinator({ defaultTimeoutMs: 60_000 });
  await coordinator.put('key', 'value');

  const [thread] = await started;
  await thread.terminate();
  await until('the host has failed', () => host.isOver);
  assert.equal((await coordinator.get('key'))?.value, 'value');
});
