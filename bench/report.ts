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
function ratios([first, second]: readonly Contestant[], row: string): number[] {
  const [ours, theirs] = [first!.rows.get(row) ?? [], second?.rows.get(row) ?? []];
  return theirs.map((value, round) => ours[round]! / value).filter(Number.isFinite);
}

/** A Markdown table. Its columns are aligned, so that it is also easy to read in a terminal. */
export function renderTable(head: readonly string[], rows: readonly (readonly string[])[]): string {
  const widths = head.map((_, column) =>
    Math.max(...[head, ...rows].map((cells) => cells[column]!.length)),
  );
  const toLine = (cells: readonly string[]) =>
    `| ${cells.map((cell, column) => cell.padEnd(widths[column]!)).join(' | ')} |`;
  const rule = `|${widths.map((width) => '-'.repeat(width + 2)).join('|')}|`;
  return [toLine(head), rule, ...rows.map(toLine)].join('\n');
}

/** A table with the results of all rounds. */
export function renderResults(contestants: readonly Contestant[]): string {
  return renderTable(
    ['', ...contestants.map(({ name }) => name), 'ratio'],
    Array.from(contestants[0]!.rows.keys(), (row) => [
      row,
      ...contestants.map(({ rows }) => summarize(rows.get(row))),
      summarize(ratios(contestants, row)),
    ]),
  );
}
