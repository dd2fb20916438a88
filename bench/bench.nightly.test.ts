import assert from 'node:assert/strict';
import { mkdirSync, writeFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { test } from 'node:test';
import { setImmediate } from 'node:timers/promises';
import { workFolder } from '../test/support/programs.js';
import { executable } from '../test/unit/cli/raftkv.js';
import { connectTo, Contestant, startCluster, withClusters } from './contestants.js';
import { describeCommands, readResult, toolMeasurement } from './etcd-tool.js';
import { measureFeatures, renderFeatures } from './features/main.js';
import { always, median, repeat, send, storeReadKeys, WORKLOADS } from './load.js';
import { measureOperations } from './operations.js';
import { drawCurves } from './picture.js';
import { renderResults } from './report.js';
import { type ResultsFile, runRounds } from './rounds.js';

const raftkv = (name = 'raftkv') => new Contestant(name, { program: 'raftkv' });
const withoutPadding = (table: string) => table.replace(/\| (.*?) *(?= \|)/g, '| $1');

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
      await storeReadKeys(connection);
      await send(connection, WORKLOADS.range);
    },
    (contestant) => startCluster(contestant, 1),
  ));

test('the table shows medians, and ratios within each round', () => {
  const [first, second] = [raftkv('first'), raftkv('second')];
  for (const value of [10, 40, 20, 30]) first.report('row', value);
  for (const value of [10, 10, 10, 10]) second.report('row', value);
  assert.match(renderResults([first, second]), /row \| 25 \(10-40\) \| 10 +\| 2.5 \(1-4\)/);
});

