import { signal } from '@preact/signals';
import { needsLogin } from './api.js';

/** Rates between two readings of the metrics of the member that serves this page. */
export interface Sample {
  readonly unixSeconds: number;
  readonly reads: Rate;
  readonly writes: Rate;
}

interface Rate {
  readonly perSecond: number;
  /** Mean duration of the requests; null without requests. */
  readonly meanMs: number | null;
}

/** The newest last. */
export const samples = signal<readonly Sample[]>([]);

const INTERVAL_MS = 2_000;
const MAX_SAMPLES = 300;

interface Totals {
  count: number;
  seconds: number;
}

interface Reading {
  readonly at: number;
  readonly reads: Totals;
  readonly writes: Totals;
}

const SERIES = /^etcd_server_request_duration_seconds_(sum|count)\{.*type="(\w+)".*\} (\S+)$/gm;
const KINDS: Readonly<Record<string, 'reads' | 'writes'>> = {
  Range: 'reads',
  Put: 'writes',
  DeleteRange: 'writes',
  Txn: 'writes',
};

function parse(text: string): Reading {
  const reading = {
    at: performance.now(),
    reads: { count: 0, seconds: 0 },
    writes: { count: 0, seconds: 0 },
  };
  for (const [, name, type = '', value = ''] of text.matchAll(SERIES)) {
    const kind = KINDS[type];
    if (kind) reading[kind][name === 'sum' ? 'seconds' : 'count'] += Number(value);
  }
  return reading;
}

function sampleOf(before: Reading, after: Reading): Sample {
  const seconds = (after.at - before.at) / 1000;
  const rate = (kind: 'reads' | 'writes'): Rate => {
    const requests = Math.max(0, after[kind].count - before[kind].count);
    const spent = after[kind].seconds - before[kind].seconds;
    const meanMs = requests > 0 && spent > 0 ? (spent / requests) * 1000 : null;
    return { perSecond: requests / seconds, meanMs };
  };
  return { unixSeconds: Date.now() / 1000, reads: rate('reads'), writes: rate('writes') };
}

async function readMetrics(signal: AbortSignal): Promise<string | null> {
  const response = await fetch(new URL('../metrics', import.meta.url), { signal });
  return response.ok ? response.text() : null;
}

/** Polls the metrics while the page is visible, until `stop` is aborted. */
export async function collectSamples(stop: AbortSignal): Promise<void> {
  let before: Reading | null = null;
  while (!stop.aborted) {
    if (document.visibilityState === 'visible' && !needsLogin.value) {
      const text = await readMetrics(stop).catch(() => null);
      const reading = text === null ? null : parse(text);
      if (before && reading) {
        samples.value = [...samples.value, sampleOf(before, reading)].slice(-MAX_SAMPLES);
      }
      before = reading;
    }
    await new Promise((resolve) => setTimeout(resolve, INTERVAL_MS));
  }
}
