import { sleep } from './api.js';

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
  readonly perSecond: number;
  /** The mean duration of the requests, or null if there were none. */
  readonly meanMs: number | null;
}

const DURATIONS = 'etcd_server_request_duration_seconds';
const INTERVAL_MS = 2_000;
const MAX_SAMPLES = 300;

/** The samples, oldest first. They are kept while the user looks at other pages. */
let samples: readonly Sample[] = [];

/**
 * Reads the metrics repeatedly, and yields the whole list of samples each time a sample is added.
 */
export async function* followSamples(signal: AbortSignal): AsyncGenerator<readonly Sample[]> {
  for (let before = await readMetrics(signal); ;) {
    yield samples;
    await sleep(INTERVAL_MS);
    const after = await readMetrics(signal);
    const rate = (types: string): Rate => {
      const growth = (series: string) => total(after, series, types) - total(before, series, types);
      const requests = Math.max(0, growth('count'));
      return {
        perSecond: (requests / (after.at - before.at)) * 1000,
        meanMs: requests > 0 ? (growth('sum') / requests) * 1000 : null,
      };
    };
    const unixSeconds = Date.now() / 1000;
    const sample = { unixSeconds, reads: rate('Range'), writes: rate('Put|DeleteRange|Txn') };
    samples = [...samples, sample].slice(-MAX_SAMPLES);
    before = after;
  }
}

async function readMetrics(signal: AbortSignal) {
  const response = await fetch(new URL('../metrics', import.meta.url), { signal });
  if (!response.ok) throw new Error(`/metrics responded with status ${response.status}`);
  return { text: await response.text(), at: performance.now() };
}

/**
 * Adds up the values of one series (`count` or `sum`) of the histogram of request durations.
 * Includes only the request types that match the regular expression `types`.
 */
function total({ text }: { readonly text: string }, series: string, types: string): number {
  const line = `^${DURATIONS}_${series}\\{.*type="(?:${types})".*\\} (\\S+)$`;
  const matches = [...text.matchAll(new RegExp(line, 'gm'))];
  return matches.reduce((sum, [, value]) => sum + Number(value), 0);
}
