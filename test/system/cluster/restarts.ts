/* Clients must not notice graceful restarts. CLUSTER_PROGRAM=etcd shows what etcd's clients see. */
import assert from 'node:assert/strict';
import type { TestContext } from 'node:test';
import { startGo } from '../../../bench/steady.js';
import { connect } from '../../../src/client.js';
import { silentLogger } from '../../../src/lib/logger.js';
import { loadBalancer, Relay } from '../../support/relay.js';
import { until } from '../../support/until.js';
import { auth } from '../../support/wire/etcd-messages.js';
import { bootstrap, Cluster, type MemberProcess, program } from './harness.js';
import { freePort } from './ports.js';
import { Workload } from './workloads.js';

const ROUND_TRIP_MS = 20;
const PAUSE_MS = 40;
const WRITERS = 3;
/** The Go program has the same login. */
export const LOGIN = { username: 'root', password: 'secret' };

interface Report {
  readonly calls: number;
  readonly failures: readonly string[];
}

/** Puts, gets, watches, leads and holds a lock. It repeats no call itself. */
async function startApplication(
  cluster: Cluster,
  name: string,
  endpoints: readonly string[],
  isShort: boolean,
) {
  // The short form shares the machine with other tests. The long form uses the default options.
  const timeout = isShort ? { defaultTimeoutMs: 60_000 } : {};
  const ttl = isShort ? { ttlMs: 60_000 } : {};
  const app = await connect({
    endpoints,
    namespace: `${name}/`,
    logger: silentLogger,
    auth: LOGIN,
    ...timeout,
  });
  const failures: string[] = [];
  const record = (error: unknown) => failures.push(String(error));
  const lock = await app.lock('lock', ttl);
  const terms: AbortSignal[] = [];
  app.lead('leader', ({ signal }) => void terms.push(signal), { onError: record, ...ttl });
  await until('it leads', () => terms.length > 0);
  let seen = 0;
  const watch = async () => {
    for await (const event of app.watch('key', { from: lock.token })) {
      if (event.type !== 'put' || event.entry.version !== ++seen) record('missed an event');
    }
  };
  watch().catch(record);
  const actions = [
    ...Array.from({ length: WRITERS }, () => () => app.put('key', '')),
    () => app.get('key'),
  ];
  const loads = actions.map((action) => new Workload(name, () => action().catch(record), PAUSE_MS));
  const stop = () => Promise.all(loads.map((load) => load.stop()));
  cluster.onDestroy(async () => void (await Promise.all([stop(), app.close()])));
  return {
    progress: () => Promise.all(loads.map((load) => load.progress(10))),
    async finish(): Promise<Report> {
      await stop();
      const last = await app.get('key');
      await until('it has all events', () => seen === last?.version || failures.length > 0);
      if (lock.signal.aborted) record('lost the lock');
      if (terms[0]?.aborted) record('lost the leadership');
      const calls = loads.reduce((sum, { completed }) => sum + completed, 0);
      const report = { calls, failures: [...failures] };
      await app.close();
      return report;
    },
  };
}

async function distantEndpoint(t: TestContext, { clientPort }: MemberProcess): Promise<string> {
  const link = new Relay(clientPort, await freePort());
  link.delayMs = ROUND_TRIP_MS / 2;
  await link.open();
  t.after(() => link.close());
  return link.endpoint;
}

export async function enableAuth(member: MemberProcess): Promise<void> {
  await member.call(auth.userAdd, { name: LOGIN.username, password: LOGIN.password });
  await member.call(auth.userGrantRole, { user: LOGIN.username, role: 'root' });
  await member.call(auth.enable);
}

/** Restarts the leader and a follower in turn, as docs/how-to/upgrade.md advises. */
export async function assertInvisibleRestarts(t: TestContext, restarts: number) {
  const isShort = restarts < 100;
  const cluster = await Cluster.start({
    program,
    bootstrap,
    members: 3,
    extraArgs: ['--bcrypt-cost=4'],
  });
  t.after(() => cluster.destroy());
  await enableAuth(await cluster.leader());
  const endpoints = await Promise.all(cluster.members.map((member) => distantEndpoint(t, member)));
  const balancer = await loadBalancer(endpoints);
  t.after(() => balancer.close());
  const go = isShort ? null : await startGo(cluster, 'restarts', endpoints);
  const direct = await startApplication(cluster, 'direct', endpoints, isShort);
  const balanced = await startApplication(cluster, 'balanced', [balancer.endpoint], isShort);

  for (let count = 0; count < restarts; count++) {
    const leader = await cluster.leaderByMetrics();
    const followers = cluster.members.filter((other) => other !== leader);
    const member = [leader, followers[0], leader, followers[1]][count % 4] as MemberProcess;
    const passes = (path: string) =>
      member.until(`passes ${path}`, async () => (await member.probe(path)).status === 200);
    if (program === 'raftkv') await passes('/can-stop');
    await member.terminate();
    member.start();
    await passes('/readyz');
    await Promise.all([direct.progress(), balanced.progress()]);
  }

  go?.stdin.end();
  const reports: Record<string, Report> = {
    'all endpoints': await direct.finish(),
    'one address': await balanced.finish(),
    ...(go && { Go: JSON.parse(await go.nextLine()) as Report }),
  };
  for (const [name, { calls, failures }] of Object.entries(reports)) {
    t.diagnostic(`${name}: ${failures.length} failures in ${calls} calls`);
  }
  assert.deepEqual(
    Object.entries(reports).flatMap(([name, { failures }]) =>
      failures.map((failure) => `${name}: ${failure}`),
    ),
    [],
  );
}
