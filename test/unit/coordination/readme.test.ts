import assert from 'node:assert/strict';
import { EventEmitter } from 'node:events';
import { readFileSync } from 'node:fs';
import { test } from 'node:test';
import { runInNewContext } from 'node:vm';
import { nodeConfig, type NodeOptions, toSharedOptions } from '../../../src/embed/node-options.js';
import type { JobRun } from '../../../src/index.js';
import { world } from './support.js';

const HOUR_MS = 3_600_000;
const PEER_SECRET = 'k3Jx9vQm2LpZ7wRt5YbN8cHd4FgS6aUe';

/** The code of the example, without its imports. */
function example(): string {
  const readme = readFileSync(new URL('../../../README.md', import.meta.url), 'utf8');
  const blocks = Array.from(readme.matchAll(/^```ts\n(.*?)^```/gms), ([, code = '']) => code);
  const code = blocks.find((block) => block.includes('.job(')) ?? assert.fail('no such example');
  return code.replace(/^import .*$/gm, '');
}

test('the example of the README goes through a deploy, a crash, an outage and a new schedule', async () => {
  const { clock, join } = await world();
  let skewMs = Date.parse('2026-12-24T02:59:55Z') - clock.now();
  const events: string[] = [];
  const owners = new Map<string, string>();
  const start = async (host: string, code = example()) => {
    const joined = join({ host, skewMs });
    const process = Object.assign(new EventEmitter(), { env: { PEER_SECRET } });
    await runInNewContext(`(async () => {${code}})()`, {
      process,
      AbortController,
      // Checks the options. The replicas share a member in memory, whose time the test controls.
      startNode({ signal, ...options }: NodeOptions) {
        nodeConfig(toSharedOptions(options));
        const { coordinator } = joined;
        signal?.addEventListener('abort', () => void coordinator.close());
        return { ready() {}, coordinator: () => coordinator };
      },
      // Like most such code, it ignores its signal.
      async sendInvoices({ tick, attempt }: JobRun) {
        events.push(`${tick.toISOString().slice(5, 13)} attempt ${attempt}`);
        await clock.sleep(20_000);
      },
      tenantIds: ['x', 'y', 'z'],
      syncTenant: (item: string) => owners.set(item, host),
    });
    const terminate = () => {
      process.emit('SIGTERM');
      assert.ok(process.emit('SIGTERM'), 'a copy of the signal would end the process');
    };
    return { ...joined, terminate };
  };
  const startAll = () => Promise.all([...'abc'].map((host) => start(host)));
  let replicas = await startAll();
  const deploy = async (code?: string) => {
    for (const [index, old] of replicas.entries()) {
      replicas[index] = await start(`new-${index}`, code);
      old.terminate();
      await clock.run(2_000);
    }
    await clock.run(60_000);
  };
  await clock.run(6_000);
  assert.deepEqual([...owners.values()].sort(), ['a', 'b', 'c']);
  await deploy();
  assert.deepEqual(events.splice(0), ['12-24T03 attempt 1']);

  for (const { terminate } of replicas) terminate();
  await clock.run(1_000);
  skewMs += 80 * HOUR_MS;
  const crashing = await start('a');
  await clock.run(5_000);
  crashing.client.close();
  replicas = await startAll();
  await clock.run(60_000);
  assert.deepEqual(events.splice(0), ['12-27T03 attempt 1', '12-27T03 attempt 2']);

  await deploy(example().replace('0 3 * * *', '0 * * * *'));
  assert.deepEqual(events, []);
  for (const { process } of replicas) process.skewMs += HOUR_MS;
  await clock.run(90_000);
  assert.deepEqual(events, ['12-27T12 attempt 1']);
});
