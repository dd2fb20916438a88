import assert from 'node:assert/strict';
import { cp, rm } from 'node:fs/promises';
import { test, type TestContext } from 'node:test';
import { ignoreReason } from '../../../src/client/errors.js';
import { LockService, RemoteClient } from '../../../src/etcd.js';
import { type Server, startServer } from '../../../src/server/server.js';
import { until } from '../../support/until.js';
import { loadConfig } from '../config/load.js';
import { type LogLine, recordingLogger } from '../lib/recording-logger.js';
import { temporaryDirectory } from '../storage/fixtures.js';

const FLAG = '--force-new-cluster';

/** Runs members in this process. Each name has a data directory and a peer socket. */
async function machines(t: TestContext) {
  const directory = await temporaryDirectory();
  const running: Server[] = [];
  const stopAll = () => Promise.all(running.splice(0).map((server) => server.stop()));
  t.after(() => stopAll().then(() => rm(directory, { recursive: true })));
  const dataOf = (name: string) => `${directory}/${name}`;
  const urlOf = (name: string) => `unix://${directory}/${name}.sock`;
  const start = async (name: string, ...flags: string[]) => {
    const args = [
      `--name=${name}`,
      `--data-dir=${dataOf(name)}`,
      `--listen-peer-urls=${urlOf(name)}`,
      `--initial-advertise-peer-urls=${urlOf(name)}`,
      '--listen-client-urls=http://127.0.0.1:0',
      '--heartbeat-interval=100',
      '--election-timeout=1000',
      '--unsafe-no-fsync',
      ...flags,
    ];
    const { config } = await loadConfig({ args, environment: {}, stderrIsTerminal: false });
    const lines: LogLine[] = [];
    const failures: Error[] = [];
    const onFailure = (error: Error) => void failures.push(error);
    const server = await startServer(config, recordingLogger(lines), { onFailure });
    running.push(server);
    return { server, lines, failures };
  };
  return { start, stopAll, dataOf, urlOf };
}

test('a repaired copy at the address of a peer stops no member while its original runs', async (t) => {
  const { start, stopAll, dataOf, urlOf } = await machines(t);
  const names = [...'abc'];
  const cluster = `--initial-cluster=${names.map((name) => `${name}=${urlOf(name)}`).join()}`;
  const first = await Promise.all(names.map((name) => start(name, cluster)));
  await until('all have the timeline', async () =>
    first.every(({ server }) => server.member.identity.timeline.id !== 0n),
  );
  await Promise.all(first.map(({ server }) => server.ready));
  await stopAll();
  await rm(dataOf('c'), { recursive: true });
  await cp(dataOf('a'), dataOf('c'), { recursive: true });
  await start('c', cluster, FLAG);

  const a = await start('a', cluster);
  const b = await start('b', cluster);
  const hasMetCopy = ({ lines }: typeof a) =>
    lines.some(({ fields }) => String(fields['reason']).includes('was repaired without'));
  await until('both have met the copy', async () => [a, b].every(hasMetCopy));
  let isReady = false;
  void Promise.all([a.server.ready, b.server.ready]).then(() => (isReady = true));
  const failures = () => [...a.failures, ...b.failures];
  await until('both are ready, or one has stopped', async () => isReady || failures().length > 0);
  assert.deepEqual(failures(), []);

  await a.server.stop();
  await until('b takes the copy for a repair', async () => b.failures.length > 0);
  assert.match(String(b.failures[0]), /the cluster was repaired without this member/);
});

test('a leftover flag has no effect after the replica has joined another cluster', async (t) => {
  const { start, stopAll, urlOf } = await machines(t);
  const join = (...names: string[]) => [`--join=${names.map(urlOf).join()}`, '--voters=1'];
  const a = await start('a', ...join('a'));
  await a.server.ready;
  await stopAll();
  await (
    await start('a', ...join('a'), FLAG)
  ).server.ready;
  await (
    await start('b', ...join('a'))
  ).server.ready;
  await stopAll();

  const { clusterId } = (await start('b', ...join('b'), FLAG)).server.member;
  const { server } = await start('a', ...join('b'), FLAG);
  await until('a has joined b', async () => server.member.clusterId === clusterId);
  await server.ready;
  await stopAll();
  assert.equal((await start('a', ...join('b'), FLAG)).server.member.clusterId, clusterId);
});

test('a stop reports that it cancels an accepted repair, but not a completed one', async (t) => {
  const { start } = await machines(t);
  const cancellations = (lines: LogLine[]) =>
    lines.filter(({ message }) => message.startsWith('cancelled the repair')).length;
  const cancelled = await start('a');
  const { clusterId } = cancelled.server.member;
  cancelled.server.member.repair.restart();
  await cancelled.server.stop();
  assert.equal(cancellations(cancelled.lines), 1);

  const { server, lines } = await start('a');
  assert.equal(server.member.clusterId, clusterId);
  server.member.repair.restart();
  await until('the repair', async () => server.member.clusterId !== clusterId);
  await server.stop();
  assert.equal(cancellations(lines), 0);
});

test('the Lock service gives no token again that is older than a repair', async (t) => {
  const { start, stopAll, urlOf } = await machines(t);
  const lock = async (...flags: string[]) => {
    const listeners = [
      `--listen-client-urls=${urlOf('c')}`,
      `--advertise-client-urls=${urlOf('c')}`,
    ];
    const { server } = await start('a', ...listeners, ...flags);
    await server.ready;
    const client = new RemoteClient({ endpoints: [urlOf('c')] });
    await client.leaseGrant(600, 7n).catch(ignoreReason('LEASE_EXISTS'));
    await client.call(LockService.Lock, { name: 'x', lease: 7n });
    const { kvs } = await client.get('x/7');
    client.close();
    await stopAll();
    return kvs[0]!.createRevision;
  };
  const first = await lock();
  assert.equal(await lock(), first);
  const afterRepair = await lock(FLAG);
  assert.ok(afterRepair > first);
  assert.equal(await lock(), afterRepair);
});
