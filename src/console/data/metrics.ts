import { throwUnreachable } from './api.js';
import { Live } from './live.js';

/**
 * Statistics on the reads and writes that were handled during one interval. They cover only the
 * member that serves this page.
 */
interface Sample {
  readonly unixSeconds: number;
  readonly reads: Rate;
  readonly writes: Rate;
}

interface Rate {
  /** Null if it is not known. */
  readonly perSecond: number | null;
  /** The mean duration of the requests, or null if there were none. */
  readonly meanMs: number | null;
}

const DURATIONS = 'etcd_server_request_duration_seconds';
const INTERVAL_MS = 2_000;
const MAX_SAMPLES = 300;

/** Two readings that are further apart than this leave a gap in the charts. */
const MAX_INTERVAL_MS = 10_000;
const UNKNOWN: Rate = { perSecond: null, meanMs: null };

interface Metrics {
  readonly text: string;
  /** When the text was read, in milliseconds since 1970. */
  readonly at: number;
}

interface Traffic {
  readonly metrics: Metrics;
  /** Oldest first. */
  readonly samples: readonly Sample[];
}

/** The requests to this member. The samples are kept while the user looks at other pages. */
export const liveTraffic = new Live<Traffic>(async (signal, previous) => {
  const metrics = await readMetrics(signal);
  if (!previous) return { metrics, samples: [] };
  const sample = {
    unixSeconds: metrics.at / 1000,
    reads: rate(previous.metrics, metrics, 'Range'),
    writes: rate(previous.metrics, metrics, 'Put|DeleteRange|Txn'),
  };
  return { metrics, samples: [...previous.samples, sample].slice(-MAX_SAMPLES) };
}, INTERVAL_MS);

async function readMetrics(signal: AbortSignal): Promise<Metrics> {
  const response = await fetch(new URL('../metrics', import.meta.url), { signal }).catch(
    throwUnreachable,
  );
  if (!response.ok) throw new Error(`/metrics responded with status ${response.status}`);
  return { text: await response.text(), at: Date.now() };
}

function rate(before: Metrics, after: Metrics, types: string): Rate {
  const growth = (series: string) => total(after, series, types) - total(before, series, types);
  const requests = growth('count');
  const elapsedMs = after.at - before.at;
  // The counters start at zero again when the member restarts.
  if (requests < 0 || elapsedMs <= 0 || elapsedMs > MAX_INTERVAL_MS) return UNKNOWN;
  return {
    perSecond: (requests / elapsedMs) * 1000,
    meanMs: requests > 0 ? (growth('sum') / requests) * 1000 : null,
  };
}

/**
 * Adds up the values of one series (`count` or `sum`) of the histogram of request durations.
 * Includes only the request types that match the regular expression `types`.
 */
function total({ text }: Metrics, series: string, types: string): number {
  const line = `^${DURATIONS}_${series}\\{.*type="(?:${types})".*\\} (\\S+)$`;
  const matches = [...text.matchAll(new RegExp(line, 'gm'))];
  return matches.reduce((sum, [, value]) => sum + Number(value), 0);
}
