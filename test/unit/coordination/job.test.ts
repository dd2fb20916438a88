import assert from 'node:assert/strict';
import { test } from 'node:test';
import type { JobOptions, JobRun } from '../../../src/client.js';
import { settle } from '../../support/manual-clock.js';
import {
  fail,
  HOUR_MS,
  minute,
  MINUTE_MS,
  minutes,
  replicas as defaultReplicas,
} from './job-replicas.js';
import { every, never, watched, world } from './support.js';

/** These tests run all ticks, so that they notice a lost one. See also job-defaults.test.ts. */
const replicas = (options?: JobOptions) => defaultReplicas({ catchUp: 'all', ...options });

test('a new job runs the ticks that pass before the cluster answers it', async () => {
  for (const delayMs of [100, 11 * MINUTE_MS]) {
    const { clock, done, start } = await replicas();
    clock.tick(2 * MINUTE_MS - 50 - clock.now());
    const channels = [...'abc'].map((host) => start(undefined, { host }).channel);
    for (const channel of channels) channel.fate = () => 'noLeader';
    await clock.run(delayMs);
    for (const channel of channels) channel.fate = () => 'done';
    await clock.run(MINUTE_MS / 2);
    assert.deepEqual(done, minutes(2, 2 + Math.floor(delayMs / MINUTE_MS)));
  }
});

test('a job whose keys are deleted does not restart from its first tick', async () => {
  const { clock, cluster, done, start } = await replicas();
  start();
  await clock.run(3.5 * MINUTE_MS);
  await cluster.client.del('j/', { rangeEnd: 'j0' });
  await clock.run(MINUTE_MS);
  assert.deepEqual(done, minutes(1, 4));
});

test('deploys hand a tick over without a backoff', async () => {
  const { clock, begun, done, errors, start, takes } = await replicas();
  let replica = start(takes(20_000));
  await clock.run(MINUTE_MS);
  for (let deploy = 0; deploy < 3; deploy++) {
    const next = start(takes(20_000));
    await Promise.all([replica.coordinator.close(), clock.run(5_000)]);
    replica = next;
  }
  await clock.run(20_001);
  assert.deepEqual([begun, done, errors], [[1, 1, 1, 1], [1], []]);
});

test('a tick that crashes its process is given up, reported once, and can be retried', async () => {
  const { clock, log, begun, done, errors, start } = await replicas();
  let isFixed = false;
  let latest = start().job;
  await latest.close();
  const boot = (): void => {
    const { client, channel, job } = start(async ({ tick }) => {
      if (isFixed || tick.getTime() !== MINUTE_MS) return;
      channel.fate = () => 'stuck';
      client.close();
      boot();
      await never();
    });
    latest = job;
  };
  for (let replica = 0; replica < 3; replica++) boot();
  await clock.run(10 * MINUTE_MS);
  assert.deepEqual(begun, [1, 1, 1, 1, ...minutes(1, 10)]);
  assert.equal(errors.filter((code) => code === 'COORDINATION_GAVE_UP').length, 1);
  const ticks = log.with('gave up a tick').map((line) => line['tick']);
  assert.deepEqual(ticks, [minute(1)]);
  const crashes = log.with('an attempt to run a tick has reported no result');
  assert.deepEqual(
    crashes.map((line) => [line['tick'], line['attempt']]),
    [1, 2, 3, 4].map((attempt) => [minute(1), attempt]),
  );
  const error = 'the process that ran the tick ended or lost its lease';
  const failed = [{ tick: minute(1), attempts: 5, error }];
  const status = await latest.status();
  assert.deepEqual([status.pending, status.failed, status.lastFailure?.attempts], [[], failed, 5]);

  isFixed = true;
  await assert.rejects(latest.retry(minute(11)), /has not reached tick/);
  await latest.retry(minute(1));
  await clock.run(1_000);
  assert.deepEqual([done.at(-1), (await latest.status()).failed], [1, []]);
});

