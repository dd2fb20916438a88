import assert from 'node:assert/strict';
import { test } from 'node:test';
import { listenForHttp } from '../../../../src/api/http/listen.js';
import { httpRoutes, metricsRoutes } from '../../../../src/api/http/routes.js';
import { KvError } from '../../../../src/kv/errors.js';
import { silentLogger } from '../../../../src/lib/logger.js';
import { MemberError } from '../../../../src/member/errors.js';
import { type LogLine, recordingLogger } from '../../lib/recording-logger.js';
import { FakeMember } from '../fake-member.js';
import { ask, atEnd, serve } from '../server.js';

const logLines: LogLine[] = [];
const { member, hostAndPort } = await serve({ logger: recordingLogger(logLines) });

async function get(path: string, method = 'GET'): Promise<[number, string]> {
  const response = await fetch(`http://${hostAndPort}${path}`, { method });
  return [response.status, await response.text()];
}

const timeout = new MemberError('MEMBER_TIMEOUT', 'for people');

const lowDisk = { isLow: true, freeBytes: 1000 };
const states = {
  'is healthy': () => undefined,
  'has no leader': (member) => (member.leaderId = null),
  'has no quorum': (member) => (member.readOutcome = timeout),
  'cannot read': (member) => (member.kvOutcome = timeout),
  'wants a login': (member) => (member.kvOutcome = new KvError('KV_USER_EMPTY', 'for people')),
  'waits for its vote': (member) => (member.isAwaitingVote = true),
  'has little space': ({ disk }) => Object.assign(disk, lowDisk),
  'has little space, but is needed': ({ disk }) => Object.assign(disk, lowDisk, { isNeeded: true }),
} satisfies Record<string, (member: FakeMember) => unknown>;

const HEALTHY = '{"health":"true","reason":""}';
const LATE = 'etcdserver: request timed out';
const LOCAL_CHECKS = '[+]data_corruption ok\n[+]serializable_read ok\n';
const LAST_CHECKS = '[+]non_learner ok\n[+]disk_space ok\n[+]commit ok\n[+]shutdown ok\n';

for (const [state, path, status, text] of [
  ['is healthy', '/health', 200, HEALTHY],
  [
    'is healthy',
    '/readyz?verbose',
    200,
    `${LOCAL_CHECKS}[+]linearizable_read ok\n${LAST_CHECKS}ok\n`,
  ],
  ['waits for its vote', '/livez', 200, 'ok\n'],
  [
    'waits for its vote',
    '/readyz/non_learner',
    503,
    '[-]non_learner failed: waiting to be promoted to a voter\n\n',
  ],
  ['has no leader', '/health', 503, '{"health":"false","reason":"RAFT NO LEADER"}\n'],
  ['has no leader', '/health?serializable=true', 200, HEALTHY],
  ['has no quorum', '/health', 503, `{"health":"false","reason":"RANGE ERROR:${LATE}"}\n`],
  ['has no quorum', '/health?serializable=true', 200, HEALTHY],
  ['has no quorum', '/livez?verbose', 200, '[+]serializable_read ok\nok\n'],
  ['has no quorum', '/livez/serializable_read', 200, 'ok\n'],
  [
    'has no quorum',
    '/readyz',
    503,
    `${LOCAL_CHECKS}[-]linearizable_read failed: ${LATE}\n${LAST_CHECKS}\n`,
  ],
  // As in etcd, excluded checks are not listed, and a single check cannot be excluded.
  [
    'has no quorum',
    '/readyz?exclude=linearizable_read&verbose',
    200,
    `${LOCAL_CHECKS}${LAST_CHECKS}ok\n`,
  ],
  [
    'cannot read',
    '/livez/serializable_read?exclude=serializable_read',
    503,
    `[-]serializable_read failed: ${LATE}\n\n`,
  ],
  ['wants a login', '/livez', 200, 'ok\n'],
  ['wants a login', '/readyz', 200, 'ok\n'],
  ['wants a login', '/health?serializable=true', 200, HEALTHY],
  [
    'has little space',
    '/readyz/disk_space',
    503,
    '[-]disk_space failed: disk almost full, 1000 bytes free\n\n',
  ],
  ['has little space, but is needed', '/readyz', 200, 'ok\n'],
] as const) {
  test(`${path} returns ${status} if the member ${state}`, async () => {
    const served = await serve();
    states[state](served.member);
    const response = await ask(served.hostAndPort, 'GET', path);
    assert.deepEqual([response.status, response.text], [status, text]);
    assert.equal(response.headers['content-type'], 'text/plain; charset=utf-8');
  });
}