test('rounds on a busy host are left out, unless no round was quiet', async () => {
  const measure = async (withheldPercents: number[]) => {
    const contestant = raftkv();
    const ticks = { used: 0, withheld: 0 };
    let round = 0;
    const runRound = async () => {
      ticks.used += 100 - withheldPercents[round]!;
      ticks.withheld += withheldPercents[round]!;
      contestant.report('row', round++);
    };
    const readTicks = () => [ticks.used, ticks.withheld];
    const { caption } = await runRounds(
      [{ name: 'load', measure: runRound }],
      [contestant],
      { count: withheldPercents.length },
      readTicks,
    );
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

test('each contestant keeps its own values if the order changes between rounds', async () => {
  const [a, b] = [raftkv('a'), raftkv('b')];
  const inTurn = [a, b];
  const runRound = async () => {
    for (const contestant of inTurn.reverse()) contestant.report('row', contestant === a ? 1 : 2);
  };
  await runRounds([{ name: 'load', measure: runRound }], inTurn, { count: 2 }, () => [0, 0]);
  assert.deepEqual(a.rows.get('row'), [1, 1]);
  assert.deepEqual(b.rows.get('row'), [2, 2]);
});

interface GatherOptions extends Partial<Omit<ResultsFile, 'path'>> {
  count?: number;
  file?: string;
}

/** Each round reports the share of the CPU time that the host has withheld from it. */
async function gather(withheldPercents: number[], { count = 2, file, ...origin }: GatherOptions) {
  const contestants = [raftkv('a'), raftkv('b')];
  const ticks = { used: 0, withheld: 0 };
  const orders: string[] = [];
  const measure = async (inTurn: readonly Contestant[]) => {
    const percent = withheldPercents[orders.length]!;
    orders.push(inTurn.map(({ name }) => name).join(''));
    ticks.used += 100 - percent;
    ticks.withheld += percent;
    for (const contestant of inTurn) contestant.report('row', percent);
  };
  const saved =
    file === undefined ? undefined : { path: file, setup: 'two cores', build: 'old', ...origin };
  const { busyRows } = await runRounds(
    [{ name: 'load', measure }],
    contestants,
    { count, repeatsBusy: true, file: saved },
    () => [ticks.used, ticks.withheld],
  );
  return { values: contestants[0]!.rows.get('row'), orders, busyRows: [...busyRows] };
}

test('a busy round is repeated in the same order, and a row without a quiet one is named', async () => {
  assert.deepEqual(await gather([0, 9, 1], {}), {
    values: [0, 1],
    orders: ['ab', 'ba', 'ba'],
    busyRows: [],
  });
  assert.deepEqual(await gather([9, 3], { count: 1 }), {
    values: [9, 3],
    orders: ['ab', 'ba'],
    busyRows: ['row'],
  });
});

test('a file gathers the rounds of several runs, but only of one build and setup', async () => {
  const file = join(workFolder('bench'), 'results.json');
  await gather([0], { file, count: 1 });
  assert.deepEqual(await gather([1], { file }), { values: [0, 1], orders: ['ba'], busyRows: [] });
  await assert.rejects(gather([], { file, setup: 'four cores' }), /two cores\nnot of\nfour cores/);
  await assert.rejects(gather([], { file, build: 'new' }), /another build/);
  assert.deepEqual((await gather([], { file, build: 'new', count: 0 })).values, [0, 1]);
});

test('a picture is drawn only from quiet rounds', () => {
  const contestant = raftkv();
  const row = '250m, 1000/s: answered';
  for (const value of [900, 1000]) contestant.report(row, value);
  const draw = (busy: string[]) =>
    drawCurves([contestant], { machine: '', busyRows: new Set(busy) });
  assert.match(draw([]), /the median of 2 runs/);
  assert.throws(() => draw([row]), /has no quiet round/);
});

const summary = (rate: string) => `Summary:\n  Requests/sec:\t${rate}\n  99% in 0.25 secs.\n`;

test("the figure of etcd's tool is from its last summary, and a failed request is an error", () => {
  assert.equal(readResult(summary('7') + summary('1.5e+06'), {}), 1_500_000);
  assert.equal(readResult(summary('7'), { isLatency: true }), 250);
  assert.throws(() => readResult(`${summary('7')}Events summary:\n`, {}), /has no match/);
  const errors = 'Error distribution:\n  [3]\ttoo many requests\n';
  assert.throws(() => readResult(summary('7') + errors + summary('7'), {}), /too many requests/);
});

test("the first run of etcd's tool is reported as new, and the third as warm", async () => {
  const tool = join(workFolder('bench'), 'benchmark');
  // Its rate is the number of times that it has run.
  const script = '#!/bin/sh\necho >>"$0.runs"\necho "Requests/sec: $(wc -l <"$0.runs")"\n';
  writeFileSync(tool, script, { mode: 0o755 });
  const contestant = raftkv();
  const options = { tool, hasWarmUp: true, scale: 1, isSecure: false };
  await toolMeasurement('get-single', options).measure([contestant]);
  const table = withoutPadding(renderResults([contestant]));
  assert.match(table, /^\| get-single, new, per second \| 1 \| - \|$/m);
  assert.match(table, /^\| get-single, warm, per second \| 3 \| - \|$/m);
  assert.equal(
    describeCommands(contestant, 1),
    '- get-single: gets of one key, `range foo --total=10000 --conns=1 --clients=1`',
  );
});

test('the measurements report a figure for each row', async () => {
  const contestant = raftkv();
  const timing = { settleMs: 0, leaderKills: 1 };
  await measureOperations([contestant], timing, ['failover']);
  for (const row of [
    'idle memory of a member, MiB',
    'leader killed to first acknowledged write, ms',
  ]) {
    assert.ok(median(contestant.rows.get(row) ?? []) > 0, row);
  }
});

test('each feature is timed at two sizes through each of its interfaces', async () => {
  const contestants = [raftkv()];
  const selection = { only: [], scale: 0.01 };
  await measureFeatures(contestants, selection);
  const table = withoutPadding(renderFeatures(contestants, selection));
  assert.match(table, /\| list 30 keys \| gRPC .*\n.*JSON.*\n.*command.*\n.*library.*\n.*embedded/);
  for (const row of table.split('---|\n')[1]!.split('\n')) {
    assert.match(row, /\| [\d,]+ \/ [\d,]+ \| {2}\| \d+\.\d \| [\d,]+ \/ [\d,]+ \|$/);
  }
});

test('a feature that the baseline lacks leaves its cell empty', async () => {
  const program = join(workFolder('bench'), 'bin/raftkv');
  mkdirSync(dirname(program));
  // It runs members, and fails as any other command.
  const script = `#!/usr/bin/env node
if (process.argv[2] === 'server') require(${JSON.stringify(executable)});
else process.exit(1);`;
  writeFileSync(program, script, { mode: 0o755 });
  const contestants = [raftkv(), new Contestant('baseline', { program: 'raftkv' }, program)];
  const selection = { only: ['export', 'put # keys, gRPC'], scale: 0.01 };
  await measureFeatures(contestants, selection);
  const [put, exported, ...others] = withoutPadding(renderFeatures(contestants, selection))
    .split('---|\n')[1]!
    .split('\n')
    .map((row) => row.split(' | ')[3]);
  assert.match(put!, /^[\d,]+ \/ [\d,]+$/);
  assert.deepEqual([exported, others], ['', []]);
});
