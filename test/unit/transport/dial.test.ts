import assert from 'node:assert/strict';
import { promises as dns } from 'node:dns';
import { getEventListeners, once } from 'node:events';
import { type AddressInfo, createServer } from 'node:net';
import { test, type TestContext } from 'node:test';
import { dial, PortClosedError } from '../../../src/transport/dial.js';
import { needs } from '../../support/systems.js';
import { until } from '../../support/until.js';

/** Longer than Node.js gives each address of a host by default. */
const SLOW_MS = 400;
const MAX_ATTEMPTS = 20;

/** Replaces DNS, and the resolver of the system where raftkv uses that. */
function resolveWith(t: TestContext, addresses: () => Promise<string[]>): void {
  t.mock.method(dns.Resolver.prototype, 'resolve4', addresses);
  t.mock.method(dns.Resolver.prototype, 'resolve6', async () => []);
  t.mock.method(dns, 'lookup', async () => (await addresses()).map((address) => ({ address })));
}

test('the first of two addresses may take long to connect', needs('127.0.0.2'), async (t) => {
  const server = createServer().listen(0, '127.0.0.1');
  t.after(() => server.close());
  await once(server, 'listening');
  const { port } = server.address() as AddressInfo;
  // Nobody listens at the second address.
  resolveWith(t, async () => {
    // The connection is open in the meantime, as far as the operating system is concerned.
    setImmediate(() => Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, SLOW_MS));
    return ['127.0.0.1', '127.0.0.2'];
  });
  const closing = new AbortController();
  t.after(() => closing.abort());
  // On a busy machine an attempt may take longer than any limit.
  for (let attempt = 1; ; attempt++) {
    try {
      await dial(`http://peer.test:${port}`, {}, closing.signal);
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
  const { stream } = await dial(url, {}, signal);
  stream.resume();
  await new Promise((resolve) => server.close(resolve));
  await assert.rejects(dial(url, {}, signal), PortClosedError);
  await until('the signal has no listener', () => getEventListeners(signal, 'abort').length === 0);
});

test('closing a client ends an attempt to connect', async (t) => {
  resolveWith(t, () => new Promise(() => undefined));
  const closing = new AbortController();
  const attempt = dial('http://silent.test:2380', {}, closing.signal);
  closing.abort();
  await assert.rejects(attempt, /closed by this member/);
});
