// `npm version` runs this file, which copies the new version from package.json to the Helm chart.
import { readFileSync, writeFileSync } from 'node:fs';

const CHART = 'config/helm/Chart.yaml';
const { version } = JSON.parse(readFileSync('package.json', 'utf8'));
const chart = readFileSync(CHART, 'utf8');
writeFileSync(CHART, chart.replace(/^(version|appVersion): .*$/gm, `$1: ${version}`));
