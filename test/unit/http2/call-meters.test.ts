import assert from 'node:assert/strict';
import { test } from 'node:test';
import { MemberError } from '../../../src/member/errors.js';
import { type CallMeter, CallMeters } from '../../../src/rpc/call-meters.js';
import { Status } from '../../../src/rpc/status.js';
import { until } from '../../support/until.js';
import { callRaw, dial, serve } from '../api/server.js';
import { callOf, openCall, opening } from './raw-client.js';
import { serveTest, STREAM } from './served.js';

/** The number of calls by status code, without zeros. */
const endings = (meter: CallMeter) =>
  Object.fromEntries(Object.entries(meter.handled).filter(([, count]) => count > 0));

test('counts calls by status, and their messages and bytes', async () => {
  const meters = new CallMeters(true);
  const { hostAndPort, member } = await serve({ meters });
  const client = dial(hostAndPort);
  const put = meters.of('/etcdserverpb.KV/Put', false);
  const request = Buffer.from([10, 1, 97]);
  const reply = await callRaw(client, '/etcdserverpb.KV/Put', request);
  await assert.rejects(callRaw(client, '/etcdserverpb.KV/Put', Buffer.alloc(0)));
  member.kvOutcome = new MemberError('MEMBER_TIMEOUT', 'for people');
  await assert.rejects(callRaw(client, '/etcdserverpb.KV/Put', request));
  await until('all calls are counted', () => put.handling?.count === 3);
  assert.deepEqual(endings(put), {
    [Status.OK]: 1,
    [Status.INVALID_ARGUMENT]: 1,
    [Status.UNAVAILABLE]: 1,
  });
  const { started, received, receivedBytes, sent, sentBytes, service, method, kind } = put;
  assert.deepEqual([started, received, receivedBytes, sent, sentBytes], [3, 3, 6, 1, reply.length]);
  assert.deepEqual([service, method, kind], ['etcdserverpb.KV', 'Put', 'unary']);
});

test('counts the messages of a stream in both directions, and its status when it ends', async () => {
  const meters = new CallMeters();
  const { dial, seen } = await serveTest({ meters });
  const meter = meters.of(STREAM, true);
  const client = await dial();
  client.send(opening, openCall(1, STREAM), callOf(3, STREAM, 'abc'));
  await until('the message has arrived', () => seen.requests.length === 1);
  seen.streams[0]?.send(Buffer.from('d'));
  assert.deepEqual(
    [meter.started, meter.received, meter.receivedBytes, meter.sent, endings(meter)],
    [2, 1, 3, 1, {}],
  );
  seen.streams[0]?.end(null);
  client.socket.destroy();
  await until('the other stream is cancelled', () => seen.events.includes('cancel'));
  assert.deepEqual(endings(meter), { [Status.OK]: 1, [Status.CANCELLED]: 1 });
  assert.equal(meter.kind, 'bidi_stream');
  assert.equal(meter.handling, null);
});
