import assert from 'node:assert/strict';
import { test } from 'node:test';
import { Gateway } from '../../../../src/api/gateway/gateway.js';
import { DEFAULT_ACCESS, type HttpAccess } from '../../../../src/api/http/access.js';
import { httpRoutes } from '../../../../src/api/http/routes.js';
import { clientServices } from '../../../../src/api/services.js';
import { silentLogger as logger } from '../../../../src/lib/logger.js';
import { CallMeters } from '../../../../src/rpc/call-meters.js';
import { FakeMember } from '../fake-member.js';
import { ask, MAX_REQUEST_BYTES, serve } from '../server.js';

const member = new FakeMember();
const gateway = new Gateway({
  table: clientServices(member, logger).table,
  maxRequestBytes: MAX_REQUEST_BYTES,
  meters: new CallMeters(),
  logger,
});
const metrics = { contentType: 'text/plain; version=0.0.4', text: async () => 'up 1\n' };

async function serveWith(access: Partial<HttpAccess>): Promise<string> {
  const own = { ...DEFAULT_ACCESS, ownHosts: new Set(['db1.example']), ...access };
  return (
    await serve({
      http: httpRoutes({ member, logger, version: '1', metrics, gateway, access: own }),
    })
  ).hostAndPort;
}

const byDefault = await serveWith({});
const port = byDefault.split(':')[1] ?? '';
const local = `localhost:${port}`;

type Headers = Record<string, string>;
const PUT = 'POST /v3/kv/put';

/** Sends `METHOD PATH` and returns status, headers and text. */
function send(to: string, what: string, headers: Headers) {
  const [method = '', path = ''] = what.split(' ');
  return ask(to, method, path, headers, method === 'POST' ? '{"key":"YQ=="}' : '');
}

/** What browsers add to each request. `Sec-Fetch-*` is only sent to localhost and with TLS. */
const chrome = {
  'user-agent': 'Mozilla/5.0 (X11; Linux x86_64)',
  'accept-language': 'en-US,en;q=0.9',
};
const fetched = (site: string): Headers => ({
  ...chrome,
  'sec-fetch-site': site,
  'sec-fetch-mode': 'cors',
  'sec-fetch-dest': 'empty',
});
const evil = 'https://evil.example';

const rejected: [string, string, Headers, number, string][] = [
  [
    'a write by another site',
    PUT,
    { ...fetched('cross-site'), origin: evil, host: local },
    403,
    `--cors ${evil}`,
  ],
  ['a write without Sec-Fetch-Site', PUT, { ...chrome, origin: evil }, 403, `--cors ${evil}`],
  [
    'a write by a sandboxed frame or a file',
    PUT,
    { ...chrome, origin: 'null' },
    403,
    '--cors null',
  ],
  [
    'a write by a page on another port of this machine',
    PUT,
    { ...fetched('same-site'), origin: 'http://localhost:3000', host: local },
    403,
    '--cors http://localhost:3000',
  ],
  [
    'the preflight for the content type of gRPC-Web',
    'OPTIONS /etcdserverpb.KV/Put',
    { ...chrome, origin: evil, 'access-control-request-headers': 'content-type' },
    403,
    '--cors',
  ],
  [
    'an image or script of another site',
    'GET /metrics',
    { ...fetched('cross-site'), host: local },
    403,
    "--cors '*'",
  ],
  [
    'a frame in another site',
    'GET /metrics',
    {
      ...chrome,
      'sec-fetch-site': 'cross-site',
      'sec-fetch-mode': 'navigate',
      'sec-fetch-dest': 'iframe',
    },
    403,
    '--cors',
  ],
  [
    'a write after DNS rebinding',
    PUT,
    { ...chrome, origin: `http://evil.example:${port}`, host: `evil.example:${port}` },
    421,
    '--host-whitelist evil.example',
  ],
  [
    'a read after DNS rebinding',
    'GET /metrics',
    { ...chrome, host: 'evil.example' },
    421,
    '--host-whitelist',
  ],
  [
    'an unknown path after DNS rebinding',
    'GET /debug/pprof/heap',
    { ...chrome, host: 'evil.example' },
    421,
    '',
  ],
];

for (const [name, what, headers, status, flag] of rejected) {
  test(`rejects ${name}, and names the flag that permits it`, async () => {
    member.asked.length = 0;
    const response = await send(byDefault, what, headers);
    assert.equal(response.status, status);
    assert.ok(response.text.includes(flag), response.text);
    assert.equal(response.headers['access-control-allow-origin'], undefined);
    assert.equal(member.asked.length, 0);
  });
}

