// The rules and the dashboard in config/monitoring.
import { readFileSync } from 'node:fs';
import { parse } from 'yaml';

interface Rule {
  readonly alert: string;
  readonly expr: string;
  readonly for?: string;
  readonly annotations: { readonly summary: string; readonly runbook: string };
}

interface Dashboard {
  readonly panels: readonly { readonly targets: readonly { readonly expr: string }[] }[];
}

const read = (name: string): unknown =>
  parse(readFileSync(new URL(`../../../config/monitoring/${name}`, import.meta.url), 'utf8'));

const { groups } = read('alerts.yml') as { groups: { rules: Rule[] }[] };
const { panels } = read('grafana/dashboards/raftkv.json') as Dashboard;

export const RULES: readonly Rule[] = groups.flatMap(({ rules }) => rules);

export const DASHBOARD_QUERIES: readonly string[] = panels.flatMap(({ targets }) =>
  targets.map(({ expr }) => expr),
);
