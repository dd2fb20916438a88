import { median, type Results } from './report.js';
import type { RoundResult } from './round.js';

interface Row {
  readonly label: string;
  readonly unit: string;
  readonly valueOf: (result: RoundResult) => number | undefined;
}

const figure = (label: string, unit: string, name: string): Row => ({
  label,
  unit,
  valueOf: ({ figures }) => figures.get(name),
});
const rate = (label: string, name: string): Row => ({
  label,
  unit: '/s',
  valueOf: ({ loads }) => loads.get(name)?.perSecond,
});

export const PICTURED_RTT_MS = 20;

/** The name of a figure of the steady load that was measured with PICTURED_RTT_MS. */
export function nameApart(name: string): string {
  return `${PICTURED_RTT_MS} ms apart: ${name}`;
}

const SECTIONS: Readonly<Record<string, readonly Row[]>> = {
  [`Load of a small Kubernetes control plane, members ${PICTURED_RTT_MS} ms apart (less is better)`]:
    [
      figure('get, median', ' ms', nameApart('get, p50 ms')),
      figure('update, median', ' ms', nameApart('update, p50 ms')),
      figure('update, 99th percentile', ' ms', nameApart('update, p99 ms')),
      figure('update to its event, median', ' ms', nameApart('update to its event, p50 ms')),
    ],
  'The same load on loopback (less is better)': [
    figure('get, median', ' ms', 'get, p50 ms'),
    figure('get, 99th percentile', ' ms', 'get, p99 ms'),
    figure('update, median', ' ms', 'update, p50 ms'),
    figure('update, 99th percentile', ' ms', 'update, p99 ms'),
    figure('CPU time of all members', ' s', 'CPU of all members, s'),
    figure('memory of a member', ' MiB', 'memory of the largest member, MiB'),
  ],
  'Full load on loopback (more is better)': [
    rate('gets, 1,000 at a time', 'range c10m100'),
    rate('puts, 1,000 at a time', 'put c10m100'),
    rate('puts, one at a time', 'put c1m1'),
  ],
};

/** What the picture needs of a round at full load. See `runRound`. */
export const PICTURED_LOADS = ['range c10m100', 'put c10m100', 'put c1m1'];

/** Of the programs, in their order. They can be told apart without colour vision. */
const COLOURS = ['#0b62c4', '#a3acb5'];

// In pixels.
const WIDTH = 640;
const MARGIN = 16;
const LINE = 30;
const BAR_X = 200;
const BAR_WIDTH = 290;
const BAR_HEIGHT = 11;

/** An SVG image with the medians of all rounds. The longest bar of each row has the full width. */
export function drawPicture(results: Results, caption: string): string {
  const shapes: string[] = [];
  let y = MARGIN;
  for (const [title, rows] of Object.entries(SECTIONS)) {
    shapes.push(`<text x="${MARGIN}" y="${y + MARGIN}" font-weight="bold">${title}</text>`);
    y += LINE;
    for (const row of rows) {
      shapes.push(...drawRow(row, results, y));
      y += LINE;
    }
  }
  shapes.push(`<text x="${MARGIN}" y="${y + MARGIN}" font-size="11">${caption}</text>`);
  const size = `width="${WIDTH}" height="${y + LINE}"`;
  return [
    `<svg xmlns="http://www.w3.org/2000/svg" ${size} font-family="sans-serif" font-size="13">`,
    `<rect ${size} fill="white"/>`,
    ...shapes,
    '</svg>\n',
  ].join('\n');
}

function drawRow({ label, unit, valueOf }: Row, results: Results, y: number): string[] {
  const bars = [...results].map(([program, rounds]) => ({
    program,
    value: median(rounds.map((round) => valueOf(round) ?? NaN)),
  }));
  const largest = Math.max(...bars.map(({ value }) => value));
  const shapes = [`<text x="${MARGIN}" y="${y + MARGIN}">${label}</text>`];
  for (const [place, { program, value }] of bars.entries()) {
    const top = y + place * (BAR_HEIGHT + 1);
    const width = Math.round((BAR_WIDTH * value) / largest);
    const number = value.toLocaleString('en', { maximumFractionDigits: value < 100 ? 1 : 0 });
    shapes.push(
      `<rect x="${BAR_X}" y="${top}" width="${width}" height="${BAR_HEIGHT}" fill="${COLOURS[place]}"/>`,
      `<text x="${BAR_X + width + 5}" y="${top + BAR_HEIGHT - 1}" font-size="11">${program} ${number}${unit}</text>`,
    );
  }
  return shapes;
}