test('a run that hangs is reported, times out, and runs again', async () => {
  const { clock, log, done, errors, start } = await replicas({ maxRunMs: 5 * MINUTE_MS });
  let hanging: JobRun | undefined;
  const work = (run: JobRun) => (run.tick > minute(1) && (hanging ??= run) === run ? never() : 0);
  const { job, coordinator } = start(work);
  start(work);
  await clock.run(4.5 * MINUTE_MS);
  const { running, nextTick } = await job.status();
  assert.deepEqual([running[0]?.tick, nextTick], [minute(2), minute(3)]);
  assert.equal((await coordinator.holder(`j/${minute(2).toISOString()}`))?.token, hanging?.token);
  await clock.run(15.5 * MINUTE_MS);
  // Five ticks become overdue before the attempt is abandoned.
  assert.deepEqual([done, errors], [minutes(1, 20), Array(6).fill('COORDINATION_TIMEOUT')]);
  assert.deepEqual(log.with('a job is behind its schedule')[0]?.['dueSince'], minute(3));
  assert.throws(() => hanging?.throwIfLost(), { code: 'COORDINATION_TIMEOUT' });
});

test('failures are retried with increasing backoff, and after a fix the job catches up in order', async () => {
  const { clock, log, done, start, takes } = await replicas();
  const times: number[] = [];
  const broken = [0, 1, 2].map(() => start(() => (times.push(clock.now()), fail())));
  await clock.run(6 * MINUTE_MS);
  const seconds = times.map((time) => time / 1_000);
  assert.deepEqual(seconds, [60, 70, 90, 130, 210, 210, 220, 240, 280, 360, 360]);
  const [line] = log.with('an attempt to run a tick has failed');
  assert.deepEqual([line?.['tick'], line?.['attempt'], line?.err?.message], [minute(1), 1, 'down']);
  await Promise.all(broken.map(({ coordinator }) => coordinator.close()));
  // Earlier ticks take longer, so they would end last if all began at once.
  const fixed = (run: JobRun) => takes(10_000 - run.tick.getTime() / 60)(run);
  const [{ job }] = [start(fixed), start(fixed), start(fixed)];
  await clock.run(MINUTE_MS - 2_000);
  assert.deepEqual(done, minutes(3, 6));
  const failed = (await job.status()).failed.map((failure) => [failure.tick, failure.error]);
  assert.deepEqual(
    failed,
    [1, 2].map((count) => [minute(count), 'down']),
  );
});

test('runNow is refused when 1,000 ticks are pending', async () => {
  const { clock, cluster, start } = await replicas();
  const { job } = start();
  await clock.run(1_000);
  await job.close();
  // Each call of runNow reads all pending ticks, so the test writes most of them itself.
  const keyOf = (count: number) => `j/@raftkv/job/active/ticks/${minute(count).toISOString()}`;
  await Promise.all(
    minutes(1, 999).map((tick) => cluster.client.put(keyOf(tick), '{"attempts":0}')),
  );
  await job.runNow();
  await clock.run(1);
  await assert.rejects(job.runNow(), { code: 'COORDINATION_CONFLICT', retryable: true });
});

test('a job keeps only the latest 100 failed ticks', async () => {
  const { clock, start, outage } = await replicas({ maxAttempts: 1 });
  await outage(120 * MINUTE_MS);
  const { job } = start(fail);
  await clock.run(5_000);
  const { failed } = await job.status();
  assert.deepEqual(
    failed.map(({ tick }) => tick),
    minutes(21, 120).map(minute),
  );
});

test('concurrency limits the ticks that run on all replicas together', async () => {
  const { clock, begun, done, start, takes, outage } = await replicas({ concurrency: 4 });
  await outage(600 * MINUTE_MS);
  for (let replica = 0; replica < 3; replica++) start(takes(10_000));
  await clock.run(15_000);
  assert.deepEqual([begun.sort(), done.length], [minutes(1, 8), 4]);
});

test('with catchUp: latest, only the newest of the waiting ticks runs', async () => {
  const { clock, done, start, takes, outage } = await replicas({ catchUp: 'latest' });
  await outage(1_000_000 * MINUTE_MS);
  start(takes(3.5 * MINUTE_MS));
  await clock.run(11 * MINUTE_MS);
  assert.deepEqual(done, [1_000_000, 1_000_003, 1_000_007]);
});

test('catching up is logged, and skips ticks that are older than catchUpWindowMs', async () => {
  const { clock, log, done, errors, start, outage } = await replicas({
    catchUpWindowMs: 3 * MINUTE_MS,
  });
  await outage(10 * MINUTE_MS);
  start();
  await clock.run(5_000);
  assert.deepEqual([done, errors], [[8, 9, 10], ['COORDINATION_GAVE_UP']]);
  assert.deepEqual(
    log.lines.map(({ message }) => message),
    ['skipped ticks that are older than catchUpWindowMs', 'a job is behind its schedule'],
  );
});

