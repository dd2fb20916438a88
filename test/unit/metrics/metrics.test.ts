import assert from 'node:assert/strict';
import { readFileSync, statSync } from 'node:fs';
import { test, type TestContext } from 'node:test';
import { setTimeout as sleep } from 'node:timers/promises';
import { parse } from 'yaml';
import { ConnectionBudget } from '../../../src/admission/connection-budget.js';
import { MemoryBudget } from '../../../src/admission/memory-budget.js';
import { exponentialBounds, Histogram } from '../../../src/lib/histogram.js';
import { formatMetrics, metricsPage } from '../../../src/metrics/page.js';
import { counter, gauge, histogram, toFamilies } from '../../../src/metrics/samples.js';
import { CallMeters } from '../../../src/rpc/call-meters.js';
import { Status } from '../../../src/rpc/status.js';
import { DiskMeters } from '../../../src/storage/leveldb/level-disk.js';
import { PeerMeters } from '../../../src/transport/peer-meters.js';
import { until } from '../../support/until.js';
import { startLeader } from '../member/support.js';
import { DASHBOARD_QUERIES, RULES } from './shipped.js';

test('writes values, labels and histograms in the format of Prometheus', async () => {
  const times = new Histogram(exponentialBounds(0.5, 2, 3));
  for (const value of [0.25, 0.5, 0.75, 4]) times.observe(value);
  const families = toFamilies({
    calls_total: counter('Calls.', 41),
    left_out: gauge('Has no value.', null),
    height: gauge('By name.', [
      [{ name: 'a "b"\\\n' }, 2],
      [{ name: 'c' }, true],
    ]),
    took_seconds: histogram('Time.', [[{ To: 'b' }, times]]),
  });
  assert.deepEqual((await formatMetrics(families)).split('\n'), [
    '# HELP calls_total Calls.',
    '# TYPE calls_total counter',
    'calls_total 41',
    '',
    '# HELP height By name.',
    '# TYPE height gauge',
    'height{name="a \\"b\\"\\\\\\n"} 2',
    'height{name="c"} 1',
    '',
    '# HELP took_seconds Time.',
    '# TYPE took_seconds histogram',
    'took_seconds_bucket{To="b",le="0.5"} 2',
    'took_seconds_bucket{To="b",le="1"} 3',
    'took_seconds_bucket{To="b",le="2"} 3',
    'took_seconds_bucket{To="b",le="+Inf"} 4',
    'took_seconds_sum{To="b"} 5.5',
    'took_seconds_count{To="b"} 4',
    '',
  ]);
});

/** The page of a leader with all limits and with backups, so that no metric is left out. */
async function pageOf(t: TestContext, calls: CallMeters) {
  const { member } = await startLeader(t, { quotaBytes: 2 ** 30, maxMemoryBytes: 2 ** 30 });
  await member.maintenance.disk.measure();
  return metricsPage({
    member,
    disk: new DiskMeters(),
    backups: {
      counts: { completed: 1, failed: 0, latestTime: null, latestBytes: 0 },
      plan: { directory: 'backups', intervalMs: 1000, retention: 7 },
    },
    certificates: () => Promise.resolve([]),
    peers: new PeerMeters(),
    calls,
    clientRequests: new Map(),
    logins: { failed: 0 },
    connections: new ConnectionBudget(1),
    budget: new MemoryBudget(),
    health: { successes: 0, failures: 0 },
  });
}

test('lists each gRPC method with every status code from the start, as etcd does', async (t) => {
  const calls = new CallMeters(true);
  const watch = calls.of('/etcdserverpb.Watch/Watch', true);
  const page = await pageOf(t, calls);
  const labels = 'grpc_method="Watch",grpc_service="etcdserverpb.Watch",grpc_type="bidi_stream"}';
  const before = await page.text();
  assert.equal(before.match(/^grpc_server_handled_total\{/gm)?.length, Object.keys(Status).length);
  assert.ok(before.includes(`\ngrpc_server_handled_total{grpc_code="Canceled",${labels} 0\n`));
  assert.ok(before.includes(`\ngrpc_server_handling_seconds_count{${labels} 0\n`));
  watch.end(Status.CANCELLED, watch.begin());
  assert.ok(
    (await page.text()).includes(`\ngrpc_server_handled_total{grpc_code="Canceled",${labels} 1\n`),
  );
});

test('the delay of the event loop does not include the interval of its timer', async (t) => {
  const page = await pageOf(t, new CallMeters(false));
  assert.match(await page.text(), /^nodejs_eventloop_lag_min_seconds \d{1,3}(\.|$)/m);
  // With the interval of 200 ms, no value would ever be below it.
  await until('the event loop is on time', async () => {
    await sleep(500);
    const text = await page.text();
    const lag = (name: string) =>
      Number(new RegExp(`^nodejs_eventloop_lag_${name}_seconds (.*)`, 'm').exec(text)?.[1]);
    // All values are 0 if the timer has not run.
    return lag('max') > 0 && lag('mean') < 0.15 && lag('p99') < 0.15;
  });
});

/**
 * The metrics in an expression of Prometheus: every name that is not a function, operator or label.
 */
function metricsIn(expression: string): string[] {
  const bare = expression.replace(/\{[^}]*\}|\[[^\]]*\]|(by|on|without) \([^)]*\)/g, ' ');
  const names = bare.replace(/\b(and|unless|or)\b/g, ' ').match(/\b[a-z_]\w*\b(?!\s*\()/gi) ?? [];
  return names.filter((name) => name !== 'up');
}

