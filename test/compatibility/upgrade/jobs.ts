import assert from 'node:assert/strict';
import { join } from 'node:path';
import { test } from 'node:test';
import { pathToFileURL } from 'node:url';
import * as current from '../../../src/etcd.js';
import { thisProcess } from '../../../src/lib/this-process.js';
import { until } from '../../support/until.js';
import { Cluster } from '../../system/cluster/harness.js';
import { Log } from '../../unit/coordination/support.js';

const TICK_MS = 200;

/** @param directory the build of the earlier release */
export function upgradeJobs(directory: string): void {
  void test('a job repeats no tick while its library is upgraded and rolled back', async (t) => {
    const entry = pathToFileURL(join(directory, 'dist/esm/etcd.js'));
    const earlier = (await import(entry.href)) as typeof current;
    const cluster = await Cluster.start({ program: 'raftkv', members: 1 });
    t.after(() => cluster.destroy());
    const logger = new Log();
    const ticks: number[] = [];
    const process = { ...thisProcess(), unixMs: heldWallClock(ticks) };
    const start = async (library: typeof current) => {
      const client = new library.RemoteClient({ endpoints: cluster.endpoints });
      const coordinator = library.createCoordinator({ client, ownsClient: true, logger, process });
      await coordinator.status();
      coordinator.job('j', { everyMs: TICK_MS }, ({ tick }) => ticks.push(tick.getTime()));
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
    assert.deepEqual(
      ticks,
      ticks.map((_, index) => ticks[0]! + index * TICK_MS),
    );
    assert.deepEqual(
      logger.lines.filter(({ err }) => err),
      [],
    );
  });
}

/**
 * A wall clock that stops half an interval after a tick is due, until that tick has begun. So no
 * tick may be overdue or skipped, however slow the machine is.
 */
function heldWallClock(ticks: readonly number[]): () => number {
  let firstReadAt: number | undefined;
  let heldMs = 0;
  return () => {
    const now = Date.now();
    firstReadAt ??= now;
    const limit = (ticks.at(-1) ?? firstReadAt) + 1.5 * TICK_MS;
    heldMs = Math.max(heldMs, now - limit);
    return now - heldMs;
  };
}
