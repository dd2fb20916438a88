import assert from 'node:assert/strict';
import dns from 'node:dns';
import { getEventListeners, once } from 'node:events';
import { type AddressInfo, createServer } from 'node:net';
import { test } from 'node:test';
import { dial, PortClosedError } from '../../src/transport/dial.js';
import { until } from '../until.js';

/** Longer than Node.js gives each address of a host by default. */
const SLOW_MS = 400;
const MAX_ATTEMPTS = 20;

test('the first of two addresses may take long to connect', async (t) => {
  const server = createServer().listen(0, '127.0.0.1');
  t.after(() => server.close());
  await once(server, 'listening');
  const { port } = server.address() as AddressInfo;
  // Nobody listens at the second address.
  const addresses = ['127.0.0.1', '127.0.0.2'].map((address) => ({ address, family: 4 }));
  const lookup = (
    _host: string,
    _options: object,
    found: (error: null, all: object) => void,
  ): void => {
    setImmediate(() => {
      found(null, addresses);
      // The connection is open in the meantime, as far as the operating system is concerned.
      Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, SLOW_MS);
    });
  };
  t.mock.method(dns, 'lookup', lookup as typeof dns.lookup);
  const closing = new AbortController();
  t.after(() => closing.abort());
  // On a busy machine an attempt may take longer than any limit.
  for (let attempt = 1; ; attempt++) {
    try {
      await dial(`http://peer.test:${port}`, {}, null, closing.signal);
      return;
    } catch (thrown) {
      if (attempt === MAX_ATTEMPTS) assert.fail(thrown as Error);
    }
  }
});

test('nothing remains in memory of connections that failed or were closed', async () => {
  const server = createServer((socket) => socket.destroy()).listen(0, '127.0.0.1');
  await once(server, 'listening');
  const url = `http://127.0.0.1:${(server.address() as AddressInfo).port}`;
  const { signal } = new AbortController();
  const { stream } = await dial(url, {}, null, signal);
  stream.resume();
  await new Promise((resolve) => server.close(resolve));
  await assert.rejects(dial(url, {}, null, signal), PortClosedError);
  await until('the signal has no listener', () => getEventListeners(signal, 'abort').length === 0);
});

test('closing a client ends an attempt to connect', async (t) => {
  const lookup = (): void => undefined; // never answers
  t.mock.method(dns, 'lookup', lookup as unknown as typeof dns.lookup);
  const closing = new AbortController();
  const attempt = dial('http://peer.test:2380', {}, null, closing.signal);
  closing.abort();
  await assert.rejects(attempt, /closed by this member/);
});
