import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import { test } from 'node:test';
import { runInNewContext } from 'node:vm';
import { Cron } from 'croner';
import { nodeConfig, type NodeOptions, toSharedOptions } from '../../src/embed/node-options.js';
import type { JobRun } from '../../src/index.js';
import { world } from './support.js';

const TICK = new Date('2026-12-24T03:00:00Z');

/** The code of the example, without its imports. */
function example(): string {
  const readme = readFileSync(new URL('../../README.md', import.meta.url), 'utf8');
  const blocks = Array.from(readme.matchAll(/^```ts\n(.*?)^```/gms), ([, code = '']) => code);
  const code = blocks.find((block) => block.includes('.job(')) ?? assert.fail('no such example');
  return code.replace(/^import .*$/gm, '');
}

test('with three replicas, the example of the README sends the invoices once and spreads the tenants', async () => {
  const { clock, join, log } = await world();
  const skewMs = TICK.getTime() - 5_000 - clock.now();
  const ticks: Date[] = [];
  const owners = new Map<string, string>();
  for (const host of ['a', 'b', 'c']) {
    const { coordinator } = join({ host, skewMs });
    await runInNewContext(`(async () => {${example()}})()`, {
      Cron,
      process: { env: { PEER_SECRET: 'k3Jx9vQm2LpZ7wRt5YbN8cHd4FgS6aUe' } },
      // Checks the options. The replicas share a member in memory, whose time the test controls.
      startNode(options: NodeOptions) {
        nodeConfig(toSharedOptions(options));
        return { ready() {}, coordinator: () => coordinator };
      },
      sendInvoices: ({ tick }: JobRun) => ticks.push(tick),
      tenantIds: ['x', 'y', 'z'],
      syncTenant: (item: string) => owners.set(item, host),
    });
  }
  await clock.run(10_000);
  assert.deepEqual(ticks, [TICK]);
  assert.deepEqual([...owners.values()].sort(), ['a', 'b', 'c']);
  assert.deepEqual(log.lines, []);
});
