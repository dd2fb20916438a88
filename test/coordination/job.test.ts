import assert from 'node:assert/strict';
import { test } from 'node:test';
import type { JobRun } from '../../src/client.js';
import { settle } from '../manual-clock.js';
import { codeOf, watched, world } from './support.js';

const MINUTE_MS = 60_000;
const minute = (count: number) => new Date(count * MINUTE_MS);
const pendingIn = (keys: string[]) => keys.filter((key) => key.includes('@raftkv/job/pending'));

test('a tick that each replica of a rolling deploy aborts is completed by a new one', async () => {
  const { clock, cluster, join } = world();
  const events: string[] = [];
  const start = (name: string) => {
    const { coordinator } = join();
    const job = coordinator.job('reports', async ({ signal }) => {
      events.push(`${name} begins`);
      await clock.sleep(20_000, signal);
      signal.throwIfAborted();
      events.push(`${name} completes`);
    });
    return { coordinator, job };
  };
  const old = [start('a'), start('b')];
  await Promise.all(old.map(({ job }) => job.trigger(minute(0))));
  for (const { coordinator } of old) {
    await clock.run(5_000);
    await coordinator.close();
  }
  await clock.run(MINUTE_MS);
  start('c');
  await clock.run(20_001);
  assert.deepEqual(events, ['a begins', 'b begins', 'c begins', 'c completes']);
  assert.deepEqual(cluster.keys(), ['reports/@raftkv/job/ticks/1970-01-01T00:00:00.000Z']);
});

test('a tick that fails is repeated with growing pauses, until it is older than keepMs', async () => {
  const { clock, cluster, join } = world();
  const failures: string[] = [];
  const onError = (error: Error) => failures.push(`${clock.now()} ${codeOf(error)}`);
  const work = () => Promise.reject(new Error('down'));
  const job = join().coordinator.job('j', work, { keepMs: 5_000, onError });
  await job.trigger(minute(0));
  await clock.run(MINUTE_MS);
  assert.deepEqual(failures, ['1000 down', '2000 down', '4000 down', '8000 COORDINATION_TIMEOUT']);
  assert.deepEqual(cluster.keys(), []);
});

test('a failure is a warning by default, and deleting the pending key ends the attempts', async (t) => {
  const warn = t.mock.method(process, 'emitWarning', () => undefined);
  const { clock, cluster, join } = world();
  await join()
    .coordinator.job('j', () => Promise.reject(new Error('down')))
    .trigger(minute(0));
  await settle();
  cluster.delete('j/@raftkv/job/pending/1970-01-01T00:00:00.000Z');
  await clock.run(10_000);
  const warnings = warn.mock.calls.map((call) => call.arguments[0]);
  assert.deepEqual(warnings, ['job j has failed: down']);
});

test('data and other names do not disturb a job', async () => {
  const { cluster, join } = world();
  const { coordinator } = join();
  cluster.put(`j/${minute(0).toISOString()}`, 'data');
  cluster.put('j/@raftkv/job/pending/1', '');
  await coordinator.once(`j/${minute(1).toISOString()}`, () => 0);
  const runs: string[] = [];
  for (const name of ['j', 'j/@pending']) {
    const job = coordinator.job(name, ({ tick }) => runs.push(`${name} ${tick.getTime()}`));
    for (const tick of [0, 1]) await job.trigger(minute(tick));
  }
  await settle();
  assert.deepEqual(runs.sort(), ['j 0', 'j 60000', 'j/@pending 0', 'j/@pending 60000']);
  assert.equal(pendingIn(cluster.keys()).length, 1);
  assert.throws(() => coordinator.namespace('j/').job('@raftkv', () => 0), /is reserved/);
});

test('a run has a holder, and causes a warning if it ignores its signal', async (t) => {
  const warn = t.mock.method(process, 'emitWarning', () => undefined);
  const { clock, join } = world();
  const { coordinator } = join();
  const job = coordinator.job('j', () => clock.sleep(MINUTE_MS));
  await assert.rejects(job.trigger(new Date(NaN)), /must be a valid Date, not an invalid Date/);
  await job.trigger(minute(0));
  await clock.run(20_000);
  assert.equal((await coordinator.holder(`j/${minute(0).toISOString()}`))?.pid, 1);
  const closing = watched(job.close());
  assert.equal(warn.mock.callCount(), 0);
  await clock.run(10_001);
  assert.match(String(warn.mock.calls[0]?.arguments[0]), /^tick 1970\S+ of j still runs 10000 ms/);
  await clock.run(MINUTE_MS);
  assert.deepEqual([closing.isPending, warn.mock.callCount()], [false, 1]);
});

test('trigger waits for an unavailable cluster', async () => {
  const { clock, join } = world();
  const { coordinator, channel } = join();
  let runs = 0;
  const job = coordinator.job('j', () => runs++);
  channel.fate = () => 'noLeader';
  void job.trigger(minute(0));
  await clock.run(10_000);
  channel.fate = () => 'done';
  await clock.run(1_000);
  assert.equal(runs, 1);
});

test('expect catches up on announced ticks that have passed within keepMs', async () => {
  const { clock, cluster, join } = world();
  const ticks: number[] = [];
  const work = ({ tick }: JobRun) => ticks.push(tick.getTime() / MINUTE_MS);
  const start = () => join().coordinator.job('j', work, { keepMs: 2.5 * MINUTE_MS });
  const first = start();
  await first.expect([1, 2, 3, 4, 5].map(minute));
  await first.close();
  clock.jump(4 * MINUTE_MS);
  cluster.put(`j/@raftkv/job/ticks/${minute(3).toISOString()}`, 'done');
  await Promise.all([start(), start()].map((job) => job.expect([minute(6)])));
  await settle();
  // 1 is too old, 3 is done, and 5 is no longer in the schedule.
  assert.deepEqual(ticks.sort(), [2, 4]);
  clock.jump(1.5 * MINUTE_MS);
  await start().expect([]);
  await settle();
  assert.deepEqual(ticks, [2, 4]);
});

test('expect catches up on a tick that two schedules have in common', async () => {
  const { clock, join } = world();
  const ticks: Date[] = [];
  const job = join().coordinator.job('j', ({ tick }) => ticks.push(tick));
  await job.expect([1, 2, 2].map(minute));
  clock.jump(3 * MINUTE_MS);
  await job.expect([]);
  await settle();
  assert.deepEqual(ticks, [1, 2].map(minute));
});

test('expect ends with few requests after a long outage, while others announce too', async () => {
  const { clock, cluster, join } = world();
  const { coordinator, channel } = join();
  const job = coordinator.job('j', () => undefined);
  await job.close();
  const missed = Array.from({ length: 100 }, (_, number) => minute(number));
  await job.expect(missed);
  clock.jump(100 * MINUTE_MS);
  let requests = 0;
  channel.fate = () => {
    if (++requests > 1) cluster.put('j/@raftkv/job/expected', minute(100 + requests).toISOString());
    return requests > 10 ? 'noLeader' : 'done';
  };
  const expecting = watched(job.expect([minute(200)]));
  await settle();
  assert.deepEqual([expecting.isPending, expecting.error], [false, undefined]);
  assert.equal(
    cluster.keys().filter((key) => key.startsWith('j/@raftkv/job/pending/')).length,
    100,
  );
});
