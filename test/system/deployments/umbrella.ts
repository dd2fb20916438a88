import { cpSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { stringify } from 'yaml';
import { VERSION } from '../../../src/lib/version.js';
import { PROJECT, workFolder } from '../../support/programs.js';

/**
 * Writes a chart that contains ours under the aliases `locks`, `appConfig` and `unused`, and
 * returns its folder.
 */
export function writeUmbrella(values: object): string {
  const folder = workFolder('umbrella');
  cpSync(join(PROJECT, 'config/helm'), join(folder, 'charts/raftkv'), { recursive: true });
  const dependencies = ['locks', 'appConfig', 'unused'].map((alias) => ({
    name: 'raftkv',
    version: VERSION,
    alias,
    condition: `${alias}.enabled`,
  }));
  const chart = { apiVersion: 'v2', name: 'umbrella', version: '1.0.0', dependencies };
  writeFileSync(join(folder, 'Chart.yaml'), stringify(chart));
  writeFileSync(join(folder, 'values.yaml'), stringify({ unused: { enabled: false }, ...values }));
  return folder;
}
