import assert from 'node:assert/strict';
import { test, type TestContext } from 'node:test';
import { gzipSync } from 'node:zlib';
import { clientServices } from '../../../src/api/services.js';
import { viewOrCopy } from '../../../src/http2/incoming-messages.js';
import { silentLogger } from '../../../src/lib/logger.js';
import { KVService, LeaseService } from '../../../src/rpc/generated/etcdserverpb.js';
import { ElectionService } from '../../../src/rpc/generated/v3electionpb.js';
import { LockService } from '../../../src/rpc/generated/v3lockpb.js';
import type { UnaryHandler } from '../../../src/rpc/handlers.js';
import { until } from '../../support/until.js';
import {
  callOf,
  DATA,
  frame,
  message,
  openCall,
  opening,
  RST_STREAM,
  uint32,
} from '../http2/raw-client.js';
import { serveTest } from '../http2/served.js';
import { memberHome } from '../member/support.js';
import { heapBytes } from './heap.js';
import { GZIP, start } from './memory-of-calls.js';

/* Without a leader, requests wait for seconds. The budget releases a cancelled one at once. */

const MAX_GROWTH_BYTES = 4_000_000;
const reset = (stream: number): Buffer => frame(RST_STREAM, 0, stream, uint32(8));

/** Sends the frames of each call to a member without a leader, and cancels the call. */
async function cancelCalls(t: TestContext, count: number, framesOf: (stream: number) => Buffer[]) {
  const { member, clock } = await (await memberHome(t, [1n, 2n, 3n])).start();
  const { dial } = await serveTest({ table: clientServices(member, silentLogger).table });
  const client = await dial();
  const before = heapBytes();
  client.send(opening);
  for (let call = 0; call < count; call++) {
    client.send(...framesOf(2 * call + 1), reset(2 * call + 1));
  }
  client.send(callOf(2 * count + 1, '/no/Such'));
  await client.outcome(2 * count + 1);
  return { clock, growthBytes: () => heapBytes() - before };
}

test('cancelled reads do not stay in memory', async (t) => {
  const request = KVService.Range.request.encode({ key: 'k'.repeat(16_000) });
  const { growthBytes } = await cancelCalls(t, 1000, (stream) => [
    callOf(stream, KVService.Range.path, request),
  ]);
  const bytes = growthBytes();
  assert.ok(bytes < MAX_GROWTH_BYTES, `${bytes} bytes`);
});

test('the renewals of cancelled streams do not stay in memory', async (t) => {
  const { path, request } = LeaseService.LeaseKeepAlive;
  const renewals = Buffer.concat(Array<Buffer>(2000).fill(message(request.encode({ ID: 1n }))));
  const { clock, growthBytes } = await cancelCalls(t, 10, (stream) => [
    openCall(stream, path),
    frame(DATA, 0, stream, renewals),
  ]);
  await clock.run(200);
  await until('the renewals are released', () => growthBytes() < MAX_GROWTH_BYTES);
});

test('the handler of a cancelled read ends, so that the call is logged and traced', async (t) => {
  const { member } = await (await memberHome(t, [1n, 2n, 3n])).start();
  const failures: unknown[] = [];
  const read: UnaryHandler = (request, call) =>
    member.range(KVService.Range.request.decode(request), call, (error) => failures.push(error));
  const { dial } = await serveTest({
    table: { unary: new Map([['/t/Read', read]]), streams: new Map() },
  });
  (await dial()).send(
    opening,
    callOf(1, '/t/Read', KVService.Range.request.encode({ key: 'k' })),
    reset(1),
  );
  await until('the read has ended', () => failures.length === 1);
});

test('calls for locks and elections hold no uncharged memory', async (t) => {
  const { checkMethods } = await start(t);
  assert.deepEqual(await checkMethods([ElectionService.Campaign, LockService.Unlock]), []);
});

test('an unfinished request does not keep the buffer into which it was decompressed', async (t) => {
  const { check } = await start(t);
  const body = message(gzipSync(Buffer.alloc(100)), 1);
  const framesOf = (stream: number) => [
    openCall(stream, KVService.Put.path, GZIP),
    frame(DATA, 0, stream, body),
  ];
  assert.deepEqual(await check('Put', framesOf, 1000), []);
});

test('a request in the last part of a chunk does not keep the whole chunk', () => {
  const rest = Buffer.alloc(65_536).subarray(-2000);
  assert.notEqual(viewOrCopy(rest, 0, 1000).buffer, rest.buffer);
});
