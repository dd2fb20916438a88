// A real Prometheus with the shipped configuration and rules.
import assert from 'node:assert/strict';
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { parse, stringify } from 'yaml';
import { eventually, PROJECT, readProjectFile } from '../../../support/programs.js';
import { startLogged } from '../../../unit/cli/processes.js';
import { RULES } from '../../../unit/metrics/shipped.js';

export const RULE_FILE = join(PROJECT, 'config/monitoring/alerts.yml');

/** The shipped rules with seconds in place of minutes. Their thresholds are the same. */
const FAST_RULES = RULES.map((rule) => ({
  ...rule,
  expr: rule.expr.replace(/\[(\d+)m\]/g, '[$1s]'),
  for: rule.for?.replace(/m$/, 's'),
  labels: { speed: 'fast' },
}));

interface Alert {
  readonly labels: Readonly<Record<string, string>>;
  readonly annotations: { readonly summary: string };
  readonly state: 'pending' | 'firing';
}

/** Starts Prometheus, which ends with the suite. It has the shipped rules, and the fast ones. */
export async function startPrometheus(cwd: string, targets: readonly string[]): Promise<void> {
  const { scrape_configs: jobs } = parse(readProjectFile('config/monitoring/prometheus.yml')) as {
    scrape_configs: object[];
  };
  const config = {
    global: { scrape_interval: '1s', evaluation_interval: '500ms' },
    rule_files: [RULE_FILE, 'fast.yml'],
    scrape_configs: jobs.map((job) => ({ ...job, static_configs: [{ targets }] })),
  };
  writeFileSync(join(cwd, 'prometheus.yml'), stringify(config));
  writeFileSync(
    join(cwd, 'fast.yml'),
    stringify({ groups: [{ name: 'fast', rules: FAST_RULES }] }),
  );
  const command = ['prometheus', '--config.file=prometheus.yml', '--storage.tsdb.path=prometheus'];
  startLogged(join(cwd, 'prometheus.log'), command, { cwd });
  await eventually(async () => assert.equal((await query('up == 1')).length, targets.length));
}

async function get<Data>(path: string): Promise<Data> {
  const response = await fetch(`http://127.0.0.1:9090/api/v1/${path}`);
  const text = await response.text();
  assert.ok(response.ok, `${path}: ${text}`);
  return (JSON.parse(text) as { data: Data }).data;
}

/** The current values of an expression. */
export async function query(expression: string): Promise<number[]> {
  const { result } = await get<{ result: { value: [number, string] }[] }>(
    `query?query=${encodeURIComponent(expression)}`,
  );
  return result.map(({ value }) => Number(value[1]));
}

/** The alerts of the fast rules that are pending or firing. */
export async function fastAlerts(): Promise<Alert[]> {
  const { alerts } = await get<{ alerts: Alert[] }>('alerts');
  return alerts.filter(({ labels }) => labels['speed'] === 'fast');
}