test('a schedule can count from the previous tick', async () => {
  const { clock, done, start } = await replicas();
  start(undefined, { schedule: (after) => new Date(+after + 12 * MINUTE_MS), skewMs: -1_000 });
  await clock.run(25 * MINUTE_MS);
  assert.deepEqual(done, [12, 24]);
});

test('a schedule that does not advance is reported', async () => {
  const { clock, log, start } = await replicas();
  start(undefined, { schedule: (after) => after });
  await clock.run(3_500);
  assert.match(String(log.lines[0]?.err), /the schedule must return null or a Date after 1970/);
});

test('a job at the limit of leases reports it, and runs its ticks later', async () => {
  const { clock, done, errors, start } = await replicas();
  const all = [start(), start(), start()];
  await clock.run(5_000);
  for (const { channel } of all) {
    channel.fate = (method) => (method === 'LeaseGrant' ? 'refused' : 'done');
  }
  await clock.run(5 * MINUTE_MS);
  assert.deepEqual([done, errors[0]], [[], 'CLIENT_FAILED']);
  for (const { channel } of all) channel.fate = () => 'done';
  await clock.run(MINUTE_MS);
  assert.deepEqual(done, minutes(1, 6));
});

test('a tick runs and is given up once, although responses are lost', async () => {
  const { clock, begun, errors, start } = await replicas({ maxAttempts: 1 });
  const { channel } = start(({ tick }) => tick > minute(1) || fail());
  let requests = 0;
  channel.fate = (method) => (method === 'Txn' && ++requests % 2 === 1 ? 'lost' : 'done');
  await clock.run(3 * MINUTE_MS);
  assert.deepEqual([begun, errors], [minutes(1, 3), ['down', 'COORDINATION_GAVE_UP']]);
});

test('work that blocks the event loop beyond its lease is still recorded', async () => {
  const { clock, begun, start } = await replicas();
  for (let replica = 0; replica < 2; replica++) start(() => clock.jump(20_000));
  await clock.run(2.5 * MINUTE_MS);
  assert.deepEqual(begun, [1, 2]);
});

test('replicas that outlive a restore without a raised revision do not repeat ticks', async () => {
  const { clock, cluster, done, errors, start } = await replicas();
  const { job } = start();
  await clock.run(MINUTE_MS);
  const key = 'j/@raftkv/job/active/cursor';
  const backup = (await cluster.valueOf(key)) ?? '';
  await clock.run(12 * MINUTE_MS);
  await cluster.client.put(key, backup);
  await clock.run(MINUTE_MS);
  assert.deepEqual([done, errors], [minutes(1, 14), ['COORDINATION_GAVE_UP']]);
  assert.equal((await job.status()).failed.length, 12);
});

test('a job distinguishes a revision that a restore has raised from the revision of a busy cluster', async (t) => {
  const outcomes = [
    { revisionsPerSecond: 25_000, expected: [minutes(1, 12), []] },
    { revisionsPerSecond: 100_000, expected: [[], ['COORDINATION_GAVE_UP']] },
  ];
  for (const { revisionsPerSecond, expected } of outcomes) {
    const { clock, cluster, done, errors, start, outage } = await replicas();
    await outage(12 * MINUTE_MS);
    await cluster.restore(t, 12 * 60 * revisionsPerSecond);
    start();
    await clock.run(5_000);
    assert.deepEqual([done, errors], expected);
  }
});

test('a job that ticks every second has a constant number of keys and leases', async () => {
  // JOB_DAYS=30 runs it for a month.
  const seconds = Number(process.env['JOB_DAYS'] ?? 0) * 86_400 || 300;
  const { clock, cluster, join, log } = await world();
  const { coordinator, channel } = join();
  let ticks = 0;
  coordinator.job('j', every(1_000), () => ticks++);
  for (let second = 0; second < seconds; second += 10) {
    await clock.run(10_000);
    assert.equal((await cluster.keys()).length, 2);
    // A lease is reused for a third of its TTL, and then expires.
    assert.ok(cluster.leases.size <= 3, `${cluster.leases.size} leases`);
    await cluster.compact();
    channel.requests.length = 0;
  }
  assert.deepEqual([ticks, log.lines], [seconds, []]);
});

test('without a logger, a failure is a warning with the tick and the stack', async (t) => {
  const warn = t.mock.method(process, 'emitWarning', () => undefined);
  const { clock, join } = await world();
  join({ logger: undefined }).coordinator.job('j', every(MINUTE_MS), fail);
  await clock.run(MINUTE_MS);
  const warning =
    /^an attempt to run a tick has failed .*"1970-01-01T00:01:00.000Z".*\nError: down\n +at /;
  assert.match(String(warn.mock.calls[0]?.arguments[0]), warning);
});

