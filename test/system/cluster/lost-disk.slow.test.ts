/* lost-disk.nightly.test.ts has the longer cases. */
import { test } from 'node:test';
import { TEST_TIMEOUT_MS } from './harness.js';
import {
  again,
  assertRefused,
  assertServes,
  DATA_LOST,
  grow,
  loseDisk,
  start,
} from './lost-disk.js';

const options = { timeout: TEST_TIMEOUT_MS };

test('the first member of a grown cluster stops if its directory is empty', options, async (t) => {
  const cluster = await start(t, 1);
  await grow(cluster, 'm2');
  await assertRefused(await loseDisk(cluster, 'm1'), DATA_LOST);
});

test('a member without data refuses options that would make it start alone', options, async (t) => {
  const cluster = await start(t, 1);
  await cluster.member('m1').terminate();
  const withData = again(cluster, cluster.member('m1'), /^--initial-cluster/);
  withData.start(['--allow-bootstrap=false']);
  await assertServes(withData);
  await assertRefused(await loseDisk(cluster, 'm1'), /--join is empty/, ['--join=']);
  const forbidden = ['--allow-bootstrap=false'];
  await assertRefused(await loseDisk(cluster, 'm1'), /--allow-bootstrap is false/, forbidden);
});
