import assert from 'node:assert/strict';
import { type ChildProcess, spawn, spawnSync } from 'node:child_process';
import { once } from 'node:events';
import { after, before, test } from 'node:test';
import { RemoteClient } from '../../../src/client/remote-client.js';
import { createCoordinator } from '../../../src/coordination/coordinator.js';
import type { Coordinator } from '../../../src/coordination/index.js';
import { until } from '../../support/until.js';
import { Cluster, isInstalled } from '../../system/cluster/harness.js';
import { leadOnce } from './support.js';

/* etcdctl and coordinators wait in the same queue, for one lock and in one election. */

const isThere = spawnSync('etcdctl', ['version']).status === 0;
const skip = !isThere
  ? 'etcdctl is not installed'
  : isInstalled('raftkv')
    ? false
    : 'raftkv is not built';

test('locks and elections are shared with etcdctl', { skip }, async (suite) => {
  let cluster: Cluster;
  let coordinator: Coordinator;
  const children: ChildProcess[] = [];

  before(async () => {
    cluster = await Cluster.start({ program: 'raftkv', members: 1 });
    const client = new RemoteClient({ endpoints: cluster.endpoints });
    coordinator = createCoordinator({ client, ownsClient: true });
  });

  after(async () => {
    for (const child of children) child.kill('SIGKILL');
    await coordinator.close();
    await cluster.destroy();
  });

  const etcdctl = (...args: string[]) => {
    const env = { ...process.env, ETCDCTL_API: '3' };
    const child = spawn('etcdctl', ['--endpoints', cluster.endpoints.join(','), ...args], { env });
    children.push(child);
    let output = '';
    child.stdout.on('data', (chunk: Buffer) => (output += chunk.toString()));
    return { child, output: () => output };
  };

  const inLine = (name: string) => coordinator.keys(`${name}/`);

  await suite.test('we wait for a lock that etcdctl holds, in the order of asking', async () => {
    const first = etcdctl('lock', 'jobs');
    await until('etcdctl has the lock', () => first.output() !== '');
    const [key = ''] = await inLine('jobs');
    assert.equal(first.output().trim(), key);
    await assert.rejects(coordinator.lock('jobs', { waitMs: 0 }), {
      code: 'COORDINATION_TIMEOUT',
    });
    const ours = coordinator.lock('jobs');
    await until('we stand in line', async () => (await inLine('jobs')).length === 2);
    const third = etcdctl('lock', 'jobs');
    await until('etcdctl stands behind us', async () => (await inLine('jobs')).length === 3);
    first.child.kill('SIGINT');
    const lock = await ours;
    assert.equal(third.output(), '');
    assert.ok((await inLine('jobs')).includes(lock.key));
    await lock.release();
    await until('etcdctl has the lock', () => third.output() !== '');
    third.child.kill('SIGINT');
    await once(third.child, 'close');
    assert.deepEqual(await inLine('jobs'), []);
  });

  await suite.test('we follow a leader that etcdctl proclaims, and take over from it', async () => {
    const theirs = etcdctl('elect', 'office', 'theirs');
    const seen: (string | undefined)[] = [];
    const stop = new AbortController();
    const observing = (async () => {
      for await (const leader of coordinator.leader('office', { signal: stop.signal })) {
        seen.push(leader?.value);
      }
    })().catch((thrown: unknown) => assert.equal(thrown, stop.signal.reason));
    await until('we see their leader', () => seen.includes('theirs'));
    const listening = etcdctl('elect', 'office', '--listen');
    let isLeading = false;
    const leading = leadOnce(
      coordinator,
      'office',
      async () => {
        isLeading = true;
        await until('etcdctl sees us', () => listening.output().includes('ours'));
      },
      { value: 'ours' },
    );
    await until('we campaign', async () => (await inLine('office')).length === 2);
    assert.equal(isLeading, false);
    theirs.child.kill('SIGINT');
    await leading;
    await until('we see ourselves', () => seen.includes('ours'));
    stop.abort(new Error('seen enough'));
    await observing;
    listening.child.kill('SIGINT');
  });
});
