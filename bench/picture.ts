import type { Contestant } from './contestants.js';
import { median } from './load.js';
import { formatNumber } from './report.js';

/** The colors of the contestants. They can be told apart without color vision. */
const COLORS = ['#0b62c4', '#a3acb5'];

// In pixels.
const WIDTH = 640;
const MARGIN = 16;
const LINE = 30;
const PLOT_X = 60;
const PLOT_WIDTH = 510;
const PLOT_HEIGHT = 220;

/** The distance between two grid lines, in requests per second. */
const GRID = 1000;

/** Where the figures come from. */
interface Source {
  /** The cores, and the versions of the programs. */
  readonly machine: string;
  /** The rows that have no quiet round. */
  readonly busyRows: ReadonlySet<string>;
}

/** Describes the measurement of the rows in a picture. Throws unless each has a quiet round. */
function captionOf(contestants: readonly Contestant[], rows: readonly string[], source: Source) {
  const countOf = (row: string) => contestants[0]!.rows.get(row)?.length ?? 0;
  const lacking = rows.filter((row) => countOf(row) === 0 || source.busyRows.has(row));
  if (lacking.length > 0) {
    throw new Error(`no picture, because "${lacking[0]}" has no quiet round: measure it again`);
  }
  const [fewest, most] = [Math.min(...rows.map(countOf)), Math.max(...rows.map(countOf))];
  const count = fewest === most ? fewest : `${fewest} to ${most}`;
  const origin = most === 1 ? 'from one run' : `the median of ${count} runs`;
  return [source.machine, `Each figure is ${origin}. Every write is synced to disk.`];
}

/** An SVG image of the answered against the offered load. A vertical bar spans all rounds. */
export function drawCurves(contestants: readonly Contestant[], source: Source): string {
  const curves = contestants.map(({ rows }) =>
    [...rows].flatMap(([row, values]) => {
      const [, limit, rate] = /^(.+), (\d+)\/s: answered/.exec(row) ?? [];
      return rate === undefined ? [] : [{ row, limit, rate: Number(rate), values }];
    }),
  );
  const points = curves.flat();
  const maxRate = Math.max(...points.map(({ rate }) => rate));
  const maxValue = GRID * Math.ceil(Math.max(...points.flatMap(({ values }) => values)) / GRID);
  const bottom = 2 * LINE + PLOT_HEIGHT;
  const toX = (rate: number) => Math.round(PLOT_X + (PLOT_WIDTH * rate) / maxRate);
  const toY = (value: number) => Math.round(bottom - (PLOT_HEIGHT * value) / maxValue);
  const label = (x: number, y: number, anchor: string, text: string) =>
    `<text x="${x}" y="${y}" text-anchor="${anchor}">${text}</text>`;

  const title = `Requests answered in time per second (CPU per member: ${points[0]?.limit})`;
  const shapes = [`<text x="${MARGIN}" y="${2 * MARGIN}" font-weight="bold">${title}</text>`];
  for (let value = 0; value <= maxValue; value += GRID) {
    shapes.push(`<path d="M${PLOT_X} ${toY(value)}h${PLOT_WIDTH}" stroke="#e4e7ea"/>`);
    shapes.push(label(PLOT_X - 5, toY(value) + 4, 'end', formatNumber(value)));
  }
  for (const { rate } of curves[0]!) {
    shapes.push(label(toX(rate), bottom + MARGIN, 'middle', formatNumber(rate)));
  }
  shapes.push(label(toX(maxRate / 2), bottom + LINE + 5, 'middle', 'requests sent per second'));
  for (const [index, curve] of curves.entries()) {
    const medians = curve.map(({ rate, values }) => `L${toX(rate)} ${toY(median(values))}`);
    const ranges = curve.map(
      ({ rate, values }) => `M${toX(rate)} ${toY(Math.min(...values))}V${toY(Math.max(...values))}`,
    );
    const path = [`M${toX(0)} ${toY(0)}`, ...medians, ...ranges].join('');
    shapes.push(`<path d="${path}" fill="none" stroke="${COLORS[index]}" stroke-width="2"/>`);
    const lastY = toY(median(curve.at(-1)!.values));
    shapes.push(label(toX(maxRate) + 5, lastY, 'start', contestants[index]!.name));
  }
  const drawn = points.map(({ row }) => row);
  return toSvg(shapes, bottom + LINE + MARGIN, captionOf(contestants, drawn, source));
}

/** Adds the lines of the caption at `y`, below the shapes. */
function toSvg(shapes: readonly string[], y: number, caption: readonly string[]): string {
  const lines = caption.map(
    (text, line) =>
      `<text x="${MARGIN}" y="${y + (line + 1) * MARGIN}" font-size="11">${text}</text>`,
  );
  const size = `width="${WIDTH}" height="${y + (caption.length + 1) * MARGIN}"`;
  return [
    `<svg xmlns="http://www.w3.org/2000/svg" ${size} font-family="sans-serif" font-size="13">`,
    `<rect ${size} fill="white"/>`,
    ...shapes,
    ...lines,
    '</svg>\n',
  ].join('\n');
}
