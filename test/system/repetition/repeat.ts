import assert from 'node:assert/strict';
import { getEventListeners } from 'node:events';
import { test, type TestContext } from 'node:test';
import { getHeapCodeStatistics } from 'node:v8';
import { Client } from '@grpc/grpc-js';
import { GrpcChannel } from '../../../src/client/grpc-channel.js';
import { type Coordinator, createCoordinator, RemoteClient } from '../../../src/etcd.js';
import { loadBalancer } from '../../support/relay.js';
import { until } from '../../support/until.js';
import { bufferBytes, heapBytes } from '../../unit/api/heap.js';
import { Log } from '../../unit/coordination/support.js';
import { Cluster } from '../cluster/harness.js';

/** Concurrent callers share the syncs of the disk, which makes the tests several times faster. */
const CALLERS = 20;
const WARM_UP = 500;
/** With 10,000 repetitions, this detects a leak of 150 bytes per call. */
export const MAX_GROWTH_BYTES = 1_500_000;
const TIMEOUT_MS = 60_000;
/** How often the machine may stall for a second during one test. */
const MAX_STALLS = 3;
// These two are not imported, so that a change of the client cannot loosen the check.
const RESETS_PER_CONNECTION = 100;
const WATCH_IDLE_MS = 500;
/** The client waits twice as long before it resets a cancelled call. A stall only adds to that. */
const EARLY_RESET_MS = 500;
/** The end of the frame with which Node.js gives up a connection: GOAWAY, ENHANCE_YOUR_CALM. */
const GOAWAY = Buffer.from('070000000000' + '00000000' + '0000000b', 'hex');
const GAUGES = [
  'raftkv_lease_active',
  'etcd_debugging_mvcc_watcher_total',
  'etcd_debugging_mvcc_watch_stream_total',
];

export interface Scene {
  readonly coordinator: Coordinator;
  readonly client: RemoteClient;
  /** A name that no concurrent caller uses. */
  readonly name: string;
  /** A signal that all calls share, and that never fires. */
  readonly signal: AbortSignal;
}

/** What to repeat, by title. */
export type Cases = Record<string, (scene: Scene) => Promise<unknown>>;

/**
 * Repeats each case over one connection to a real member, and checks that nothing is left behind.
 * @param mayReconnect whether the cases reset HTTP/2 streams, so that the client replaces its
 *   connection from time to time
 */
export function repeat(times: number, cases: Cases, mayReconnect = false): void {
  for (const [title, play] of Object.entries(cases)) {
    test(`${title}, ${times} times`, async (t) => {
      const cluster = await Cluster.start({ program: 'raftkv', members: 1 });
      t.after(() => cluster.destroy());
      const balancer = await loadBalancer(cluster.endpoints);
      balancer.onConnection = ({ caller }) =>
        caller.on('data', (sent) => assert.ok(!sent.includes(GOAWAY), 'the connection has died'));
      // On a slow machine, a release can time out, and the client then looks for another member.
      const searches = countSearches(t);
      const slowSharedGets = countSlowSharedGets(t);
      const earlyResets = countEarlyResets(t);
      const client = new RemoteClient({
        endpoints: [balancer.endpoint],
        commandTimeoutMs: TIMEOUT_MS,
      });
      t.after(() => client.close());
      t.after(() => balancer.close());
      const logger = new Log();
      const coordinator = createCoordinator({ client, logger, defaultTimeoutMs: TIMEOUT_MS });
      const { signal } = new AbortController();
      const run = async (left: number): Promise<number> => {
        const callers = Array.from({ length: CALLERS }, async (_, caller) => {
          const name = `${title}/${caller}.`;
          while (left-- > 0) await play({ coordinator, client, name, signal });
        });
        await Promise.all(callers);
        return dataBytes();
      };

      await client.status({ waitForReady: true });
      const startedAt = performance.now();
      const usedBytes = await run(WARM_UP);
      await run(times);
      await until('the memory is freed', async () => (await run(0)) < usedBytes + MAX_GROWTH_BYTES);
      // A renewal resolves just before its stream ends, so allow for one round trip.
      await client.put('alive', '');
      assert.deepEqual(getEventListeners(signal, 'abort'), []);
      await until('no watch is left', () => areZero(cluster, GAUGES.slice(1)));
      await coordinator.close();
      await until('no lease is left', () => areZero(cluster, GAUGES));
      assert.deepEqual(unexpectedLines(logger), []);
      await client.put('alive', '');
      await until('one connection is open', () => balancer.callers.size === 1);
      if (!mayReconnect && searches() === 0) {
        const idleResets = await maxIdleResets(cluster, performance.now() - startedAt);
        // A cancelled call is also reset if a stall delays its response.
        const resets = idleResets + slowSharedGets() + MAX_STALLS * CALLERS;
        const replaced = balancer.accepted - 1;
        assert.ok(
          replaced <= resets / RESETS_PER_CONNECTION,
          `${replaced} new connections, but at most ${resets} expected resets`,
        );
        // A stall can also delay a shared get whose timer is already running.
        const early = idleResets + slowSharedGets() + MAX_STALLS;
        assert.ok(earlyResets() <= early, `${earlyResets()} early resets, but at most ${early}`);
      }
    });
  }
}

