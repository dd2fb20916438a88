/* Large reads over a real connection. Time advances only with the round trips of a test's link. */
import assert from 'node:assert/strict';
import { once } from 'node:events';
import { createServer, type Http2Session, type ServerHttp2Stream } from 'node:http2';
import type { AddressInfo } from 'node:net';
import { performance } from 'node:perf_hooks';
import { test, type TestContext } from 'node:test';
import { createCoordinator, MaintenanceService, RemoteClient } from '../../../src/etcd.js';
import {
  KVService,
  RangeRequest,
  RangeResponse,
  SnapshotResponse,
} from '../../../src/rpc/generated/etcdserverpb.js';
import { command } from '../cli/in-process.js';

const ROUND_TRIP_MS = 80;
const TOTAL_BYTES = 6_000_000;
const PREFIX_BYTES = 5;
/** etcdctl needs about as many round trips for TOTAL_BYTES. */
const MAX_ROUND_TRIPS = 20;
const SLOW_BYTES_PER_SECOND = 200_000;
const NO_TIMEOUT = { timeoutMs: 3_600_000 };

/** A server that sends, in each round trip, what its link and the client's window allow. */
class DistantServer {
  bytesPerSecond = Infinity;
  roundTrips = 0;
  /** For each round trip, how many bytes the client has allowed to be in flight. */
  readonly windows: number[] = [];
  largestResponseBytes = 0;
  session: Http2Session | undefined;

  constructor(private readonly valueBytes: number) {}

  async answer(stream: ServerHttp2Stream, path: unknown): Promise<void> {
    const session = (this.session = stream.session!);
    const [request] = (await once(stream, 'data')) as [Buffer];
    const response =
      path === KVService.Range.path
        ? this.#range(RangeRequest.decode(request.subarray(PREFIX_BYTES)))
        : SnapshotResponse.encode({ blob: Buffer.alloc(TOTAL_BYTES) });
    this.largestResponseBytes = Math.max(this.largestResponseBytes, response.length);
    let rest = Buffer.concat([Buffer.alloc(PREFIX_BYTES), response]);
    rest.writeUInt32BE(response.length, 1);
    stream.respond({ 'content-type': 'application/grpc' }, { waitForTrailers: true });
    stream.on('wantTrailers', () => stream.sendTrailers({ 'grpc-status': '0' }));
    while (rest.length > 0) {
      // The answer to the first ping may overtake the client's window updates.
      for (let ping = 0; ping < 2; ping++) await new Promise((done) => session.ping(done));
      const { state, remoteSettings } = session;
      const window = Math.min(state.remoteWindowSize!, remoteSettings.initialWindowSize!);
      assert.ok(window > 0, `the connection has stalled: ${JSON.stringify(state)}`);
      this.windows.push(window);
      this.roundTrips++;
      const size = Math.min(window, (this.bytesPerSecond * ROUND_TRIP_MS) / 1000);
      await new Promise((done) => stream.write(rest.subarray(0, size), done));
      rest = rest.subarray(size);
    }
    stream.end();
  }

  /** The keys are `k1`, `k2` and so on. */
  #range({ key, limit }: RangeRequest): Buffer {
    const skipped = Number(/\d+/.exec(key)?.[0] ?? 0);
    const count = TOTAL_BYTES / this.valueBytes - skipped;
    const value = Buffer.alloc(this.valueBytes, 'v');
    const length = Math.min(limit, count);
    const kvs = Array.from({ length }, (_, at) => ({
      key: Buffer.from(`k${skipped + at + 1}`),
      value,
    }));
    return RangeResponse.encode({ header: { revision: 1 }, kvs, count, more: count > limit });
  }
}

async function serve(t: TestContext, valueBytes = 1_000) {
  const server = new DistantServer(valueBytes);
  const startedAt = performance.now();
  t.mock.method(performance, 'now', () => startedAt + server.roundTrips * ROUND_TRIP_MS);
  const listener = createServer();
  listener.on('stream', (stream, headers) => void server.answer(stream, headers[':path']));
  await once(listener.listen(0, '127.0.0.1'), 'listening');
  const endpoint = `127.0.0.1:${(listener.address() as AddressInfo).port}`;
  const client = new RemoteClient({ endpoints: [endpoint], dialTimeoutMs: 60_000 });
  t.after(() => {
    client.close();
    listener.close();
  });
  return {
    server,
    endpoint,
    client,
    list: () => createCoordinator({ client }).list('k', NO_TIMEOUT),
    download: () => client.receive(MaintenanceService.Snapshot, {}, () => undefined),
  };
}

function assertAtMost(value: number, limit: number): void {
  assert.ok(value <= limit, `${value} exceeds ${limit}`);
}

for (const valueBytes of [100, 1_000, 100_000]) {
  test(`list reads 6 MB in few round trips, with values of ${valueBytes} bytes`, async (t) => {
    const { server, list } = await serve(t, valueBytes);
    assert.equal((await list()).length, TOTAL_BYTES / valueBytes);
    assertAtMost(server.roundTrips, MAX_ROUND_TRIPS);
  });
}

test('raftkv get --prefix reads 6 MB in few round trips', async (t) => {
  const { server, endpoint } = await serve(t);
  const flags = [`--endpoints=${endpoint}`, '--command-timeout=1h', '--dial-timeout=1m'];
  const { stdout } = await command(['get', '--prefix', 'k', ...flags]);
  assert.ok(stdout.includes('k6000\n'));
  assertAtMost(server.roundTrips, MAX_ROUND_TRIPS);
});

test('a stream receives 6 MB in few round trips, even after a reconnection', async (t) => {
  const { server, client, download } = await serve(t);
  await download();
  assertAtMost(server.roundTrips, MAX_ROUND_TRIPS);
  await new Promise<void>((done) => server.session!.close(done));
  await client.get('k', { limit: 1 }, { ...NO_TIMEOUT, waitForReady: true });
  const before = server.roundTrips;
  await download();
  assertAtMost(server.roundTrips - before, MAX_ROUND_TRIPS);
});

test('on a slow link, the bytes in flight and each page take about a second at most', async (t) => {
  const { server, list } = await serve(t);
  server.bytesPerSecond = SLOW_BYTES_PER_SECOND;
  await list();
  assertAtMost(Math.max(...server.windows), SLOW_BYTES_PER_SECOND);
  assertAtMost(server.largestResponseBytes, 1.1 * SLOW_BYTES_PER_SECOND);
});

test('the window shrinks when the link becomes slow, and grows when it recovers', async (t) => {
  const { server, download } = await serve(t);
  await download();
  server.bytesPerSecond = SLOW_BYTES_PER_SECOND;
  // HTTP/2 cannot take back what the client has already allowed, so the server uses that up first.
  await download();
  await download();
  assertAtMost(server.windows.at(-1)!, SLOW_BYTES_PER_SECOND);
  server.bytesPerSecond = Infinity;
  const before = server.roundTrips;
  await download();
  assertAtMost(server.roundTrips - before, MAX_ROUND_TRIPS);
});
