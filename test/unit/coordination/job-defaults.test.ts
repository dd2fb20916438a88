import assert from 'node:assert/strict';
import { test } from 'node:test';
import { type JobRun, UnrecoverableError } from '../../../src/client.js';
import { settle } from '../../support/manual-clock.js';
import { fail, HOUR_MS, minute, MINUTE_MS, minutes, replicas } from './job-replicas.js';
import { every, never, watched } from './support.js';

/* What a job with default options does during deploys and outages, and with wrong clocks. */

const NONE = {
  lastSuccess: undefined,
  lastFailure: undefined,
  running: [],
  pending: [],
  failed: [],
};

test('a deploy waits for work that ignores its signal, and no other replica begins it', async () => {
  const { clock, log, begun, done, start } = await replicas();
  const { coordinator } = start(async (): Promise<void> => {
    await clock.sleep(40_000);
    await coordinator.once('mail', ({ signal }) => signal.throwIfAborted());
  });
  await clock.run(MINUTE_MS);
  const closing = watched(coordinator.close());
  start();
  await clock.run(38_000);
  assert.deepEqual([closing.isPending, begun], [true, [1]]);
  assert.deepEqual(log.lines[0]?.['holds'], [`j/${minute(1).toISOString()}`]);
  await clock.run(MINUTE_MS);
  assert.deepEqual([closing.isPending, begun, done], [false, [1, 2], [1, 2]]);
});

test('a deploy lets work finish that has one second left, and that takes a lock', async () => {
  const { clock, done, start, takes } = await replicas();
  const { coordinator } = start(async (run): Promise<void> => {
    await takes(2_000)(run);
    await coordinator.withLock('l', ({ signal }) => signal.throwIfAborted());
  });
  await clock.run(MINUTE_MS);
  const closing = watched(coordinator.close());
  await clock.run(1_100);
  assert.deepEqual([closing.isPending, done], [false, [1]]);
});

for (const force of [false, true]) {
  test(`with one attempt, a tick begins once although a deploy interrupts it (force: ${force})`, async () => {
    const { clock, begun, errors, start, takes } = await replicas({ maxAttempts: 1 });
    const { coordinator } = start(takes(20_000));
    await clock.run(MINUTE_MS);
    void coordinator.close({ force });
    start();
    await clock.run(30_000);
    assert.deepEqual([begun, errors], [[1], ['COORDINATION_GAVE_UP']]);
  });
}

test('work that finishes during an outage is not repeated', async () => {
  const { clock, begun, start } = await replicas();
  const { channel, job } = start(() => clock.sleep(30_000));
  await clock.run(MINUTE_MS);
  channel.fate = () => 'noLeader';
  await clock.run(35_000);
  channel.fate = () => 'done';
  await clock.run(20_000);
  assert.deepEqual([begun, (await job.status()).lastSuccess?.tick], [[1], minute(1)]);
});

test('after three days only the latest tick runs, and learns the last completed one', async () => {
  const { clock, log, start } = await replicas();
  const runs: unknown[] = [];
  const work = (run: JobRun) => runs.push([run.lastCompletedTick, run.tick]);
  const { job } = start(work);
  await clock.run(MINUTE_MS);
  await job.close();
  clock.tick(72 * HOUR_MS);
  start(work);
  await clock.run(20_000);
  assert.deepEqual(runs, [
    [undefined, minute(1)],
    [minute(1), minute(72 * 60 + 1)],
  ]);
  assert.deepEqual(
    log.with('a job skips missed ticks, and runs only the latest')[0]?.['dueSince'],
    minute(2),
  );
});

for (const options of [{}, { catchUp: 'all' }] as const) {
  test(`a new schedule runs no tick from before its deploy: ${JSON.stringify(options)}`, async () => {
    const { clock, done, start } = await replicas(options);
    const { job } = start(undefined, { schedule: every(HOUR_MS) });
    await clock.run(9.5 * MINUTE_MS);
    await job.close();
    start();
    await clock.run(MINUTE_MS);
    assert.deepEqual(done, [10]);
  });
}

