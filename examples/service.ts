/*
 * A Fastify service whose replicas coordinate without a separate server. A scheduled job runs on
 * one replica at a time, the tenants are divided among the replicas, and all replicas see the same
 * feature flags. To run three replicas:
 *
 *   export PEERS=127.0.0.1:7001,127.0.0.1:7002,127.0.0.1:7003
 *   PORT=3001 DATA_DIR=data/1 PEER_URL=http://127.0.0.1:7001 npx tsx examples/service.ts &
 *   PORT=3002 DATA_DIR=data/2 PEER_URL=http://127.0.0.1:7002 npx tsx examples/service.ts &
 *   PORT=3003 DATA_DIR=data/3 PEER_URL=http://127.0.0.1:7003 npx tsx examples/service.ts &
 *
 * When `curl localhost:3001/readyz` succeeds, set a flag, read it, and list a replica's work:
 *
 *   curl -X PUT localhost:3001/flags/new-checkout --json true
 *   curl localhost:3002/checkout
 *   curl localhost:3003/work
 *
 * On several machines all replicas have the same settings: DATA_DIR, PEERS=api-headless:2380 and
 * PEER_SECRET. The secret (openssl rand -hex 32) authenticates the replicas and encrypts their
 * traffic. If the data may be lost when all replicas stop, set TEMPORARY=true instead of DATA_DIR.
 * The folder kubernetes has an image and a manifest for this service.
 */
import { once } from 'node:events';
import { setTimeout as sleep } from 'node:timers/promises';
import Fastify from 'fastify';
import { type AssignedItem, type JobRun, json, startNode } from 'raftkv';

const { PORT = 3000, DATA_DIR, TEMPORARY, PEERS = '', PEER_URL, PEER_SECRET, ZONE } = process.env;
const { SCHEDULE = '* * * * *', REPORT_MS = 20_000, TENANTS = 'a,b,c,d,e,f' } = process.env;

const app = Fastify({ logger: true });

// Handle signals before the start, which can wait for a long time. The first process of a container
// ignores a signal for which it has no handler.
const stopping = new AbortController();
const signalled = new Promise((resolve) => process.on('SIGTERM', resolve).on('SIGINT', resolve));
void signalled.then(async () => {
  // Under `npm start`, one signal can arrive twice. Only a later Ctrl-C ends the process at once.
  setTimeout(() => process.removeAllListeners('SIGINT'), 500).unref();
  if (app.server.listening) await app.close(); // waits for requests
  stopping.abort();
});

try {
  const node = await startNode({
    dataDir: DATA_DIR,
    temporary: TEMPORARY === 'true' && 'example-service',
    cluster: { discover: PEERS.split(','), secret: PEER_SECRET, zone: ZONE },
    ...(PEER_URL && { listenPeerUrls: [PEER_URL] }),
    logger: app.log.child({ part: 'raftkv' }),
    // Cancels the start, or closes the node: it waits for running work, and hands over its vote.
    signal: stopping.signal,
  });
  await node.ready({ timeoutMs: Infinity });
  const coordinator = node.coordinator();

  // Requests read the flags from memory. A watch keeps the copy of each replica up to date.
  const storedFlags = coordinator.namespace('flags/', { codec: json<boolean>() });
  const flags = await storedFlags.mirror('', {
    onStale: (isStale) =>
      app.log.warn(isStale ? 'the flags may be old' : 'the flags are up to date'),
  });

  app.get('/checkout', () => ({ checkout: flags.get('new-checkout') ? 'new' : 'old' }));
  app.put<{ Params: { name: string }; Body: boolean }>(
    '/flags/:name',
    { schema: { body: { type: 'boolean' } } },
    ({ params, body }) => storedFlags.put(params.name, body),
  );

  // Each tick runs on one replica, and only one tick runs at a time. Every report is needed, so
  // all ticks that were missed during an outage run later. If an attempt throws, hangs, crashes or
  // is interrupted by a deploy, the tick runs again. Failures go to the logger.
  const reports = coordinator.job('reports', { cron: SCHEDULE, timezone: 'UTC' }, sendReport, {
    catchUp: 'all',
    maxRunMs: 5 * 60_000,
    backoffMs: 1_000,
  });

  // Each tenant is assigned to one replica, and moves only after serveTenant has returned.
  const tenants = coordinator.assign('tenants', TENANTS.split(','), serveTenant);

  app.get('/work', async () => ({ tenants: tenants.owned, reports: await reports.status() }));

  // The port opens only now, so a deploy waits until this replica is a full member.
  app.get('/readyz', () => 'ok');
  const host = PEER_URL ? 'localhost' : '0.0.0.0';
  await app.listen({ port: Number(PORT), host, signal: stopping.signal });
} catch (error) {
  if (!stopping.signal.aborted) throw error;
}

async function sendReport({ tick, signal }: JobRun): Promise<void> {
  app.log.info({ tick }, 'sending the report');
  try {
    await sleep(Number(REPORT_MS), undefined, { signal });
    app.log.info({ tick }, 'sent the report');
  } catch (error) {
    app.log.info({ tick }, 'interrupted the report');
    throw error; // returning normally would mark the tick as done
  }
}

async function serveTenant({ item: tenant, signal, token }: AssignedItem): Promise<void> {
  app.log.info({ tenant, token }, 'serving the tenant');
  await once(signal, 'abort');
  app.log.info({ tenant, token }, 'released the tenant');
}
