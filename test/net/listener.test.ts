import assert from 'node:assert/strict';
import { linkSync, mkdtempSync, renameSync, rmSync, writeFileSync } from 'node:fs';
import { type AddressInfo, connect } from 'node:net';
import { createServer } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { test } from 'node:test';
import { assertCanListen, listen } from '../../src/net/listener.js';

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
  assert.ok(await canConnect('127.0.0.1', Number(new URL(listener.url).port)));
  listener.stop();
  await listener.destroy();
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

test('replaces the Unix socket of a dead process, but not one in use', async () => {
  const folder = mkdtempSync(join(tmpdir(), 'raftkv-socket-'));
  const path = join(folder, 'a.sock');
  const url = `unix://${path}`;
  const listener = await listen(url, (socket) => socket.end('hello'));
  assert.equal(listener.url, url);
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
    /something else is there/,
  );
  rmSync(folder, { recursive: true });
});
