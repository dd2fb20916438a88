import assert from 'node:assert/strict';
import { once } from 'node:events';
import { linkSync, mkdtempSync, renameSync, rmSync, writeFileSync } from 'node:fs';
import { type AddressInfo, connect } from 'node:net';
import { createServer } from 'node:net';
import { networkInterfaces, tmpdir } from 'node:os';
import { join } from 'node:path';
import { test } from 'node:test';
import { assertCanListen, listen } from '../../../src/net/listener.js';
import { formatRemoteAddress } from '../../../src/net/peer-address.js';
import { needs } from '../../support/systems.js';
import { until } from '../../support/until.js';

const canConnect = (host: string, port: number): Promise<boolean> =>
  new Promise((resolve) => {
    const socket = connect({ host, port });
    socket.once('connect', () => {
      socket.destroy();
      resolve(true);
    });
    socket.once('error', () => resolve(false));
  });

test('localhost means the IPv4 address if it has both kinds', async () => {
  const listener = await listen('http://localhost:0', () => undefined);
  assert.ok(await canConnect('127.0.0.1', listener.port));
  listener.stop();
  await listener.destroy();
});

const hasIpv6 = Object.values(networkInterfaces()).some((addresses) =>
  addresses?.some(({ address }) => address === '::1'),
);

test('0.0.0.0 means both families, and clients keep their addresses', async (t) => {
  const clients: string[] = [];
  const listener = await listen('http://0.0.0.0:0', (socket) =>
    clients.push(formatRemoteAddress(socket)),
  );
  t.after(() => {
    listener.stop();
    return listener.destroy();
  });
  if (!hasIpv6) t.diagnostic('this machine has no IPv6, so only IPv4 is tested');
  for (const host of hasIpv6 ? ['127.0.0.1', '[::1]'] : ['127.0.0.1']) {
    const socket = connect(listener.port, host.replace(/[[\]]/g, ''));
    t.after(() => socket.destroy());
    await once(socket, 'connect');
    await until('the listener has the connection', () => clients.length > 0);
    assert.equal(clients.pop(), `${host}:${socket.localPort}`);
  }
});

test('errors explain why listening failed, and what to do', async () => {
  const holder = createServer().listen(0, '127.0.0.1');
  await new Promise((resolve) => holder.once('listening', resolve));
  const { port } = holder.address() as AddressInfo;
  await assert.rejects(
    listen(`http://127.0.0.1:${port}`, () => undefined),
    /the port is in use .*another port$/,
  );
  await assert.rejects(
    listen('http://no-such-host.invalid:0', () => undefined),
    /host name cannot be resolved/,
  );
  for (const url of [
    '127.0.0.1:1',
    'ftp://127.0.0.1:2380',
    'http://127.0.0.1',
    'http://a:70000',
    'http://a:1/x',
  ]) {
    await assert.rejects(assertCanListen(url), /expected http:\/\/host:port/);
  }
  holder.close();
});

test('rejects a socket whose path the system would cut off', async () => {
  const url = `unix://${join(tmpdir(), `raftkv-${process.pid}-${'long'.repeat(30)}`)}`;
  await assert.rejects(
    assertCanListen(url),
    /may have at most 10\d bytes|no Unix sockets on Windows/,
  );
});

test(
  'replaces the socket of a dead process, but not one in use',
  needs('Unix sockets'),
  async () => {
    const folder = mkdtempSync(join(tmpdir(), 'raftkv-socket-'));
    const path = join(folder, 'a.sock');
    const url = `unix://${path}`;
    const listener = await listen(url, (socket) => socket.end('hello'));
    const said = (await connect({ path }).toArray()) as Buffer[];
    assert.equal(Buffer.concat(said).toString(), 'hello');
    await assert.rejects(
      listen(url, () => undefined),
      /is in use/,
    );
    // As if it had been killed: the socket stays, and nobody listens.
    linkSync(path, `${path}.left`);
    listener.stop();
    await listener.destroy();
    renameSync(`${path}.left`, path);
    const again = await listen(url, () => undefined);
    again.stop();
    await again.destroy();
    writeFileSync(path, 'a file');
    await assert.rejects(
      listen(url, () => undefined),
      /not a socket/,
    );
    rmSync(folder, { recursive: true });
  },
);
