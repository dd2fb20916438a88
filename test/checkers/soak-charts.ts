import { median } from '../../bench/load.js';
import { formatNumber } from '../../bench/report.js';

/** A rise counts if it exceeds both `fraction` of the earlier value and `least`. */
const QUANTITIES = {
  memory: { title: 'Resident memory without mapped files, MiB', fraction: 0.05, least: 5 },
  descriptors: { title: 'Open file descriptors', fraction: 0.05, least: 3 },
  disk: { title: 'Data directory, MiB', fraction: 0.1, least: 10 },
  latency: { title: 'Latency of updates between faults, ms', fraction: 0.25, least: 1 },
};
type Quantity = keyof typeof QUANTITIES;

/**
 * A member's cache and log need several minutes to fill. In a shorter run than this, they are still
 * filling after the first quarter, so only large rises of memory and disk count.
 */
export const SHORT_RUN_MINUTES = 40;
const LEAST_IN_SHORT_RUN: Partial<Record<Quantity, number>> = { memory: 64, disk: 64 };

interface Line {
  readonly quantity: Quantity;
  readonly name: string;
  readonly points: { minute: number; value: number }[];
}

/** They can be told apart without color vision. */
const COLORS = ['#0b62c4', '#e69f00', '#a3acb5', '#000000'];
// In pixels.
const WIDTH = 760;
const LEFT = 50;
const PLOT_WIDTH = 600;
const PLOT_HEIGHT = 100;
const CHART_HEIGHT = 155;
const TOP = 32;
const LINE = 16;

/** The measurements of a soak test over time. */
export class Charts {
  readonly faultMinutes: number[] = [];
  readonly #lines = new Map<string, Line>();

  constructor(private readonly minutes: number) {}

  add(quantity: Quantity, name: string, minute: number, value: number): void {
    const line = this.#lines.get(quantity + name) ?? { quantity, name, points: [] };
    line.points.push({ minute, value });
    this.#lines.set(quantity + name, line);
  }

  /**
   * Compares the medians of the last three quarters of the run. The first quarter fills caches. A
   * line keeps growing if it rises in both steps.
   */
  trends(): { quantity: Quantity; name: string; medians: string; isGrowing: boolean }[] {
    return [...this.#lines.values()].map(({ quantity, name, points }) => {
      const { fraction, least: usual } = QUANTITIES[quantity];
      const isShort = this.minutes < SHORT_RUN_MINUTES;
      const least = isShort ? (LEAST_IN_SHORT_RUN[quantity] ?? usual) : usual;
      const medianOf = (quarter: number) => {
        const within = points.filter(
          (point) => Math.ceil((4 * point.minute) / this.minutes) === quarter,
        );
        if (within.length > 0) return median(within.map(({ value }) => value));
        throw new Error(`quarter ${quarter} has no ${quantity} measurement: raise --minutes`);
      };
      const rises = (from: number, to: number) => to - from > Math.max(least, fraction * from);
      const [second, third, fourth] = [medianOf(2), medianOf(3), medianOf(4)];
      const medians = [second, third, fourth].map(formatNumber).join(', ');
      return { quantity, name, medians, isGrowing: rises(second, third) && rises(third, fourth) };
    });
  }

  /** Returns an SVG image. */
  draw(caption: string): string {
    const quantities = Object.keys(QUANTITIES) as Quantity[];
    const bottom = quantities.length * CHART_HEIGHT;
    const size = `width="${WIDTH}" height="${bottom + TOP}"`;
    return [
      `<svg xmlns="http://www.w3.org/2000/svg" ${size} font-family="sans-serif" font-size="11">`,
      `<rect ${size} fill="white"/>`,
      ...quantities.flatMap((quantity, index) => [
        `<g transform="translate(${LEFT} ${TOP + index * CHART_HEIGHT})">`,
        ...this.#drawChart(quantity),
        '</g>',
      ]),
      text(LEFT, bottom + LINE, caption),
      '</svg>\n',
    ].join('\n');
  }

  #drawChart(quantity: Quantity): string[] {
    const lines = [...this.#lines.values()].filter((line) => line.quantity === quantity);
    const highest = Math.max(1, ...lines.flatMap(({ points }) => points.map(({ value }) => value)));
    const x = (minute: number) => Math.round(PLOT_WIDTH * Math.min(1, minute / this.minutes));
    const y = (value: number) => Math.round(PLOT_HEIGHT * (1 - value / highest));
    const faults = this.faultMinutes.map((minute) => `M${x(minute)} 0v${PLOT_HEIGHT}`);
    const times = [0, 0.25, 0.5, 0.75, 1].map((part) => part * this.minutes);
    return [
      text(0, -LINE / 2, QUANTITIES[quantity].title, 'font-size="13" font-weight="bold"'),
      `<path d="${faults.join('')}" stroke="#f3d6d6"/>`,
      `<path d="M0 0v${PLOT_HEIGHT}h${PLOT_WIDTH}" stroke="gray" fill="none"/>`,
      ...[0, highest / 2, highest].map((value) =>
        text(-5, y(value) + 4, formatNumber(value), 'text-anchor="end"'),
      ),
      ...times.map((minute) =>
        text(x(minute), PLOT_HEIGHT + LINE, `${formatNumber(minute)} min`, 'text-anchor="middle"'),
      ),
      ...lines.flatMap(({ name, points }, index) => {
        const path = points.map(({ minute, value }) => `${x(minute)},${y(value)}`).join(' ');
        return [
          `<polyline points="${path}" stroke="${COLORS[index]}" fill="none"/>`,
          text(PLOT_WIDTH + LINE / 2, (index + 1) * LINE, name, `fill="${COLORS[index]}"`),
        ];
      }),
    ];
  }
}

function text(x: number, y: number, content: string, attributes = ''): string {
  return `<text x="${x}" y="${y}" ${attributes}>${content}</text>`;
}
