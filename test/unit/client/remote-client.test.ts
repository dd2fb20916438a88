import assert from 'node:assert/strict';
import http2 from 'node:http2';
import { test } from 'node:test';
import { GrpcChannel } from '../../../src/client/grpc-channel.js';
import { RemoteClient } from '../../../src/client/remote-client.js';
import { serve } from '../api/server.js';

/* The client with a gRPC server in the same process. */

/** No process listens on port 1. */
const NOBODY = '127.0.0.1:1';

test('sends writes to the reachable endpoints, and omits an absent range end', async (t) => {
  const unary = t.mock.method(GrpcChannel.prototype, 'unary');
  const client = new RemoteClient({ endpoints: [NOBODY, (await serve()).hostAndPort] });
  t.after(() => client.close());
  for (let count = 0; count < 4; count++) {
    assert.equal((await client.put('k', 'v')).header.revision, 42);
  }
  await client.get('k');
  await client.del('k');
  await client.get('k', { rangeEnd: 'l' });
  // etcd 3.4 treats an empty range end as no upper bound.
  const sent = unary.mock.calls.map((call) => Buffer.from(call.arguments[1]).toString('hex'));
  // The probes of the other endpoint are empty.
  assert.deepEqual(sent.filter(Boolean).slice(-3), ['0a016b', '0a016b', '0a016b12016c']);
});

test('names every endpoint and its error if none can be connected', async (t) => {
  const client = new RemoteClient({ endpoints: [NOBODY, 'no-such-host.invalid:2379'] });
  t.after(() => client.close());
  await assert.rejects(client.put('k', 'v'), {
    code: 'CLIENT_UNREACHABLE',
    maybeApplied: false,
    retryable: true,
    message: /127\.0\.0\.1:1: connection refused; no-such-host\.invalid:2379: this host name/,
  });
});

test('names an error once if several endpoints have it', async (t) => {
  const client = new RemoteClient({ endpoints: [NOBODY, '127.0.0.1:2'] });
  t.after(() => client.close());
  await assert.rejects(client.put('k', 'v'), {
    message: 'no endpoint answers (127.0.0.1:1, 127.0.0.1:2: connection refused)',
  });
});

test('a call without an answer ends at its timeout or with its signal', async (t) => {
  const { member, hostAndPort } = await serve();
  const client = new RemoteClient({ endpoints: [hostAndPort] });
  t.after(() => client.close());
  await client.del('k'); // connects
  member.kvOutcome = 'silence';
  // The clock stands still until the call is sent, so the length of the timeout does not matter.
  const now = performance.now();
  const frozen = t.mock.method(performance, 'now', () => now);
  setImmediate(() => frozen.mock.restore());
  await assert.rejects(client.put('k', 'v', {}, { timeoutMs: 1 }), {
    code: 'CLIENT_TIMEOUT',
    maybeApplied: true,
  });
  const stop = new AbortController();
  const waiting = client.get('k', {}, { signal: stop.signal });
  setImmediate(() => stop.abort());
  await assert.rejects(waiting, { code: 'CLIENT_ABORTED' });
});

test('rejects invalid endpoints at once', () => {
  for (const endpoint of ['localhost', 'unixs:///tmp/x', 'h:p', 'http://', 'a b:1']) {
    assert.throws(
      () => new RemoteClient({ endpoints: [endpoint] }),
      { code: 'CLIENT_BAD_ENDPOINT' },
      endpoint,
    );
  }
  assert.throws(() => new RemoteClient({ endpoints: [] }), { code: 'CLIENT_BAD_ENDPOINT' });
});

// At 1,000 calls per second, a connection uses up its stream IDs in 12 days.
test('calls continue when a connection runs out of stream IDs', async (t) => {
  const connect = t.mock.method(http2, 'connect');
  const client = new RemoteClient({ endpoints: [(await serve()).hostAndPort] });
  t.after(() => client.close());
  await client.put('k', 'v');
  const session = connect.mock.calls[0]?.result as unknown as { setNextStreamID(id: number): void };
  session.setNextStreamID(2 ** 31 - 21);
  for (let count = 0; count < 20; count++) await client.put('k', 'v');
  assert.equal(connect.mock.callCount(), 2);
});