test('two schedules side by side are reported, and no tick runs twice', async () => {
  const { clock, log, done, errors, start } = await replicas();
  start(undefined, { schedule: every(2 * MINUTE_MS), host: 'a' });
  start(undefined, { schedule: every(3 * MINUTE_MS), host: 'b' });
  await clock.run(6 * MINUTE_MS);
  assert.deepEqual([done, errors[0]], [[2, 3, 4, 6], 'COORDINATION_CONFLICT']);
  const reports = log
    .with('the replicas of a job have different schedules')
    .map((line) => line['reason']);
  assert.match(reports.join(), /on b: .* on a: /);
});

test('a job whose requests take longer than its period runs as often as it can', async (t) => {
  const { clock, done, start } = await replicas();
  const { channel } = start(undefined, { schedule: every(100) });
  const unary = channel.unary.bind(channel);
  t.mock.method(channel, 'unary', (...call: Parameters<typeof unary>) =>
    clock.sleep(100).then(() => unary(...call)),
  );
  await clock.run(10_000);
  assert.ok(done.length >= 25, `${done.length} ticks`);
});

test('idle jobs have no lease, share one stream, and send no requests', async () => {
  const { clock, cluster, join } = await replicas();
  const { coordinator, channel } = join();
  let ticks = 0;
  for (let job = 0; job < 100; job++) coordinator.job(`j${job}`, every(HOUR_MS), () => ticks++);
  await clock.run(5_000);
  channel.requests.length = 0;
  assert.deepEqual([cluster.leases.size, channel.watches.size], [0, 1]);
  await clock.run(59 * MINUTE_MS);
  assert.deepEqual(channel.requests, []);
  await clock.run(2 * MINUTE_MS);
  assert.deepEqual([ticks, cluster.leases.size], [100, 0]);
});

test('long work is logged, but is neither aborted nor repeated', async () => {
  const { clock, log, begun, start, takes } = await replicas({ ttlMs: HOUR_MS });
  start(takes(2 * HOUR_MS), { schedule: (after) => (after < minute(1) ? minute(1) : null) });
  await clock.run(1.5 * HOUR_MS);
  const messages = log.lines.map(({ message }) => message);
  assert.deepEqual([begun, messages], [[1], ['a tick has been running for over an hour']]);
});

for (const isNew of [false, true]) {
  test(`a job resumes when a clock that was ahead is corrected (new job: ${isNew})`, async () => {
    const { clock, log, done, start, outage } = await replicas();
    if (!isNew) await outage(0);
    const { process } = start(undefined, { skewMs: HOUR_MS });
    await clock.run(2 * MINUTE_MS);
    process.skewMs = 0;
    const early = done.splice(0);
    await clock.run(63 * MINUTE_MS);
    assert.notDeepEqual(log.with("a job's recorded progress is ahead of the local clock"), []);
    assert.deepEqual(early, minutes(isNew ? 61 : 60, 62));
    assert.deepEqual(
      done,
      minutes(3, 65).filter((tick) => !early.includes(tick)),
    );
  });
}

test('a clock that is behind is reported, and adds no ticks', async () => {
  const { clock, log, done, start } = await replicas();
  clock.tick(HOUR_MS);
  start(undefined, { host: 'right' });
  await clock.run(5_000);
  start(undefined, { skewMs: -30 * MINUTE_MS });
  await clock.run(5 * MINUTE_MS);
  assert.deepEqual(done, minutes(61, 65));
  assert.match(String(log.lines[0]?.['reason']), /the clock on right has reached 1970-01-01T01:00/);
  assert.equal(log.lines[0]?.err, undefined, 'a logger would print its stack');
});

test('a clock that is set back repeats no tick', async () => {
  const { clock, done, start } = await replicas();
  const { process } = start();
  await clock.run(10 * MINUTE_MS);
  process.skewMs = -5 * MINUTE_MS;
  await clock.run(7 * MINUTE_MS);
  assert.deepEqual(done, minutes(1, 12));
});