test('close() waits for the work, and other keys and names do not disturb a job', async () => {
  const { clock, cluster, done, start } = await replicas();
  await cluster.client.put(`j/${minute(1).toISOString()}`, 'data');
  await cluster.client.put('j/@raftkv/job/active/ticks/1', '');
  const { job, coordinator } = start(() => clock.sleep(20_000));
  await clock.run(MINUTE_MS);
  const closing = watched(job.close());
  await settle();
  assert.equal(closing.isPending, true);
  await clock.run(20_000);
  assert.deepEqual([closing.isPending, done, cluster.leases.size], [false, [1], 0]);
  const reserved = () => coordinator.namespace('j/').job('@raftkv', every(1), () => 0);
  assert.throws(reserved, /is reserved/);
});

test('a tick that is done does not run again if its record is refused at first', async () => {
  const { clock, begun, start, takes } = await replicas();
  const { channel } = start(takes(1_000));
  await clock.run(MINUTE_MS - 500);
  channel.fate = (method) => (method === 'Txn' ? 'refused' : 'done');
  await clock.run(2_000);
  channel.fate = () => 'done';
  await clock.run(50_000);
  assert.deepEqual(begun, [1]);
});

for (const fate of ['noLeader', 'refused'] as const) {
  test(`close() of a job ends although no result can be written: ${fate}`, async () => {
    const { clock, start, takes } = await replicas();
    const { job, channel } = start(fate === 'refused' ? () => clock.sleep(2_000) : takes(20_000));
    await clock.run(MINUTE_MS);
    channel.fate = (method) => (fate === 'noLeader' || method === 'Txn' ? fate : 'done');
    const closing = watched(job.close());
    await clock.run(15_000);
    assert.equal(closing.isPending, false);
  });
}

test('a tick that always shuts its process down is given up', async () => {
  const { clock, begun, errors, start, takes } = await replicas({ maxAttempts: 2, backoffMs: 1 });
  const boot = (): void => {
    const { coordinator } = start(
      async (run) => {
        void coordinator.close().then(boot);
        await takes(10_000)(run);
      },
      { closeGraceMs: 1_000 },
    );
  };
  boot();
  await clock.run(2 * MINUTE_MS - 2_000);
  // The first 50 handovers do not count as attempts.
  assert.deepEqual([begun.length, errors], [52, ['COORDINATION_GAVE_UP']]);
});

test('a host whose schedule throws does not stop the other one', async () => {
  const { clock, log, done, start } = await replicas();
  start(undefined, { host: 'a' });
  await clock.run(5_000);
  start(undefined, { host: 'b', schedule: () => assert.fail('no such time zone') });
  await clock.run(3 * MINUTE_MS);
  assert.deepEqual(done, [1, 2, 3]);
  assert.match(String(log.lines[0]?.err), /no such time zone/);
});

test('a host that is closing while its work hangs does not stop the other one', async () => {
  const { clock, done, start } = await replicas({ concurrency: 5 });
  const { job } = start(never, { host: 'a' });
  await clock.run(MINUTE_MS);
  start(undefined, { host: 'b' });
  void job.close();
  await clock.run(2 * MINUTE_MS);
  assert.deepEqual(done, [2, 3]);
});

test('a schedule that ignores its argument is reported', async () => {
  const { clock, log, start } = await replicas();
  start(undefined, { schedule: () => every(MINUTE_MS)(new Date(clock.now())) });
  await clock.run(3_500);
  assert.match(String(log.lines[0]?.err), /compute the tick from the argument/);
});

test('a logger that throws does not stop a job, and its line becomes a warning', async (t) => {
  const warn = t.mock.method(process, 'emitWarning', () => undefined);
  const { clock, log, done, start } = await replicas();
  t.mock.method(log, 'warn', () => assert.fail('the log is closed'));
  start(({ attempt }) => attempt > 1 || fail());
  await clock.run(1.5 * MINUTE_MS);
  assert.deepEqual(done, [1]);
  assert.match(String(warn.mock.calls[0]?.arguments[0]), /^an attempt to run a tick has failed/);
});

test('console receives the message first', async (t) => {
  const warn = t.mock.method(console, 'warn', () => undefined);
  const { clock, start } = await replicas();
  start(fail, { logger: console });
  await clock.run(MINUTE_MS);
  assert.equal(warn.mock.calls[0]?.arguments[0], 'an attempt to run a tick has failed');
});

