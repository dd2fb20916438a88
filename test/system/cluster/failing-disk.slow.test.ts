import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import { test, type TestContext } from 'node:test';
import { beforeSecondSignal } from '../../support/signals.js';
import { methods } from '../../support/wire/etcd-messages.js';
import { callOnce, TEST_TIMEOUT_MS } from './harness.js';
import { type Replica, Replicas } from './replicas.js';
import { addWithSlowDisks, delaySyncs, FAILING, FOR_EVER_MS, whyNoSlowDisk } from './slow-disk.js';

const options = { skip: whyNoSlowDisk(), timeout: TEST_TIMEOUT_MS };

/** A cluster of one member, whose standard output and error are a file on the same disk. */
async function startWithLogFile(t: TestContext): Promise<{ member: Replica; log: () => string }> {
  const replicas = await Replicas.prepare(t, ['--voters=1', '--shutdown-grace=5m']);
  const [member] = (await addWithSlowDisks(replicas, 1)) as [Replica];
  await member.terminate();
  const path = `${member.dataDir}.log`;
  member.under = ['sh', '-c', `exec "$@" >${path} 2>&1`, 'sh', ...member.under];
  await replicas.run([member]);
  return { member, log: () => readFileSync(path, 'utf8') };
}

test('a member exits after a failed sync, even with its log on that disk', options, async (t) => {
  const { member, log } = await startWithLogFile(t);
  delaySyncs(member, FAILING);
  await assert.rejects(callOnce(member.clientPort, methods.put, { key: 'k' }));
  assert.equal(await member.ended(), 1, log());
  assert.match(log(), /member failed, exiting/);
});

test('a second signal ends a member whose disk hangs', options, async (t) => {
  const { member, log } = await startWithLogFile(t);
  delaySyncs(member, FOR_EVER_MS);
  await assert.rejects(callOnce(member.clientPort, methods.put, { key: 'k' }));
  void member.terminate();
  await member.until('begins to stop', () => log().includes('stopping member'));
  await beforeSecondSignal();
  void member.terminate();
  assert.equal(await member.ended(), 'SIGKILL', log());
});
