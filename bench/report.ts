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
 * Divides the first contestant by the second within each round, because results of different rounds
 * are not comparable.
 */
export function ratios([first, second]: readonly Contestant[], row: string): number[] {
  const [ours, theirs] = [first!.rows.get(row) ?? [], second?.rows.get(row) ?? []];
  return theirs.map((value, round) => ours[round]! / value).filter(Number.isFinite);
}

/** A table with the results of all rounds. */
export function renderResults(contestants: readonly Contestant[]): string {
  const table = new Table({
    head: ['', ...contestants.map(({ name }) => name), 'ratio'],
    style: { head: [], border: [], compact: true },
  });
  for (const row of contestants[0]!.rows.keys()) {
    table.push([
      row,
      ...contestants.map(({ rows }) => summarize(rows.get(row))),
      summarize(ratios(contestants, row)),
    ]);
  }
  return table.toString();
}
