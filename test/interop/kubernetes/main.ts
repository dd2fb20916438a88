import assert from 'node:assert/strict';
import { parseArgs } from 'node:util';
import { cannotCompare } from '../../system/cluster/harness.js';
import { isBuilt } from '../../unit/cli/raftkv.js';
import { testApiServer } from './api-server-test.js';
import { buildApiServer, prepareModule } from './build.js';
import { compareStorageTests } from './storage-tests.js';

const HELP = `Runs Kubernetes on raftkv.

  node scripts/tool.js test/interop/kubernetes [options]

Kubernetes' own storage tests run with etcd and with raftkv. raftkv must pass all that etcd passes. Then an API server runs on three
members whose leaders are killed and paused; nothing that it has acknowledged may be lost.

  --only NAMES       only these parts: etcd3, cacher, storagebackend/factory, api-server
  --run REGEX        only the storage tests whose names match

raftkv runs with --join. CLUSTER_BOOTSTRAP=static in the environment selects --initial-cluster.
CLUSTER_PROGRAM=etcd runs the API server on etcd.

Needs Go 1.27 or newer, kubectl, etcd 3.7 (node scripts/etcd.js) and a built raftkv. The first run downloads and compiles Kubernetes, which takes
10 minutes of CPU time and 2 GB of disk. The exit code is 0 if raftkv passed.`;

const { values } = parseArgs({
  options: {
    help: { type: 'boolean', short: 'h' },
    only: { type: 'string', default: 'etcd3,cacher,storagebackend/factory,api-server' },
    run: { type: 'string', default: '' },
  },
});

if (values.help) {
  console.log(HELP);
} else {
  assert.equal(cannotCompare(), false);
  assert.ok(isBuilt, 'run npm run build first');
  await prepareModule();
  for (const part of values.only.split(',')) {
    console.log(part);
    if (part === 'api-server') await testApiServer(await buildApiServer());
    else await compareStorageTests(part, values.run);
  }
}
process.exit();
