// Admission control as clients see it, over each way to reach a real member.
import assert from 'node:assert/strict';
import { test, type TestContext } from 'node:test';
import { MAX_WEIGHT } from '../../../src/admission/admission.js';
import { Owner } from '../../../src/admission/callers.js';
import { Gateway } from '../../../src/api/gateway/gateway.js';
import { httpRoutes } from '../../../src/api/http/routes.js';
import { clientServices } from '../../../src/api/services.js';
import { SystemClock } from '../../../src/lib/clock.js';
import { silentLogger as logger } from '../../../src/lib/logger.js';
import { CallMeters } from '../../../src/rpc/call-meters.js';
import { KVService } from '../../../src/rpc/generated/etcdserverpb.js';
import { LockService } from '../../../src/rpc/generated/v3lockpb.js';
import { MEMBER_BUDGET, type UnaryHandler } from '../../../src/rpc/handlers.js';
import { EtcdError } from '../../../src/rpc/status.js';
import { stopTime } from '../../support/manual-clock.js';
import { memoryChannel } from '../../support/memory-channel.js';
import { until } from '../../support/until.js';
import { MAX_REQUEST_BYTES, serve } from '../api/server.js';
import { callOf, duplexPair, largeWindow, opening, RawClient } from '../http2/raw-client.js';
import { grpcServer } from '../http2/served.js';
import { put, startLeader } from '../member/support.js';

const { DeleteRange, Put, Range, Txn } = KVService;
const PUT = Put.request.encode({ key: 'k' });

async function start(t: TestContext) {
  const { member, clock } = await startLeader(t);
  return { member, clock, table: clientServices(member, logger, { clock }).table };
}

test('a member with a backlog of input refuses requests that it would answer late, but releases locks', async (t) => {
  const { table } = await start(t);
  const time = stopTime(t);
  const range = table.unary.get(Range.path)!;
  const slowRange: UnaryHandler = (...call) => {
    time.jump(5);
    range(...call);
  };
  const unary = new Map(table.unary).set(Range.path, slowRange);
  const [near, far] = duplexPair();
  grpcServer({ table: { ...table, unary } }).accept(near);
  t.after(() => near.destroy());
  const client = new RawClient(far);
  client.send(opening, largeWindow);
  const calls: Buffer[] = [];
  /** Returns the stream id. */
  const add = (path: string, request: Uint8Array): number =>
    2 * calls.push(callOf(2 * calls.length + 1, path, request, ['grpc-timeout', '2S'])) - 1;

  const sentAt = time.now();
  const get = Range.request.encode({ key: 'k', serializable: true });
  const gets = Array.from({ length: 1000 }, () => add(Range.path, get));
  const update = add(Txn.path, Txn.request.encode({ success: [putOf('k')] }));
  const unlock = add(DeleteRange.path, DeleteRange.request.encode({ key: 'lock' }));
  client.send(...calls);
  assert.equal((await client.outcome(unlock)).status, 0);
  assert.ok(time.now() - sentAt < 2000, 'the member has worked on calls after their deadline');
  assert.equal((await client.outcome(update)).message, EtcdError.tooManyRequests);
  assert.equal((await client.outcome(gets[150]!)).status, 0);
  assert.equal((await client.outcome(gets[999]!)).message, EtcdError.tooManyRequests);
  const afterwards = add(Range.path, get);
  client.send(calls.at(-1)!);
  assert.equal((await client.outcome(afterwards)).status, 0);
});

const putOf = (key: string) => ({ request: { case: 'requestPut', value: { key } } }) as const;

test('calls from the gateway, embedded nodes and the Lock service are queued, and skipped once they are late', async (t) => {
  const { member, clock, table } = await start(t);
  const gateway = new Gateway({
    table,
    maxRequestBytes: MAX_REQUEST_BYTES,
    meters: new CallMeters(),
    logger,
  });
  const http = httpRoutes({ member, logger, version: '1.2.3', gateway });
  const { hostAndPort } = await serve({ table, http });
  const { channel } = memoryChannel(table, clock);
  t.after(() => channel.close());
  await member.leases.grant(3600, 1n);
  const { revision } = member;
  const call = { budget: { ...MEMBER_BUDGET, owner: new Owner('', '10.0.0.1', 1) } };
  const { writes } = member.admission.lanes;
  const ticket = writes.tryEnter(call, 2 * MAX_WEIGHT, clock.now())!;
  const enter = t.mock.method(writes, 'enter');

  const lock = LockService.Lock.request.encode({ name: 'lock', lease: 1n });
  const late = [
    assert.rejects(channel.unary({ path: Put.path, timeoutMs: 100 }, PUT)),
    assert.rejects(channel.unary({ path: LockService.Lock.path, timeoutMs: 100 }, lock)),
  ];
  const patient = fetch(`http://${hostAndPort}/v3/kv/put`, {
    method: 'POST',
    body: '{"key":"aw=="}',
  });
  await until('all three wait', () => enter.mock.callCount() === 3);
  await clock.run(200);
  await Promise.all(late);
  assert.equal(member.revision, revision);

  ticket.leave(true);
  assert.equal((await patient).status, 200);
  await put(member, 'last');
  assert.equal(member.revision, revision + 2);
});

test('the time that a call of an embedded node waits for the member counts toward its deadline', async (t) => {
  const { table } = await start(t);
  const time = stopTime(t);
  const { channel } = memoryChannel(table, new SystemClock());
  t.after(() => channel.close());
  const send = () => channel.unary({ path: Put.path, timeoutMs: 2000 }, PUT);
  await send();
  const waiting = send();
  time.jump(1500);
  await assert.rejects(waiting, { message: EtcdError.tooManyRequests });
  await send();
});
