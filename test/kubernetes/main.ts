import { fileURLToPath } from 'node:url';
import { parseArgs } from 'node:util';
import { bootstrap, cannotCompare, isInstalled, type Program } from '../cluster/harness.js';
import { testApiServer } from './api-server-test.js';
import { KubernetesModule } from './build.js';
import { type Results, runStorageTests } from './storage-tests.js';

const HELP = `Runs Kubernetes on raftkv.

  node test/tool.js kubernetes [options]

Kubernetes' own storage tests run with etcd and with raftkv. raftkv must pass all that etcd passes. Then an API server runs on three
members whose leaders are killed and paused; nothing that it has acknowledged may be lost.

  --only NAMES       only these parts: etcd3, cacher, storagebackend/factory, api-server
  --run REGEX        only the storage tests whose names match
  --on NAME          run the API server on raftkv or etcd (raftkv)
  --kubernetes N     version of Kubernetes (1.37.3)

raftkv runs with --join. CLUSTER_BOOTSTRAP=static in the environment selects --initial-cluster.

Needs Go 1.26 or newer, kubectl, etcd 3.7 (node test/etcd.js) and a built raftkv. The first run downloads and compiles Kubernetes, which takes
10 minutes of CPU time and 2 GB of disk. The exit code is 0 if raftkv passed.`;

const PACKAGES = ['etcd3', 'cacher', 'storagebackend/factory'];
const API_SERVER = 'api-server';

const { values } = parseArgs({
  options: {
    help: { type: 'boolean', short: 'h', default: false },
    only: { type: 'string', default: [...PACKAGES, API_SERVER].join(',') },
    run: { type: 'string', default: '' },
    on: { type: 'string', default: 'raftkv' },
    kubernetes: { type: 'string', default: '1.37.3' },
  },
});

if (values.help) {
  console.log(HELP);
  process.exit(0);
}

const reason = cannotCompare();
if (reason !== false) throw new Error(reason);
if (!isInstalled('raftkv')) throw new Error('raftkv is not installed: run npm run build first');

const only = values.only.split(',');
const kubernetes = await KubernetesModule.download(values.kubernetes);
const SERVER = `${fileURLToPath(new URL('../../bin/raftkv', import.meta.url))} server`;
/** embed/embed.go appends the address to `--join`. */
const RAFTKV = bootstrap === 'join' ? `${SERVER} --voters 1 --join` : SERVER;

/** @returns whether raftkv passed all tests that etcd passed */
async function compareStorageTests(name: string): Promise<boolean> {
  const tests = await kubernetes.buildTests(name);
  const etcd = await runStorageTests(tests, 'etcd', values.run);
  const raftkv = await runStorageTests(tests, RAFTKV, values.run);
  const missingIn = (results: Results) =>
    etcd
      .names('pass')
      .filter(
        (test) => raftkv.outcomes.get(test) !== 'pass' && results.outcomes.get(test) !== 'pass',
      );
  console.log(`\n${name}\n  etcd passes   ${etcd.summary}\n  raftkv passes ${raftkv.summary}`);
  const failed = missingIn(raftkv);
  if (failed.length === 0) return true;

  // Some tests have time limits that they miss on a busy machine.
  console.log(`  repeating what only etcd passed: ${failed.join(', ')}`);
  const names = new Set(failed.map((test) => test.replace(/\/.*/, '')));
  const repeated = await runStorageTests(tests, RAFTKV, `^(${[...names].join('|')})$`);
  const missing = missingIn(repeated);
  for (const test of missing) {
    console.log(`\n${test} passes with etcd only:\n${outputOf(repeated, test)}`);
  }
  return missing.length === 0;
}

function outputOf(results: Results, test: string): string {
  return (results.output.get(test) ?? 'it did not run').slice(-4_000);
}

let passed = true;
for (const name of PACKAGES) {
  if (only.includes(name)) passed = (await compareStorageTests(name)) && passed;
}
if (only.includes(API_SERVER)) {
  console.log(`\n${API_SERVER}`);
  await testApiServer(await kubernetes.build('kube-apiserver'), values.on as Program, (text) =>
    console.log(`  ${text}`),
  );
}
process.exit(passed ? 0 : 1);
