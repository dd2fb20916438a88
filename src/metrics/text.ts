import type { Histogram } from '../lib/histogram.js';

export type Labels = Readonly<Record<string, string>>;
/** One value of a metric that has labels. */
export type Series<T> = readonly [labels: Labels, value: T];
/** Formats one metric, given its name, in the text format of Prometheus. */
type Metric = (name: string) => string;
/** Metrics by their names. */
export type Metrics = Readonly<Record<string, Metric>>;

export function formatMetrics(metrics: Metrics): string {
  return Object.entries(metrics)
    .map(([name, format]) => format(name))
    .join('');
}

/** A boolean is shown as 1 or 0. */
export const gauge = metricType<number | boolean>('gauge', formatSample);

export const counter = metricType<number>('counter', formatSample);

export const histogram = metricType<Histogram>('histogram', formatHistogram);

/** Returns the function that defines metrics of one type. A metric with a null value is omitted. */
function metricType<T>(type: string, format: (name: string, labels: Labels, value: T) => string) {
  return (help: string, value: T | Series<T>[] | null): Metric =>
    (name) => {
      if (value === null) return '';
      const series: Series<T>[] = Array.isArray(value) ? value : [[{}, value]];
      const samples = series.map(([labels, sample]) => format(name, labels, sample));
      return `# HELP ${name} ${help}\n# TYPE ${name} ${type}\n${samples.join('')}`;
    };
}

function formatHistogram(name: string, labels: Labels, value: Histogram): string {
  let text = '';
  let below = 0; // each bucket includes the lower ones
  for (const [bucket, inside] of value.counts.entries()) {
    below += inside;
    const le = String(value.bounds[bucket] ?? '+Inf');
    text += formatSample(`${name}_bucket`, { ...labels, le }, below);
  }
  text += formatSample(`${name}_sum`, labels, value.sum);
  return text + formatSample(`${name}_count`, labels, value.count);
}

function formatSample(name: string, labels: Labels, value: number | boolean): string {
  const pairs = Object.entries(labels).map(([label, text]) => `${label}="${escaped(text)}"`);
  return `${name}${pairs.length > 0 ? `{${pairs.join(',')}}` : ''} ${Number(value)}\n`;
}

function escaped(text: string): string {
  return text.replace(/["\\]/g, '\\$&').replaceAll('\n', '\\n');
}