test('the end of abandoned work is logged', async () => {
  const { clock, log, start } = await replicas({ maxRunMs: 1_000, maxAttempts: 2 });
  start(({ attempt }) => clock.sleep(15_000).then(() => attempt > 1 || fail()));
  await clock.run(2 * MINUTE_MS - 2_000);
  const messages = log.with('abandoned work has ended').map(({ err }) => err?.message);
  assert.deepEqual(messages, ['down', undefined]);
});

test('a backoffMs above the maximum backoff is not shortened', async () => {
  const { clock, begun, start } = await replicas({ backoffMs: 12 * MINUTE_MS });
  start(fail);
  await clock.run(12 * MINUTE_MS);
  assert.deepEqual(begun, [1]);
  await clock.run(1.5 * MINUTE_MS);
  assert.deepEqual(begun, [1, 1]);
});

test('an attempt that has failed or was handed over is not logged as a crash', async () => {
  const { clock, log, begun, start, takes } = await replicas();
  const { job } = start((run) => (run.attempt === 1 ? fail() : takes(20_000)(run)));
  await clock.run(MINUTE_MS + 15_000);
  void job.close();
  start();
  await clock.run(20_000);
  assert.deepEqual(begun, [1, 1, 1]);
  assert.deepEqual(log.with('an attempt to run a tick has reported no result'), []);
});

test('retry() rejects a time that is neither on the schedule nor a failed tick', async () => {
  const { clock, begun, start } = await replicas({ maxAttempts: 1 });
  const old = start(({ tick }) => tick > minute(1) || fail());
  await clock.run(2 * MINUTE_MS);
  await assert.rejects(old.job.retry(minute(1.5)), /is not on the schedule of job j/);
  await old.job.retry(minute(2));
  await clock.run(1_000);
  await old.job.close();
  await start(undefined, { schedule: every(HOUR_MS) }).job.retry(minute(1));
  await clock.run(5_000);
  assert.deepEqual(begun, [1, 2, 2, 1]);
});

test('runs the first tick after a restore, and lists 100 of those before', async (t) => {
  const { clock, cluster, log, done, start, outage } = await replicas();
  await outage(120 * MINUTE_MS - 7_000);
  await cluster.restore(t, 1_000_000_000);
  const { job } = start();
  await clock.run(5_000);
  assert.deepEqual([done, (await job.status()).failed.length], [[120], 100]);
  const [line] = log.with('gave up a tick');
  assert.match(String(line?.err), /to 1970-01-01T01:59:59.000Z, of which .* only the first 100/);
});

test('a success that is recorded after an outage does not replace a later one', async () => {
  const { clock, start } = await replicas();
  const { channel } = start((): unknown => (channel.fate = () => 'noLeader'));
  await clock.run(MINUTE_MS);
  const { job } = start();
  await clock.run(2 * MINUTE_MS);
  assert.deepEqual((await job.status()).lastSuccess?.tick, minute(3));
  channel.fate = () => 'done';
  await clock.run(MINUTE_MS / 2);
  assert.deepEqual((await job.status()).lastSuccess?.tick, minute(3));
});

test('giving up a tick keeps the host of its last failure', async () => {
  const { clock, start } = await replicas({ maxAttempts: 1 });
  const { job } = start(fail, { host: 'a' });
  await clock.run(MINUTE_MS);
  const { failed, lastFailure } = await job.status();
  assert.deepEqual([failed.length, lastFailure?.host], [1, 'a']);
});

for (const state of ['failed', 'running']) {
  test(`a slow retry() of a ${state} tick does not repeat the run of another call`, async (t) => {
    const { clock, join } = await world();
    const { coordinator, client } = join();
    let runs = 0;
    const work = () => (runs++ === 0 ? fail() : clock.sleep(100));
    const job = coordinator.job('j', () => null, work, { maxAttempts: 1 });
    const tick = await job.runNow();
    await clock.run(1_000);
    if (state === 'running') await job.retry(tick).then(() => clock.run(0));
    const send = client.txn.bind(client);
    const sendLate: typeof send = (...txn) => clock.sleep(1_000).then(() => send(...txn));
    const { mock } = t.mock.method(client, 'txn', sendLate);
    const slow = job.retry(tick);
    await clock.run(0);
    mock.restore();
    if (state === 'failed') await job.retry(tick);
    await clock.run(2_000);
    await slow;
    assert.equal(runs, 2);
  });
}