/** Counts the searches for another member. A mock would keep every call in memory. */
function countSearches(t: TestContext): () => number {
  const reconnect = Reflect.get(GrpcChannel.prototype, 'reconnect');
  let count = 0;
  GrpcChannel.prototype.reconnect = function (onReplaced, holdMs) {
    count++;
    reconnect.call(this, onReplaced, holdMs);
  };
  t.after(() => (GrpcChannel.prototype.reconnect = reconnect));
  return () => count;
}

/**
 * Counts the shared gets that the client resets because they are slow. On a busy machine, this
 * happens to the lookup of a lock's holder, which has a short timeout of its own.
 */
function countSlowSharedGets(t: TestContext): () => number {
  const unary = Reflect.get(GrpcChannel.prototype, 'unary');
  let count = 0;
  GrpcChannel.prototype.unary = function (call, request) {
    if (call.resetsAtOnce && call.path.endsWith('/Txn') && call.timeoutMs < TIMEOUT_MS / 2) {
      call.signal?.addEventListener('abort', () => count++);
    }
    return unary.call(this, call, request);
  };
  t.after(() => (GrpcChannel.prototype.unary = unary));
  return () => count;
}

/** Counts the calls that are reset soon after their start, which a late response cannot explain. */
function countEarlyResets(t: TestContext): () => number {
  let count = 0;
  for (const name of ['makeUnaryRequest', 'makeBidiStreamRequest'] as const) {
    const start = Reflect.get(Client.prototype, name);
    Reflect.set(Client.prototype, name, function (this: Client, ...request: unknown[]) {
      const startedAt = performance.now();
      const call = Reflect.apply(start, this, request) as { cancel: () => void };
      const cancel = call.cancel.bind(call);
      call.cancel = () => {
        if (performance.now() - startedAt < EARLY_RESET_MS) count++;
        // The client cancels each call twice.
        call.cancel = cancel;
        cancel();
      };
      return call;
    });
    t.after(() => Reflect.set(Client.prototype, name, start));
  }
  return () => count;
}

/** How often the client can have reset its idle watch stream, as it does on a slow machine. */
async function maxIdleResets(cluster: Cluster, elapsedMs: number): Promise<number> {
  const { text } = await cluster.members[0]!.probe('/metrics');
  const streams = /^grpc_server_started_total\{.*grpc_method="Watch".* (\d+)$/m.exec(text)?.[1];
  return Math.min(Number(streams ?? 0), elapsedMs / WATCH_IDLE_MS);
}

/** A stall of one second makes close() report what it waits for. Only a hang repeats the report. */
function unexpectedLines(logger: Log): Log['lines'] {
  const reports = logger.with('close() is waiting for work to end or locks to be released');
  const isRepeated = new Set(reports.map(({ holds }) => String(holds))).size < reports.length;
  if (isRepeated || reports.length > MAX_STALLS * CALLERS) return logger.lines;
  return logger.lines.filter((line) => !reports.includes(line));
}

/** The memory in use, without compiled code, which grows by about 1 MB as V8 optimizes a case. */
export function dataBytes(): number {
  const usedBytes = bufferBytes() + heapBytes();
  const code = getHeapCodeStatistics();
  return usedBytes - code.code_and_metadata_size - code.bytecode_and_metadata_size;
}

async function areZero(cluster: Cluster, gauges: readonly string[]): Promise<boolean> {
  const { text } = await cluster.members[0]!.probe('/metrics');
  return gauges.every((gauge) => text.includes(`\n${gauge} 0\n`));
}
