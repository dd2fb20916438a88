// Applications that block their event loops, in real processes and with the default timeouts.
import assert from 'node:assert/strict';
import { once } from 'node:events';
import { totalmem } from 'node:os';
import { afterEach, test } from 'node:test';
import { setTimeout as sleep } from 'node:timers/promises';
import type { Worker } from 'node:worker_threads';
import { containerLimit } from '../../../src/config/heap.js';
import { startNode } from '../../../src/index.js';
import { until } from '../../support/until.js';
import { Application, startApplications, withFirst } from './applications.js';
import { cleanUp, folder, freeUrl, plan } from './support.js';

afterEach(cleanUp);

/** Longer than the longest election timeout. */
const ELECTION_MS = 2_500;

test('blocked applications do not disrupt their cluster', async (t) => {
  const initialCluster = await plan(3);
  const all = Object.keys(initialCluster).map((name) => ({
    name,
    dataDir: folder(),
    initialCluster,
  }));
  const replicas = await startApplications(all);
  const [leader, follower, healthy] = await withFirst(
    replicas,
    async (replica) => (await replica.ask('status')).role === 'leader',
  );
  const { term } = await leader.ask('status');
  const assertNoElection = async (): Promise<void> => {
    for (const replica of replicas) {
      await replica.ask('ready');
      assert.equal((await replica.ask('status')).term, term);
    }
  };

  // The leader is blocked: the others write all the time.
  let unblock = [await leader.block()];
  let longestMs = 0;
  for (const end = performance.now() + ELECTION_MS; performance.now() < end; await sleep(100)) {
    const startedAt = performance.now();
    await healthy.ask('put', 'a', 'b');
    longestMs = Math.max(longestMs, performance.now() - startedAt);
  }
  for (const release of unblock) release();
  await assertNoElection();
  t.diagnostic(`blocked leader: the longest write took ${longestMs.toFixed(0)} ms`);

  // Two of three applications are blocked. They lose their locks, and the third keeps an older one.
  await healthy.ask('lock', 'kept', 5_000);
  const lostToken = await leader.ask('lock', 'lost', 5_000);
  unblock = [await leader.block(), await follower.block()];
  assert.ok((await healthy.ask('lock', 'lost', 60_000)) > lostToken);
  assert.equal(await healthy.ask('holds', 'kept'), true);
  for (const release of unblock) release();
  assert.equal(await leader.ask('holds', 'lost'), false);
  await assertNoElection();

  // All applications are blocked repeatedly. An election would restart the TTL of a dead lock
  // holder.
  const holder = new Application(all[0] ?? assert.fail());
  await holder.ask('lock', 'orphan', 10_000);
  for (const replica of replicas) await replica.ask('blockEvery', 8_000, 2_000);
  await holder.kill();
  const killedAt = performance.now();
  await healthy.ask('lock', 'orphan', 10_000);
  t.diagnostic(`a lock of 10 s was free after ${(performance.now() - killedAt).toFixed(0)} ms`);
  await assertNoElection();
});

test('a blocked application later receives all events of its watch, in order', async () => {
  const options = { name: 'n1', dataDir: folder(), server: { 'unsafe-no-fsync': true } };
  const blocked = new Application(options);
  await blocked.ask('ready');
  const writer = new Application(options);
  await blocked.ask('watch', 'key');
  const unblock = await blocked.block();
  const values = Array.from({ length: 40 }, (_, number) => String(number));
  for (const value of values) await writer.ask('put', 'key', value.padEnd(100_000));
  unblock();
  await until('all events arrive', async () => (await blocked.ask('watched')).includes('39'));
  assert.deepEqual(await blocked.ask('watched'), values);
});

test('the limits of the member follow the flags for the heap', async () => {
  const url = await freeUrl();
  const application = new Application({ name: 'n1', dataDir: folder(), listenClientUrls: [url] }, [
    '--max-old-space-size=200',
    '--max-semi-space-size=64',
  ]);
  await application.ask('ready');
  const metrics = await (await fetch(`${url}/metrics`)).text();
  const limit = /^raftkv_client_memory_limit_bytes (.*)$/m.exec(metrics)?.[1];
  assert.equal(Number(limit), 50 * 2 ** 20);
});

test('the thread of the member has a small young generation on a large machine', async (t) => {
  if (Math.min(totalmem(), containerLimit()) < 2 ** 32) return t.skip('needs 4 GiB of memory');
  const started = once(process, 'worker') as Promise<[Worker]>;
  const node = await startNode({ dataDir: folder() });
  const [{ resourceLimits }] = await started;
  await node.close();
  assert.equal(resourceLimits?.maxYoungGenerationSizeMb, 48);
});