const link = { ...chrome, 'sec-fetch-mode': 'navigate', 'sec-fetch-dest': 'document' };
const accepted: [string, string, Headers][] = [
  [
    'a page of this member',
    PUT,
    { ...fetched('same-origin'), origin: `http://${local}`, host: local },
  ],
  [
    'a page of this member, without Sec-Fetch-Site',
    PUT,
    { ...chrome, origin: `http://10.0.0.7`, host: '10.0.0.7' },
  ],
  [
    'a page at an advertised name',
    PUT,
    { ...chrome, origin: 'http://db1.example:1', host: 'DB1.example:1' },
  ],
  [
    'a page at an IPv6 address',
    PUT,
    { ...chrome, origin: 'http://[::1]:2379', host: '[::1]:2379' },
  ],
  // A proxy with TLS in front of the member has replaced the Host header.
  [
    'a page behind a proxy',
    PUT,
    { ...fetched('same-origin'), origin: 'https://db.example', host: '10.0.0.7:2379' },
  ],
  ['an address that the user has typed', 'GET /health', { ...link, 'sec-fetch-site': 'none' }],
  ['a link on another site', 'GET /health', { ...link, 'sec-fetch-site': 'cross-site' }],
  ['curl, with any host name', PUT, { 'user-agent': 'curl/8.5.0', host: 'forwarded.example:80' }],
  [
    'Prometheus',
    'GET /metrics',
    { 'user-agent': 'Prometheus/3.5.0', accept: 'text/plain', host: 'db.svc.local' },
  ],
  ['a probe of Kubernetes', 'GET /livez', { 'user-agent': 'kube-probe/1.34', host: 'any.example' }],
  [
    'the fetch function of Node.js',
    'GET /health',
    { 'user-agent': 'node', 'accept-language': '*', 'sec-fetch-mode': 'cors', host: 'any.example' },
  ],
  ['a preflight without an origin', 'OPTIONS /v3/kv/put', {}],
];

for (const [name, what, headers] of accepted) {
  test(`accepts ${name}`, async () => {
    const response = await send(byDefault, what, headers);
    assert.equal(response.status, 200, response.text);
    assert.equal(response.headers['access-control-allow-origin'], undefined);
  });
}

test("--cors '*' permits all origins, as in etcd", async () => {
  const to = await serveWith({ origins: new Set(['*']) });
  for (const headers of [
    { ...fetched('cross-site'), origin: evil },
    { ...chrome, origin: 'http://evil.example', host: 'evil.example' },
  ]) {
    assert.equal((await send(to, PUT, headers)).status, 200);
    const preflight = await send(to, 'OPTIONS /v3/kv/put', headers);
    assert.equal(preflight.status, 200);
    assert.equal(preflight.headers['access-control-allow-origin'], '*');
    assert.equal(
      preflight.headers['access-control-allow-methods'],
      'POST, GET, OPTIONS, PUT, DELETE',
    );
    assert.equal(
      preflight.headers['access-control-allow-headers'],
      'accept, content-type, authorization',
    );
  }
});

test('--cors permits only the listed origins', async () => {
  const to = await serveWith({ origins: new Set(['https://a.example']) });
  const allowed = await send(to, PUT, { ...fetched('cross-site'), origin: 'https://a.example' });
  assert.equal(allowed.status, 200);
  assert.equal(allowed.headers['access-control-allow-origin'], 'https://a.example');
  assert.equal(allowed.headers['vary'], 'Origin');
  assert.equal((await send(to, PUT, { ...fetched('cross-site'), origin: evil })).status, 403);
});

test('--host-whitelist applies to all clients, as in etcd', async () => {
  const to = await serveWith({ hosts: new Set(['a.example']) });
  for (const host of [
    'a.example',
    'A.example:2379',
    'db1.example',
    'localhost:1',
    '10.0.0.7',
    '[::1]:2379',
  ]) {
    assert.equal((await send(to, PUT, { host })).status, 200, host);
  }
  const refused = await send(to, PUT, { host: 'evil.example:2379' });
  assert.equal(refused.status, 421);
  assert.match(refused.text, /--host-whitelist evil\.example/);
});

test("--host-whitelist '*' accepts any host name from browsers too, but only pages of the member itself", async () => {
  const to = await serveWith({ hosts: new Set(['*']) });
  assert.equal(
    (await send(to, PUT, { ...chrome, origin: 'http://a.example', host: 'a.example' })).status,
    200,
  );
  assert.equal((await send(to, PUT, { ...chrome, origin: evil, host: 'a.example' })).status, 403);
});
