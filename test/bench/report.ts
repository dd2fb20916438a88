import Table from 'cli-table3';
import type { Measurement, RoundResult } from './round.js';

/**
 * By name of the program, in the order of the columns. Ratios are those of the first program to the
 * second.
 */
export type Results = ReadonlyMap<string, readonly RoundResult[]>;

export function median(values: readonly number[]): number {
  const sorted = [...values].sort((a, b) => a - b);
  const middle = sorted.length / 2;
  return ((sorted[Math.ceil(middle) - 1] ?? NaN) + (sorted[Math.floor(middle)] ?? NaN)) / 2;
}

const number = (value: number, digits = 0) =>
  Number.isFinite(value) ? value.toFixed(digits) : '-';
const latency = (ms: number) => number(ms, ms < 10 ? 2 : 1);

/** Median and range of the ratio in each round. Results of different rounds are not comparable. */
function ratio(ours: readonly number[], theirs: readonly number[]): string {
  const ratios = ours.map((value, round) => value / (theirs[round] ?? NaN)).filter(Number.isFinite);
  if (ratios.length === 0) return '-';
  const range =
    ratios.length > 1
      ? ` (${number(Math.min(...ratios), 2)}-${number(Math.max(...ratios), 2)})`
      : '';
  return `${number(median(ratios), 2)}${range}`;
}

const style = { head: [], border: [], compact: true };

function loadTable(results: Results, programs: readonly string[]): string {
  const table = new Table({
    head: [
      '',
      ...programs.flatMap((program) => [`${program} /s`, 'p50 ms', 'p99 ms', 'CPU ms/1000']),
      'client',
      'ratio',
    ],
    colAligns: ['left'],
    style,
  });
  const names = new Set([...results.values()].flat().flatMap(({ loads }) => [...loads.keys()]));
  for (const name of names) {
    const of = (program = '', pick: (measurement: Measurement) => number) =>
      (results.get(program) ?? []).flatMap(({ loads }) => {
        const measurement = loads.get(name);
        return measurement === undefined ? [] : [pick(measurement)];
      });
    const cells = programs.flatMap((program) => [
      number(median(of(program, ({ perSecond }) => perSecond))),
      latency(median(of(program, ({ p50Ms }) => p50Ms))),
      latency(median(of(program, ({ p99Ms }) => p99Ms))),
      number(median(of(program, ({ cpuMsPer1000 }) => cpuMsPer1000)), 1),
    ]);
    const client = median(
      programs.flatMap((program) => of(program, (one) => one.clientCpuMsPer1000)),
    );
    const rates = (program = '') => of(program, ({ perSecond }) => perSecond);
    table.push([name, ...cells, number(client, 1), ratio(rates(programs[0]), rates(programs[1]))]);
  }
  return table.toString();
}

function figureTable(results: Results, programs: readonly string[]): string {
  const table = new Table({
    head: ['', ...programs, 'ratio'],
    colAligns: ['left'],
    style,
  });
  const names = new Set([...results.values()].flat().flatMap(({ figures }) => [...figures.keys()]));
  for (const name of names) {
    const of = (program = '') =>
      (results.get(program) ?? []).map(({ figures }) => figures.get(name) ?? NaN);
    const cells = programs.map((program) => number(median(of(program)), 1));
    table.push([name, ...cells, ratio(of(programs[0]), of(programs[1]))]);
  }
  return table.toString();
}

/**
 * Up to two tables with medians over all rounds. A ratio above 1 means that the value of the first
 * program is larger.
 */
export function renderResults(results: Results): string {
  const programs = [...results.keys()];
  const hasLoads = [...results.values()].flat().some(({ loads }) => loads.size > 0);
  return [...(hasLoads ? [loadTable(results, programs)] : []), figureTable(results, programs)].join(
    '\n\n',
  );
}
