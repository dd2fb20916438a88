import assert from 'node:assert/strict';
import { join } from 'node:path';
import { test } from 'node:test';
import { pathToFileURL } from 'node:url';
import * as current from '../../../src/client.js';
import { until } from '../../support/until.js';
import { Cluster } from '../../system/cluster/harness.js';
import { every, Log } from '../../unit/coordination/support.js';

/** @param directory the build of the earlier release */
export function upgradeJobs(directory: string): void {
  void test('a job repeats no tick while its library is upgraded and rolled back', async (t) => {
    const entry = pathToFileURL(join(directory, 'dist/esm/client.js'));
    const earlier = (await import(entry.href)) as typeof current;
    const cluster = await Cluster.start({ program: 'raftkv', members: 1 });
    t.after(() => cluster.destroy());
    const logger = new Log();
    const ticks: number[] = [];
    const start = async ({ connect }: typeof current) => {
      const coordinator = await connect({ endpoints: cluster.endpoints, logger });
      const schedule = connect === current.connect ? { everyMs: 200 } : every(200);
      coordinator.job('j', schedule, ({ tick }) => ticks.push(tick.getTime()));
      return coordinator;
    };
    const untilMoreTicks = (wanted = ticks.length + 5) =>
      until('more ticks have run', () => ticks.length >= wanted);

    let running = await start(earlier);
    for (const library of [current, earlier]) {
      await untilMoreTicks();
      const next = await start(library);
      await untilMoreTicks();
      await running.close();
      running = next;
    }
    await untilMoreTicks();
    await running.close();
    assert.deepEqual(ticks, [...new Set(ticks)].sort());
    // A busy machine can need longer for a tick than the interval.
    const overdue = 'a running tick delays the next one';
    assert.deepEqual(
      logger.lines.filter(({ err, message }) => err && message !== overdue),
      [],
    );
  });
}