test('/version returns an etcd version, and the Server header has the raftkv version', async () => {
  const response = await fetch(`http://${hostAndPort}/version`);
  assert.equal(response.headers.get('content-type'), 'application/json');
  assert.equal(response.headers.get('server'), 'raftkv/1.2.3');
  assert.deepEqual(await response.json(), {
    etcdserver: '3.7.5',
    etcdcluster: '3.7.0',
    storage: '3.7.0',
    raftkv: '1.2.3',
  });
});

test('rejects methods other than GET', async () => {
  for (const path of ['/health', '/livez', '/readyz/serializable_read', '/version']) {
    const response = await fetch(`http://${hostAndPort}${path}`, { method: 'POST' });
    assert.equal(response.status, 405);
    assert.equal(response.headers.get('allow'), 'GET');
    assert.equal(await response.text(), 'Method Not Allowed\n');
  }
});

test('returns 404 for unknown paths', async () => {
  for (const path of [
    '/healthz',
    '/health/x',
    '/readyz/',
    '/readyz/x',
    '/readyz/serializable_read/x',
    '//version',
    '//[',
    '/%',
  ]) {
    assert.deepEqual(await get(path), [404, '404 page not found\n'], path);
  }
});

test('returns 404 for the root, with a list of pages', async () => {
  const [status, text] = await get('/');
  assert.equal(status, 404);
  assert.match(String(text), /^404 page not found\n\n.* \/health, .*\/version\n/);
});

test('accepts an absolute URL as the request target, and headers of almost 64 KiB', async () => {
  assert.equal(
    (await ask(hostAndPort, 'GET', 'http://x/version', { cookie: 'c'.repeat(60_000) })).status,
    200,
  );
});

test('logs an unexpected exception and returns status 500', async () => {
  logLines.length = 0;
  member.status = () => {
    throw new Error('out of ink');
  };
  assert.deepEqual(await get('/health'), [500, 'Internal Server Error\n']);
  assert.equal(logLines[0]?.message, 'http request failed unexpectedly');
});

const routes = { member: new FakeMember(), logger: silentLogger, version: '1.2.3' };
const metrics = { contentType: 'text/plain; version=0.0.4', text: async () => 'up 1\n' };

test('serves /metrics only if metrics are configured', async () => {
  const { hostAndPort } = await serve({ http: httpRoutes({ ...routes, metrics }) });
  const { status, headers, text } = await ask(hostAndPort, 'GET', '/metrics');
  assert.deepEqual([status, headers['content-type'], text], [200, metrics.contentType, 'up 1\n']);
  assert.equal((await ask(hostAndPort, 'HEAD', '/metrics')).status, 200);
  assert.equal((await ask(hostAndPort, 'POST', '/metrics')).status, 405);
  assert.equal((await ask((await serve()).hostAndPort, 'GET', '/metrics')).status, 404);
});

test('the metrics port serves only metrics and probes', async () => {
  const server = await listenForHttp({
    listenUrls: ['http://127.0.0.1:0'],
    http: metricsRoutes({ ...routes, metrics }),
    logger: silentLogger,
  });
  atEnd(() => server.close(0));
  const hostAndPort = (server.addresses[0] as string).slice('http://'.length);
  for (const path of ['/metrics', '/health', '/livez', '/readyz']) {
    assert.equal((await ask(hostAndPort, 'GET', path)).status, 200, path);
  }
  for (const path of ['/version', '/v3/kv/range']) {
    assert.equal((await ask(hostAndPort, 'GET', path)).status, 404, path);
  }
});