test('the dashboard and the alerts use only metrics that a member has', async (t) => {
  const text = await (await pageOf(t, new CallMeters(true))).text();
  const names = new Set([...text.matchAll(/^# TYPE (\S+)/gm)].map(([, name]) => name));
  const used = [...DASHBOARD_QUERIES, ...RULES.map(({ expr }) => expr)].flatMap(metricsIn);
  assert.ok(used.length > 20);
  const missing = used.filter(
    (name) => !names.has(name) && !names.has(name.replace(/_(bucket|sum|count)$/, '')),
  );
  assert.deepEqual(missing, []);
});

/** The names that a page quotes. `a_{b,c}` stands for `a_b` and `a_c`; other braces hold labels. */
function namesIn(page: string): string[] {
  return [...page.matchAll(/`(\w+_)\{([\w,]+)\}(\w*)|`(\w+)/g)].flatMap(
    ([, start = '', choices = '', end = '', plain]) =>
      plain ?? choices.split(',').map((choice) => start + choice + end),
  );
}

test('docs/reference/metrics-and-logs.md lists the metrics of raftkv, and no others', async (t) => {
  const text = await (await pageOf(t, new CallMeters(true))).text();
  const served = new Set(text.match(/(?<=^# TYPE )raftkv_\w+/gm));
  const page = readFileSync('docs/reference/metrics-and-logs.md', 'utf8');
  const listed = new Set(namesIn(page).filter((name) => /^raftkv_\w/.test(name)));
  assert.deepEqual([...listed].sort(), [...served].sort());
});

test('each alert names a runbook, or its own section in the reference, which has no others', () => {
  const reference = 'docs/reference/alerts.md';
  const headingsOf = (page: string) => readFileSync(page, 'utf8').match(/(?<=^## ).*/gm) ?? [];
  const anchorOf = (heading: string) => heading.toLowerCase().replaceAll(' ', '-');
  const inReference: string[] = [];
  for (const { alert, annotations } of RULES) {
    const [page = '', anchor = ''] = annotations.runbook.split('#');
    assert.ok(headingsOf(page).map(anchorOf).includes(anchor), annotations.runbook);
    if (page === reference) {
      assert.equal(anchor, anchorOf(alert));
      inReference.push(alert);
    }
  }
  assert.deepEqual(headingsOf(reference), inReference);
});

interface Composition {
  readonly services: Readonly<
    Record<
      string,
      {
        readonly profiles?: readonly string[];
        readonly volumes: readonly string[];
        readonly ports: readonly string[];
      }
    >
  >;
}

test('the compose file starts the members without a profile and mounts only files that exist', () => {
  const { services } = parse(readFileSync('docker-compose.yml', 'utf8'), {
    merge: true,
  }) as Composition;
  const plain = Object.keys(services).filter((name) => services[name]?.profiles === undefined);
  assert.deepEqual(plain, ['raftkv1', 'raftkv2', 'raftkv3']);
  for (const { volumes } of Object.values(services)) {
    for (const volume of volumes.filter((mount) => mount.startsWith('.'))) {
      statSync(volume.split(':')[0] ?? '');
    }
  }
  const { scrape_configs: scraped } = parse(
    readFileSync('config/monitoring/prometheus.yml', 'utf8'),
  ) as {
    scrape_configs: { static_configs: { targets: string[] }[] }[];
  };
  assert.deepEqual(
    scraped[0]?.static_configs[0]?.targets,
    plain.map((name) => `${name}:2379`),
  );
});

test('the compose file publishes its ports to this machine only', () => {
  const { services } = parse(readFileSync('docker-compose.yml', 'utf8'), {
    merge: true,
  }) as Composition;
  for (const port of Object.values(services).flatMap(({ ports }) => ports)) {
    assert.match(port, /^127\.0\.0\.1:/);
  }
});
