import assert from 'node:assert/strict';
import { test } from 'node:test';
import { setImmediate } from 'node:timers/promises';
import { connectTo, Contestant, startCluster, withClusters } from './contestants.js';
import { measureFullLoad } from './full-load.js';
import { measureKeys } from './keys.js';
import { always, median, repeat, send, WORKLOADS } from './load.js';
import { renderResults } from './report.js';
import { runRounds } from './rounds.js';

const raftkv = (name = 'raftkv') => new Contestant(name, { program: 'raftkv' });

test('repeat makes the given number of calls with the given concurrency', async () => {
  let inFlight = 0;
  let most = 0;
  const { latencies } = await repeat({ concurrency: 3, calls: 10 }, async () => {
    most = Math.max(most, ++inFlight);
    await setImmediate();
    inFlight--;
  });
  assert.deepEqual([latencies.length, most, inFlight], [10, 3, 0]);
});

test('a load fails if a request is rejected, or if a reply lacks its value', () =>
  withClusters(
    [raftkv()],
    async ([runner]) => {
      const connection = await connectTo(await runner!.cluster.leader());
      await assert.rejects(send(connection, WORKLOADS.range), /status 0/);
      await assert.rejects(send(connection, always('/no/Method', Buffer.of())), /status 12/);
      await send(connection, WORKLOADS.put);
      await send(connection, WORKLOADS.range);
    },
    (contestant) => startCluster(contestant, 1),
  ));

test('the table shows medians, and ratios within each round', () => {
  const [first, second] = [raftkv('first'), raftkv('second')];
  for (const value of [10, 40, 20, 30]) first.report('row', value);
  for (const value of [10, 10, 10, 10]) second.report('row', value);
  assert.match(renderResults([first, second]), /row │ 25 \(10-40\) │ 10 +│ 2.5 \(1-4\)/);
});

test('rounds on a busy host are left out, unless no round was quiet', async () => {
  const measure = async (withheldPercents: number[]) => {
    const contestant = raftkv();
    const ticks = { used: 0, withheld: 0 };
    const runRound = async (round: number) => {
      ticks.used += 100 - withheldPercents[round]!;
      ticks.withheld += withheldPercents[round]!;
      contestant.report('row', round);
    };
    const readTicks = () => [ticks.used, ticks.withheld];
    const caption = await runRounds(withheldPercents.length, [contestant], runRound, readTicks);
    return [contestant.rows.get('row'), caption];
  };
  assert.deepEqual(await measure([0, 3, 2]), [
    [0, 2],
    'Medians of 2 round(s). CPU time withheld: 0 %, 3 % (busy), 2 %.',
  ]);
  assert.deepEqual(await measure([9, 3]), [
    [0, 1],
    'Medians of 2 BUSY round(s). CPU time withheld: 9 % (busy), 3 % (busy).',
  ]);
});

test('the measurements report a figure for each row', async () => {
  const contestant = raftkv();
  const timing = { turnMs: 20, turns: 1, settleMs: 0, leaderKills: 1 };
  await measureFullLoad([contestant], timing, ['put c1m1', 'locks', 'failover']);
  await measureKeys([contestant], 500, timing);
  for (const row of [
    'put c1m1, per second',
    'locks, hand-overs among 64, per second',
    'leader killed to first acknowledged write, ms',
    'range of 500, p50 ms',
    'backup, slowest get ms',
  ]) {
    assert.ok(median(contestant.rows.get(row) ?? []) > 0, row);
  }
});
