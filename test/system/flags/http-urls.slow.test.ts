import assert from 'node:assert/strict';
import { request } from 'node:http';
import { join } from 'node:path';
import { test } from 'node:test';
import { ask } from '../../unit/api/server.js';
import { freePort } from '../cluster/ports.js';
import { daemons, logLines, options, raftkv } from './daemon.js';

const { folder, place, serving } = daemons();

const b64 = (text: string): string => Buffer.from(text).toString('base64');

test(
  '--listen-client-http-urls: HTTP moves to these URLs, and client URLs serve gRPC only',
  options,
  async () => {
    const lone = await place('apart');
    const pages = `http://127.0.0.1:${await freePort()}`;
    const socket = join(folder, 'pages.sock');
    const member = await serving(lone, [`--listen-client-http-urls=${pages},unix://${socket}`]);
    assert.deepEqual(logLines(member.stderr, 'ready to serve client requests')[0]?.['httpUrls'], [
      pages,
      `unix://${socket}`,
    ]);

    assert.equal((await raftkv([`--endpoints=${lone.endpoint}`, 'put', 'k', 'v'])).stdout, 'OK\n');
    for (const path of ['/health', '/version', '/metrics', '/livez']) {
      assert.equal((await fetch(pages + path)).status, 200, path);
      const misdirected = await fetch(lone.endpoint + path);
      assert.equal(misdirected.status, 421, path);
      assert.match(await misdirected.text(), /--listen-client-http-urls/);
    }
    const body = JSON.stringify({ key: b64('k') });
    const range = await fetch(`${pages}/v3/kv/range`, { method: 'POST', body });
    assert.match(await range.text(), new RegExp(`"value":"${b64('v')}"`));
    assert.equal(
      (await fetch(`${lone.endpoint}/v3/kv/range`, { method: 'POST', body })).status,
      421,
    );
    assert.equal(await statusAt(socket, '/readyz'), 200);
    const wrong = await raftkv([`--endpoints=${pages}`, '--command-timeout=1s', 'get', 'k']);
    assert.notEqual(wrong.code, 0, 'no gRPC where HTTP is');

    member.signal('SIGTERM');
    assert.equal(await member.ended, 0);
  },
);

test(
  '--enable-grpc-gateway=false: no JSON API, but metrics and health checks',
  options,
  async () => {
    const lone = await place('no-gateway');
    await serving(lone, ['--enable-grpc-gateway=false']);
    const range = await fetch(`${lone.endpoint}/v3/kv/range`, { method: 'POST', body: '{}' });
    assert.equal(range.status, 404);
    assert.equal((await fetch(`${lone.endpoint}/health`)).status, 200);
    assert.equal((await fetch(`${lone.endpoint}/metrics`)).status, 200);
  },
);

test(
  '--cors, --host-whitelist: without them, web pages of other sites are rejected on all ports',
  options,
  async () => {
    const lone = await place('browsed');
    const metrics = `http://127.0.0.1:${await freePort()}`;
    const advertised = `--advertise-client-urls=http://db1.example:${lone.client}`;
    const member = await serving(lone, [advertised, `--listen-metrics-urls=${metrics}`]);
    const toStatus = async (url: string, headers: Record<string, string>) =>
      (
        await ask(url.slice('http://'.length), 'GET', '/health', {
          'accept-language': 'en',
          ...headers,
        })
      ).status;
    for (const url of [lone.endpoint, metrics]) {
      assert.equal(await toStatus(url, { origin: 'http://evil.example' }), 403);
      assert.equal(await toStatus(url, { host: 'evil.example' }), 421);
      assert.equal(await toStatus(url, { host: 'db1.example' }), 200);
    }
    member.signal('SIGTERM');
    await member.ended;

    const open = await serving(lone, ['--cors=http://a.example', '--host-whitelist=*']);
    assert.equal(await toStatus(lone.endpoint, { origin: 'http://a.example' }), 200);
    assert.equal(await toStatus(lone.endpoint, { host: 'evil.example' }), 200);
    open.signal('SIGTERM');
    assert.equal(await open.ended, 0);
  },
);

function statusAt(socketPath: string, path: string): Promise<number | undefined> {
  return new Promise((resolve, reject) => {
    request({ socketPath, path, agent: false }, (response) => {
      response.resume();
      resolve(response.statusCode);
    })
      .once('error', reject)
      .end();
  });
}
