import assert from 'node:assert/strict';
import os from 'node:os';
import { performance } from 'node:perf_hooks';
import { test, type TestContext } from 'node:test';
import nodeTimers from 'node:timers';
import { BootClock, SystemClock, TICK_MS, TickClock } from '../../../src/lib/clock.js';

/** Far longer than any test. */
const LONG_MS = 3_600_000;

/** The clock keeps the timers that it finds at its import, so a mock needs a new copy of it. */
async function importClock({ name }: TestContext): Promise<SystemClock> {
  const path = `../../../src/lib/clock.js?${encodeURIComponent(name)}`;
  const copy = (await import(path)) as { SystemClock: typeof SystemClock };
  return new copy.SystemClock();
}

test('an aborted sleep ends at once and leaves no timer', async () => {
  const giveUp = new AbortController();
  const slept = new SystemClock().sleep(LONG_MS, giveUp.signal);
  giveUp.abort();
  await slept;
  assert.equal(process.getActiveResourcesInfo().filter((kind) => kind === 'Timeout').length, 0);
});

test('a sleep with an aborted signal ends at once', async () => {
  await new SystemClock().sleep(LONG_MS, AbortSignal.abort());
});

test('a sleep whose end has passed gives Node.js no negative delay, which would print a warning', async (t) => {
  const { mock } = t.mock.method(nodeTimers, 'setTimeout');
  await (await importClock(t)).sleep(-0.5);
  assert.equal(mock.calls[0]?.arguments[1], 0);
});

test('a sleep longer than the limit of timers lasts its full time', async (t) => {
  t.mock.timers.enable({ apis: ['setTimeout'] });
  const REACH_MS = 2 ** 31 - 1;
  let isOver = false;
  const slept = (await importClock(t)).sleep(2 * REACH_MS + 1_000).then(() => (isOver = true));
  for (const ms of [REACH_MS, REACH_MS, 999]) t.mock.timers.tick(ms);
  await new Promise((resolve) => setImmediate(resolve));
  assert.equal(isOver, false);
  t.mock.timers.tick(1);
  await slept;
});

/** A clock that advances only when the test sets it. */
class StandingClock extends TickClock {
  nowMs = 1_000;

  override now(): number {
    return this.nowMs;
  }
}

const timers = (): number =>
  process.getActiveResourcesInfo().filter((kind) => kind === 'Timeout').length;

test('sleeps that end at the same tick share a timer', async () => {
  const clock = new StandingClock();
  const slept = [1, 1, 1.2, 1.48].map((ticks) => clock.sleep(ticks * TICK_MS));
  assert.equal(timers(), 1);
  clock.nowMs += 0.8 * TICK_MS;
  slept.push(clock.sleep(TICK_MS), clock.sleep(1));
  assert.equal(timers(), 3);
  await Promise.all(slept);
  assert.equal(timers(), 0);
});

test('consecutive sleeps end', async () => {
  const clock = new TickClock();
  const begunAt = clock.now();
  for (let count = 0; count < 5; count++) await clock.sleep(TICK_MS);
  assert.ok(clock.now() - begunAt >= 4 * TICK_MS);
});

test('an aborted sleep of a TickClock leaves no timer', async () => {
  const giveUp = new AbortController();
  const slept = new TickClock().sleep(3_600_000, giveUp.signal);
  giveUp.abort();
  await slept;
  assert.equal(timers(), 0);
});

/** The machine's clocks, advanced manually. */
function machine(t: TestContext) {
  const times = { monotonicMs: 5_000, wallMs: 1_700_000_000_000, uptimeMs: 90_000 };
  t.mock.method(performance, 'now', () => times.monotonicMs);
  t.mock.method(Date, 'now', () => times.wallMs);
  t.mock.method(os, 'uptime', () => times.uptimeMs / 1_000);
  return times;
}

const isLinux = process.platform === 'linux';

test('BootClock includes the time of a suspension', { skip: !isLinux }, (t) => {
  const times = machine(t);
  const clock = new BootClock();
  const before = clock.now();
  // The system advances all clocks except the monotonic clock.
  times.wallMs += 60_000;
  times.uptimeMs += 60_000;
  assert.equal(clock.now() - before, 60_000);
  times.monotonicMs += 10;
  times.wallMs += 10;
  times.uptimeMs += 10;
  assert.equal(clock.now() - before, 60_010);
});

test('BootClock ignores changes of the wall clock', (t) => {
  const times = machine(t);
  const clock = new BootClock();
  const before = clock.now();
  for (const jumpMs of [3_600_000, -7_200_000]) {
    times.wallMs += jumpMs;
    assert.equal(clock.now(), before);
  }
});
