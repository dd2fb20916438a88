import type { Metric, Registry } from 'prom-client';
import type { MetricsPage } from '../api/http/routes.js';
import { memberMetrics, type MetricsSources } from './metrics.js';
import type { Family } from './samples.js';

/**
 * The interval at which the delay of the event loop is measured. The library's default, 10 ms,
 * would double the CPU time of an idle member.
 */
const LAG_TIMER_MS = 200;

/** The additional names that etcd has for two metrics of the process. */
const ETCD_NAMES: Readonly<Record<string, string>> = {
  process_open_fds: 'os_fd_used',
  process_max_fds: 'os_fd_limit',
};

/** Not called until the first scrape, because prom-client takes several MB of memory. */
const loadLibrary = () => import('prom-client');

/** The metrics of a member and of its process. */
export function metricsPage(sources: MetricsSources): MetricsPage {
  let registry: Promise<Registry> | undefined;
  return {
    contentType: 'text/plain; version=0.0.4; charset=utf-8',
    async text() {
      // Read the member's metrics before any other `await`. Otherwise raftkv_client_memory_bytes
      // would include the memory of this request.
      const ofMember = await memberMetrics(sources);
      const ofProcess = await processMetrics(await (registry ??= collectProcessMetrics()));
      return formatMetrics([...ofMember, ...ofProcess]);
    },
  };
}

/** The member's metrics, without the process metrics. */
export async function memberMetricsText(sources: MetricsSources): Promise<string> {
  return formatMetrics(await memberMetrics(sources));
}

/** Writes the text format of Prometheus. */
export async function formatMetrics(families: readonly Family[]): Promise<string> {
  const registry = new (await loadLibrary()).Registry();
  for (const family of families) {
    // A registry uses only these two properties, although its type asks for one of its own classes.
    registry.registerMetric({ name: family.name, get: () => family } as unknown as Metric);
  }
  return registry.metrics();
}

async function collectProcessMetrics(): Promise<Registry> {
  const { collectDefaultMetrics, Registry } = await loadLibrary();
  const register = new Registry();
  collectDefaultMetrics({ register, eventLoopMonitoringPrecision: LAG_TIMER_MS });
  return register;
}

async function processMetrics(registry: Registry): Promise<Family[]> {
  const collected = await registry.getMetricsAsJSON();
  return collected.flatMap((metric) => {
    const family = withoutLagTimer({ ...metric, type: String(metric.type) });
    const etcdName = ETCD_NAMES[family.name];
    return etcdName ? [family, { ...family, name: etcdName }] : family;
  });
}

/**
 * Subtracts LAG_TIMER_MS from the metrics for the event loop lag. Node.js measures the lag with a
 * timer that has this interval, and records the whole time between two runs of the timer instead of
 * only the delay.
 */
function withoutLagTimer(family: Family): Family {
  if (!/^nodejs_eventloop_lag_(min|max|mean|p\d+)_seconds$/.test(family.name)) return family;
  const values = family.values.map(({ labels, value }) => ({
    labels,
    // Until the timer has run, Node.js reports 2^63 ns as the minimum, and NaN as the mean.
    value: value < 2 ** 62 / 1e9 ? Math.max(0, value - LAG_TIMER_MS / 1000) : 0,
  }));
  return { ...family, values };
}
