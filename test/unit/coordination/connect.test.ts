import assert from 'node:assert/strict';
import { once } from 'node:events';
import { type AddressInfo, createServer, type Socket } from 'node:net';
import { test } from 'node:test';
import { connect } from '../../../src/client.js';

test('connect fails at its timeout if no endpoint can be connected, and names them', async (t) => {
  const sockets: Socket[] = [];
  const silent = createServer((socket) => sockets.push(socket)).listen(0, '127.0.0.1');
  await once(silent, 'listening');
  t.after(() => {
    silent.close();
    for (const socket of sockets) socket.destroy();
  });
  const endpoints = ['127.0.0.1:1', `127.0.0.1:${(silent.address() as AddressInfo).port}`];
  // The error is the same whether the timeout passes before or after the first refusal.
  await assert.rejects(connect({ endpoints, defaultTimeoutMs: 1 }), (error: Error) => {
    assert.equal((error as { code?: string }).code, 'CLIENT_UNREACHABLE');
    for (const endpoint of endpoints) assert.ok(error.message.includes(endpoint), error.message);
    return true;
  });
});

test('connect rejects invalid endpoints, and with the reason of its signal', async () => {
  await assert.rejects(connect({ endpoints: ['nonsense'] }), { code: 'CLIENT_BAD_ENDPOINT' });
  const reason = new Error('given up');
  await assert.rejects(
    connect({ endpoints: ['127.0.0.1:1'], signal: AbortSignal.abort(reason) }),
    reason,
  );
});

test('connect rejects TLS options that mix PEM data and files', async () => {
  const endpoints = ['127.0.0.1:1'];
  const mixed = { ca: 'text', certFile: 'client.pem', keyFile: 'client-key.pem' };
  await assert.rejects(connect({ endpoints, tls: mixed }), /all as PEM data or all as file paths/);
});
