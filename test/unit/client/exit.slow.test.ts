import assert from 'node:assert/strict';
import { dirname, join } from 'node:path';
import { after, before, test } from 'node:test';
import { RemoteClient } from '../../../src/etcd.js';
import { Cluster } from '../../system/cluster/harness.js';
import { Running } from '../cli/processes.js';

/** Longer than a start takes on a slow machine, and much shorter than the timeouts of the child. */
const PATIENCE_MS = 60_000;
/** No process listens there. */
const NOBODY = '127.0.0.1:1';

let cluster: Cluster;
before(
  async () =>
    (cluster = await Cluster.start({ program: 'raftkv', members: 1, electionTimeoutMs: 100 })),
);
after(() => cluster.destroy());

/** The compiled file, beside this one. */
const script = join(dirname(process.argv[1] ?? ''), 'exit-child.js');

function begin(how: string): Running {
  const args = [how, ...cluster.endpoints, NOBODY];
  return new Running(args, {}, { program: [process.execPath, script] });
}

async function endOf(child: Running): Promise<readonly unknown[]> {
  const late = setTimeout(() => child.signal('SIGKILL'), PATIENCE_MS);
  const how = await child.ended;
  clearTimeout(late);
  return [how, child.stdout, child.stderr];
}

test('a process exits after it has closed its clients, even with pending calls', async () => {
  assert.deepEqual(await endOf(begin('closed')), [0, 'done\n', '']);
});

test('a process exits without closing its clients: idle connections and timers do not keep it alive', async () => {
  assert.deepEqual(await endOf(begin('left')), [0, 'done\n', '']);
});

test('an open watch keeps the process alive', async () => {
  const child = begin('watched');
  const client = new RemoteClient({ endpoints: cluster.endpoints });
  try {
    await child.said(/synced|done/);
    await client.put('w', 'x');
    assert.deepEqual(await endOf(child), [0, 'synced\ndone\n', '']);
  } finally {
    client.close();
    await child.kill();
  }
});
