/* Real pauses of the event loop, with a member in another process. */
import { test, type TestContext } from 'node:test';
import { setImmediate } from 'node:timers/promises';
import { connect } from '../../../src/client.js';
import { Cluster } from '../../system/cluster/harness.js';

const PAUSE_MS = 6_000;

function pause(): void {
  Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, PAUSE_MS);
}

async function connectToMember(t: TestContext, extraArgs: string[] = []) {
  const cluster = await Cluster.start({ program: 'raftkv', members: 1, extraArgs });
  t.after(() => cluster.destroy());
  return connect({ endpoints: cluster.endpoints });
}

test('a pause that is longer than the timeout fails no call, whether it was sent or not', async (t) => {
  await using coordinator = await connectToMember(t);
  const sent = coordinator.put('sent', '');
  await setImmediate();
  const unsent = [coordinator.put('unsent', ''), coordinator.once('once', () => {})];
  pause();
  await Promise.all([sent, ...unsent]);
});

test('the first put succeeds if the member has closed the connection during a pause', async (t) => {
  await using coordinator = await connectToMember(t, [
    '--grpc-keepalive-interval=1s',
    '--grpc-keepalive-timeout=2s',
  ]);
  pause();
  await coordinator.put('key', 'value');
});
