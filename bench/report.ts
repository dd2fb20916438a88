import Table from 'cli-table3';
import type { Contestant } from './contestants.js';
import { median } from './load.js';

export function formatNumber(value: number): string {
  if (!Number.isFinite(value)) return '-';
  return value.toLocaleString('en', { maximumSignificantDigits: 3 });
}

/** The median and the range. */
export function summarize(values: readonly number[] = []): string {
  const [middle, low, high] = [median(values), Math.min(...values), Math.max(...values)];
  const range = low < high ? ` (${formatNumber(low)}-${formatNumber(high)})` : '';
  return formatNumber(middle) + range;
}

/**
 * A table with the results of all rounds. The ratio divides the first contestant by the second
 * within each round, because results of different rounds are not comparable.
 */
export function renderResults(contestants: readonly Contestant[]): string {
  const table = new Table({
    head: ['', ...contestants.map(({ name }) => name), 'ratio'],
    style: { head: [], border: [], compact: true },
  });
  for (const [row, ours] of contestants[0]!.rows) {
    const theirs = contestants[1]?.rows.get(row) ?? [];
    const ratios = theirs.map((value, round) => ours[round]! / value).filter(Number.isFinite);
    table.push([
      row,
      ...contestants.map(({ rows }) => summarize(rows.get(row))),
      summarize(ratios),
    ]);
  }
  return table.toString();
}
