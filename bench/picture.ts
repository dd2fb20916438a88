import type { Contestant } from './contestants.js';
import { median } from './load.js';
import { formatNumber } from './report.js';

/** For each section, the label of each row, and the name under which its values are reported. */
const SECTIONS = {
  'Load of a small Kubernetes control plane, members 20 ms apart (less is better)': {
    'get, median ms': '20 ms apart: get, p50 ms',
    'update, median ms': '20 ms apart: update, p50 ms',
    'update, 99th percentile ms': '20 ms apart: update, p99 ms',
    'update to its event, median ms': '20 ms apart: event, p50 ms',
  },
  'The same load on loopback (less is better)': {
    'get, median ms': '0 ms apart: get, p50 ms',
    'get, 99th percentile ms': '0 ms apart: get, p99 ms',
    'update, median ms': '0 ms apart: update, p50 ms',
    'update, 99th percentile ms': '0 ms apart: update, p99 ms',
    'CPU time of all members, s': '0 ms apart: CPU of all members, s',
    'memory of a member, MiB': '0 ms apart: memory of the largest member, MiB',
  },
  'Requests per second under full load, on loopback (more is better)': {
    'gets, 1,000 at a time': 'range c10m100, per second',
    'puts, 1,000 at a time': 'put c10m100, per second',
    'puts, one at a time': 'put c1m1, per second',
  },
};

/** The colors of the contestants. They can be told apart without color vision. */
const COLORS = ['#0b62c4', '#a3acb5'];

// In pixels.
const WIDTH = 640;
const MARGIN = 16;
const LINE = 30;
const BAR_X = 200;
const BAR_WIDTH = 290;
const BAR_HEIGHT = 11;

/** An SVG image with the medians of all rounds. The longest bar of each row has the full width. */
export function drawPicture(contestants: readonly Contestant[], caption: string): string {
  const shapes: string[] = [];
  let y = MARGIN;
  for (const [title, rows] of Object.entries(SECTIONS)) {
    shapes.push(`<text x="${MARGIN}" y="${y + MARGIN}" font-weight="bold">${title}</text>`);
    y += LINE;
    for (const [label, row] of Object.entries(rows)) {
      shapes.push(`<text x="${MARGIN}" y="${y + MARGIN}">${label}</text>`);
      shapes.push(...drawBars(contestants, row, y));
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

function drawBars(contestants: readonly Contestant[], row: string, y: number): string[] {
  const values = contestants.map(({ rows }) => median(rows.get(row) ?? []));
  return values.flatMap((value, place) => {
    const top = y + place * (BAR_HEIGHT + 1);
    const width = Math.round((BAR_WIDTH * value) / Math.max(...values));
    const text = `${contestants[place]!.name} ${formatNumber(value)}`;
    return [
      `<rect x="${BAR_X}" y="${top}" width="${width}" height="${BAR_HEIGHT}" fill="${COLORS[place]}"/>`,
      `<text x="${BAR_X + width + 5}" y="${top + BAR_HEIGHT - 1}" font-size="11">${text}</text>`,
    ];
  });
}