test('status() shows the last success, the last failure, what runs where, and the next tick', async () => {
  const { clock, start } = await replicas();
  const { job } = start((run) => (run.attempt === 1 ? fail() : clock.sleep(19_500)));
  assert.deepEqual(await job.status(), { ...NONE, nextTick: minute(1) });
  await clock.run(75_000);
  const where = { tick: minute(1), host: 'fake', pid: 1 };
  const lastFailure = {
    ...where,
    attempts: 1,
    startedAt: minute(1),
    endedAt: minute(1),
    error: 'down',
  };
  const second = { ...where, attempts: 2, startedAt: new Date(70_500) };
  const common = { ...NONE, nextTick: minute(2), lastFailure };
  assert.deepEqual(await job.status(), { ...common, running: [second] });
  await clock.run(20_000);
  assert.deepEqual(await job.status(), {
    ...common,
    lastSuccess: { ...second, endedAt: minute(1.5) },
  });
});

test('runNow() adds a tick, and a retried old tick does not become the last success', async () => {
  const { clock, done, start } = await replicas();
  const [{ job }] = [start(), start()];
  await clock.run(89_000);
  assert.deepEqual(await job.runNow(), minute(1.5));
  await clock.run(1_000);
  await job.retry(minute(1));
  await clock.run(1_000);
  assert.deepEqual((await job.status()).lastSuccess?.tick, minute(1.5));
  await clock.run(30_000);
  assert.deepEqual(done, [1, 1.5, 1, 2]);
});

test('remove() deletes the keys and stops the job on all replicas, until it is created again', async () => {
  const { clock, cluster, begun, start, takes } = await replicas();
  start(takes(20_000));
  await clock.run(MINUTE_MS);
  const [{ job }] = [start(), start()];
  await settle();
  await job.remove();
  await assert.rejects(job.runNow(), { code: 'COORDINATION_CLOSED' });
  await clock.run(3 * MINUTE_MS);
  assert.deepEqual([await cluster.keys(), cluster.leases.size, begun], [[], 0, [1]]);
  start();
  await clock.run(MINUTE_MS);
  assert.deepEqual(begun, [1, 5]);
});

test('after a hot reload only the new code runs', async () => {
  const { clock, log, join } = await replicas();
  const { coordinator } = join();
  const runs: string[] = [];
  for (const code of ['old', 'new']) {
    runs.length = 0;
    coordinator.namespace('n/').job('j', every(MINUTE_MS), () => runs.push(code));
    coordinator.assign('a', ['x', 'y'], () => runs.push(code));
    coordinator.lead('e', () => runs.push(code));
    await clock.run(2 * MINUTE_MS);
  }
  assert.deepEqual(runs, Array(5).fill('new'));
  assert.equal(log.with('a second call with the same name has replaced the first').length, 3);
});

test('a forced close leaves no timer behind, although all kinds of work hang', async () => {
  const { clock, cluster, start } = await replicas();
  const { coordinator } = start(never);
  coordinator.assign('a', ['x'], never);
  coordinator.lead('e', never);
  void coordinator.once('o', never);
  void coordinator.withLock('l', never);
  await clock.run(MINUTE_MS);
  await coordinator.close({ force: true });
  await settle();
  assert.deepEqual([clock.sleepers, cluster.leases.size], [0, 0]);
});

test('work can remove its own job', async () => {
  const { clock, cluster, done, start } = await replicas();
  const { job } = start((): Promise<void> => job.remove());
  await clock.run(2 * MINUTE_MS);
  assert.deepEqual([done, await cluster.keys()], [[1], []]);
});

test('a missed tick that the new schedule has too is reported, and can be retried', async () => {
  const { clock, done, errors, start, outage } = await replicas();
  await outage(2 * MINUTE_MS);
  const { job } = start(undefined, { schedule: every(2 * MINUTE_MS) });
  await clock.run(1_000);
  assert.deepEqual([done, errors], [[], ['COORDINATION_GAVE_UP']]);
  await job.retry(minute(2));
  await clock.run(1_000);
  assert.deepEqual(done, [2]);
});

test('a job that a clock has moved far ahead survives a second jump and a restore', async (t) => {
  const { clock, cluster, done, start } = await replicas();
  const { process, job } = start();
  for (const skewMs of [0, 8_760 * HOUR_MS, 0, HOUR_MS, 0]) {
    process.skewMs = skewMs;
    await clock.run(4 * MINUTE_MS);
  }
  assert.deepEqual([done.at(-1), (await job.status()).nextTick], [20, minute(21)]);
  await cluster.restore(t, 1_000_000_000);
  await clock.run(4 * MINUTE_MS);
  assert.deepEqual([done.at(-1), new Set(done).size], [24, done.length]);
});

