import type { Histogram } from '../lib/histogram.js';

export type Labels = Readonly<Record<string, string>>;
/** One value of a metric that has labels. */
export type Series<T> = readonly [labels: Labels, value: T];
/** A boolean is shown as 1 or 0. */
export type Figure = number | boolean;

/** Writes metrics in the text format of Prometheus. */
export class MetricsText {
  text = '';

  gauge(name: string, help: string, value: Figure | readonly Series<Figure>[]): void {
    this.#begin(name, help, 'gauge');
    for (const [labels, figure] of seriesOf(value)) this.#add(name, labels, Number(figure));
  }

  counter(name: string, help: string, value: number | readonly Series<number>[]): void {
    this.#begin(name, help, 'counter');
    for (const [labels, figure] of seriesOf(value)) this.#add(name, labels, figure);
  }

  histogram(name: string, help: string, value: Histogram | readonly Series<Histogram>[]): void {
    this.#begin(name, help, 'histogram');
    for (const [labels, { bounds, counts, count, sum }] of seriesOf(value)) {
      let below = 0; // each bucket includes the lower ones
      for (const [place, inside] of counts.entries()) {
        below += inside;
        this.#add(`${name}_bucket`, { ...labels, le: String(bounds[place] ?? '+Inf') }, below);
      }
      this.#add(`${name}_sum`, labels, sum);
      this.#add(`${name}_count`, labels, count);
    }
  }

  #begin(name: string, help: string, type: string): void {
    this.text += `# HELP ${name} ${help}\n# TYPE ${name} ${type}\n`;
  }

  #add(name: string, labels: Labels, value: number): void {
    const pairs = Object.entries(labels).map(([label, text]) => `${label}="${escaped(text)}"`);
    this.text += `${name}${pairs.length > 0 ? `{${pairs.join(',')}}` : ''} ${value}\n`;
  }
}

function escaped(text: string): string {
  return text.replace(/["\\]/g, '\\$&').replaceAll('\n', '\\n');
}

function seriesOf<T extends Figure | Histogram>(
  value: T | readonly Series<T>[],
): readonly Series<T>[] {
  return Array.isArray(value) ? (value as readonly Series<T>[]) : [[{}, value as T]];
}
