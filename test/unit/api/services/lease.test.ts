import assert from 'node:assert/strict';
import { test } from 'node:test';
import { setImmediate as turn } from 'node:timers/promises';
import { ResponseEncoder } from '../../../../src/api/services/handler.js';
import { keepAliveStream, MAX_WAITING_RESPONSES } from '../../../../src/api/services/lease.js';
import { KvError } from '../../../../src/kv/errors.js';
import { silentLogger } from '../../../../src/lib/logger.js';
import { type Done, type LeaseRenewed, promised } from '../../../../src/member/api.js';
import { MemberError } from '../../../../src/member/errors.js';
import { LeaseRevokeRequest } from '../../../../src/rpc/generated/etcdserverpb.js';
import { Status } from '../../../../src/rpc/status.js';
import { TestCall } from '../auth/support.js';
import { CLUSTER_ID, FakeMember, MEMBER_ID } from '../fake-member.js';
import { call, dial, failsWith, protoMethods, serve } from '../server.js';
import { FakeStream } from './watch-support.js';

const GRANT = '/etcdserverpb.Lease/LeaseGrant';
const REVOKE = '/etcdserverpb.Lease/LeaseRevoke';
const TIME_TO_LIVE = '/etcdserverpb.Lease/LeaseTimeToLive';
const LEASES = '/etcdserverpb.Lease/LeaseLeases';
const KEEP_ALIVE = '/etcdserverpb.Lease/LeaseKeepAlive';

const { member, hostAndPort } = await serve();
const client = dial(hostAndPort);
const ids = { cluster_id: String(CLUSTER_ID), member_id: String(MEMBER_ID), raft_term: '7' };
const header = { ...ids, revision: '41' };
const MIN_ID = -(2n ** 63n);

test('LeaseGrant keeps all 64 bits of an id and returns the granted TTL', async () => {
  member.asked.length = 0;
  member.grantOutcome = { id: MIN_ID, ttlSeconds: 9_000_000_000, revision: 41 };
  assert.deepEqual(await call(client, GRANT, { TTL: '-1', ID: String(MIN_ID) }), {
    header,
    ID: String(MIN_ID),
    TTL: '9000000000',
  });
  assert.equal(member.asked[0]?.method, `grant -1 ${MIN_ID}`);
  member.grantOutcome = new KvError('KV_LEASE_EXISTS', 'for people');
  await assert.rejects(
    call(client, GRANT, { TTL: 5 }),
    failsWith(Status.FAILED_PRECONDITION, 'etcdserver: lease already exists'),
  );
});

test('LeaseRevoke returns the revision after the deletions', async () => {
  assert.deepEqual(await call(client, REVOKE, { ID: '-7' }), {
    header: { ...ids, revision: '42' },
  });
  assert.equal(member.asked.at(-1)?.method, 'revoke -7');
});

test('LeaseTimeToLive returns TTL -1 for an unknown lease, and keys as bytes', async () => {
  assert.deepEqual(await call(client, TIME_TO_LIVE, { ID: '9' }), { header, ID: '9', TTL: '-1' });
  assert.equal(member.asked.at(-1)?.method, 'timeToLive 9 false');
  const keys = Buffer.from('2a01612a02ff00', 'hex');
  member.timeToLiveOutcome = { ttlSeconds: 0, grantedTtlSeconds: 10, keys, revision: 50 };
  assert.deepEqual(await call(client, TIME_TO_LIVE, { ID: '9', keys: true }), {
    header: { ...ids, revision: '50' },
    ID: '9',
    grantedTTL: '10',
    keys: [Buffer.from('a'), Buffer.from([0xff, 0])],
  });
  assert.equal(member.asked.at(-1)?.method, 'timeToLive 9 true');
});

test('LeaseLeases keeps the order of the member', async () => {
  member.leaseIds = [5n, -3n, 1n];
  const leases = ['5', '-3', '1'].map((ID) => ({ ID }));
  assert.deepEqual(await call(client, LEASES, {}), { header, leases });
});

test('LeaseKeepAlive ends with the error of the member when a renewal fails', async () => {
  const { stream, renewals, listener } = scriptedStream();
  listener.onMessage(LeaseRevokeRequest.encode({ ID: 7n }));
  renewals[0]?.(new MemberError('MEMBER_NO_LEADER', 'for people'));
  await turn();
  assert.deepEqual(stream.ended, { code: Status.UNAVAILABLE, message: 'etcdserver: no leader' });
});

/** A stream for which the test decides when the client reads and when the member responds. */
function scriptedStream() {
  const renewals: Done<LeaseRenewed>[] = [];
  const stream = new FakeStream();
  const fake = new FakeMember();
  fake.leases.keepAlive = () => promised((done) => void renewals.push(done));
  const listener = keepAliveStream(
    fake,
    new ResponseEncoder(fake),
    silentLogger,
    stream,
    new TestCall(),
  );
  return { stream, renewals, listener };
}

test('a slow renewal delays later responses, but not later renewals', async () => {
  const { stream, renewals, listener } = scriptedStream();
  for (const id of [1n, 2n, 3n]) listener.onMessage(LeaseRevokeRequest.encode({ ID: id }));
  listener.onEnd();
  const [first, second, third] = renewals;
  third?.(null, { ttlSeconds: 3, revision: 1 });
  second?.(null, { ttlSeconds: 2, revision: 1 });
  await turn();
  assert.deepEqual([stream.sent.length, stream.ended], [0, undefined]);
  first?.(null, { ttlSeconds: 1, revision: 1 });
  await turn();
  assert.deepEqual(
    stream.sent.map((bytes) => protoMethods.get(KEEP_ALIVE)?.responseDeserialize(bytes)),
    ['1', '2', '3'].map((ID) => ({ header: { ...ids, revision: '1' }, ID, TTL: ID })),
  );
  assert.deepEqual(stream.ended, null);
});

test('sends nothing to a slow client until it reads, and ends the stream when too many responses wait', async () => {
  const { stream, renewals, listener } = scriptedStream();
  stream.isRead = false;
  for (let count = 0; count < MAX_WAITING_RESPONSES; count++) {
    listener.onMessage(LeaseRevokeRequest.encode({ ID: 1n }));
    renewals.shift()?.(null, { ttlSeconds: 1, revision: 1 });
  }
  await turn();
  assert.deepEqual([stream.sent.length, stream.ended], [1, undefined]);
  stream.drain(false);
  assert.deepEqual([stream.sent.length, stream.ended], [2, undefined]);
  for (let count = 0; count < 3; count++) listener.onMessage(LeaseRevokeRequest.encode({ ID: 1n }));
  assert.deepEqual(stream.ended, {
    code: Status.UNKNOWN,
    message: 'etcdserver: too many requests',
  });
});

test('sends nothing after the client has cancelled', async () => {
  const { stream, renewals, listener } = scriptedStream();
  listener.onMessage(LeaseRevokeRequest.encode({ ID: 1n }));
  listener.onCancel();
  renewals[0]?.(null, { ttlSeconds: 1, revision: 1 });
  await turn();
  listener.onEnd();
  assert.deepEqual([stream.sent.length, stream.ended], [0, undefined]);
});
