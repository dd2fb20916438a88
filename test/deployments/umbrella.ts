import { cpSync, mkdirSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { stringify } from 'yaml';
import { PROJECT } from './support.js';

/**
 * Writes a chart that contains ours under the aliases `locks`, `appConfig` and `unused`, and
 * returns its folder.
 */
export function writeUmbrella(parent: string, values: object): string {
  const folder = join(parent, 'umbrella');
  mkdirSync(folder);
  cpSync(join(PROJECT, 'config/helm'), join(folder, 'charts/raftkv'), { recursive: true });
  const dependencies = ['locks', 'appConfig', 'unused'].map((alias) => ({
    name: 'raftkv',
    version: '*',
    alias,
    condition: `${alias}.enabled`,
  }));
  const chart = { apiVersion: 'v2', name: 'umbrella', version: '1.0.0', dependencies };
  writeFileSync(join(folder, 'Chart.yaml'), stringify(chart));
  writeFileSync(join(folder, 'values.yaml'), stringify({ unused: { enabled: false }, ...values }));
  return folder;
}