test('close() waits for work that loses its lease, and logs that its result is lost', async () => {
  const { clock, log, start } = await replicas();
  const { coordinator, channel } = start(() => clock.sleep(40_000));
  await clock.run(MINUTE_MS);
  const closing = watched(coordinator.close());
  channel.fate = () => 'noLeader';
  await clock.run(38_000);
  assert.equal(closing.isPending, true);
  await clock.run(5_000);
  const lines = log.with('a tick is done, but may run again because that was not recorded');
  assert.deepEqual([closing.isPending, lines.length], [false, 1]);
});

for (const error of [undefined, new Error('canceled')]) {
  test(`a deploy of ten replicas uses no attempt (the work throws ${error ? 'another error' : 'the reason'})`, async () => {
    const { clock, done, errors, start } = await replicas({ maxAttempts: 2 });
    const work = async ({ signal, attempt }: JobRun) => {
      if (attempt === 11) throw new Error('down');
      await clock.sleep(20_000, signal);
      if (signal.aborted) throw error ?? signal.reason;
    };
    let replica = start(work);
    await clock.run(MINUTE_MS);
    for (let deploy = 0; deploy < 10; deploy++) {
      assert.equal((await replica.job.status()).lastFailure, undefined);
      const next = start(work);
      await Promise.all([replica.coordinator.close(), clock.run(5_000)]);
      replica = next;
    }
    await clock.run(31_000);
    assert.deepEqual([done, errors.includes('COORDINATION_GAVE_UP')], [[1], false]);
  });
}

test('work that hangs is reported by its replica for each tick that it delays', async () => {
  const { clock, log, errors, start } = await replicas();
  for (const host of 'ab') start(never, { host });
  await clock.run(2 * MINUTE_MS + 8_000);
  assert.deepEqual(errors, []);
  await clock.run(2_000);
  assert.deepEqual(errors, ['COORDINATION_TIMEOUT']);
  assert.match(String(log.lines[0]?.err), /00:02:00.000Z is overdue, because tick .*00:01:00.000Z/);
  await clock.run(2 * MINUTE_MS);
  assert.deepEqual([errors.length, log.lines.length], [3, 3]);
});

test('long work is not reported while further ticks can begin', async () => {
  const { clock, errors, start } = await replicas({ concurrency: 2 });
  start(({ tick }) => (tick > minute(1) ? clock.sleep(30_000) : never()));
  await clock.run(5 * MINUTE_MS);
  assert.deepEqual(errors, []);
});

test('no replica retries a tick after UnrecoverableError, until retry() is called', async () => {
  const { clock, begun, errors, start } = await replicas();
  const work = () => (begun.length > 1 ? 0 : Promise.reject(new UnrecoverableError('no account')));
  const [{ job }] = [start(work), start(work)];
  await clock.run(2 * MINUTE_MS);
  assert.deepEqual(errors, ['no account', 'COORDINATION_GAVE_UP']);
  const { failed } = await job.status();
  assert.deepEqual(failed, [{ tick: minute(1), attempts: 1, error: 'no account' }]);
  await job.retry(minute(1));
  await clock.run(1_000);
  assert.deepEqual(begun, [1, 2, 1]);
});

test('lead and assign do not repeat their work after UnrecoverableError', async () => {
  const { clock, join, log } = await replicas();
  const { coordinator } = join();
  const work = () => Promise.reject(new UnrecoverableError('no account'));
  coordinator.lead('e', work);
  const assignment = coordinator.assign('a', ['x'], work);
  await clock.run(MINUTE_MS);
  assert.deepEqual([log.lines.length, assignment.owned], [2, ['x']]);
  assert.equal(await coordinator.holder('e'), undefined);
});

test('UnrecoverableError also prevents the retry of an attempt that has lost its lease', async () => {
  const { clock, cluster, begun, start } = await replicas();
  start(async ({ key }) => {
    await cluster.client.del(key);
    throw new UnrecoverableError('no account');
  });
  await clock.run(1.9 * MINUTE_MS);
  assert.deepEqual(begun, [1]);
});
