import assert from 'node:assert/strict';
import { test } from 'node:test';
import { Status } from '../../../src/http2/handlers.js';
import { CommandKind } from '../../../src/kv/commands.js';
import { KvError, type KvErrorCode } from '../../../src/kv/errors.js';
import { MemberError, type MemberErrorCode } from '../../../src/member/errors.js';
import { type LogLine, recordingLogger } from '../../lib/recording-logger.js';
import { CLUSTER_ID, MEMBER_ID } from '../fake-member.js';
import { call, callRaw, dial, failsWith, MAX_REQUEST_BYTES, protoMethods, serve } from '../server.js';
import { WireWriter } from '../../../src/rpc/wire.js';

const RANGE = '/etcdserverpb.KV/Range';
const PUT = '/etcdserverpb.KV/Put';
const DELETE_RANGE = '/etcdserverpb.KV/DeleteRange';
const TXN = '/etcdserverpb.KV/Txn';
const COMPACT = '/etcdserverpb.KV/Compact';

const a = Buffer.from('a');
const logLines: LogLine[] = [];
const { member, hostAndPort } = await serve({ logger: recordingLogger(logLines) });
const client = dial(hostAndPort);

function encoded(path: string, request: object): Buffer {
  return protoMethods.get(path)?.requestSerialize(request) as Buffer;
}

const header = { cluster_id: String(CLUSTER_ID), member_id: String(MEMBER_ID), revision: '42', raft_term: '7' };

const writes: [string, CommandKind, object][] = [
  [PUT, CommandKind.put, { key: a, value: Buffer.from('1') }],
  [DELETE_RANGE, CommandKind.deleteRange, { key: a, range_end: Buffer.from('b') }],
];
for (const [path, kind, request] of writes) {
  test(`${path} proposes the unchanged request and adds a header to the result`, async () => {
    member.asked.length = 0;
    assert.deepEqual(await call(client, path, request), { header });
    assert.deepEqual(member.asked, [{ method: 'propose', kind, request: encoded(path, request) }]);
  });
}

test('Range, Txn and Compact pass the unchanged request to the member', async () => {
  member.asked.length = 0;
  const range = { key: a, limit: 3, serializable: true };
  const txn = { success: [{ request_range: { key: a } }] };
  assert.deepEqual(await call(client, RANGE, range), { header });
  const compact = { revision: 5, physical: true };
  assert.deepEqual(await call(client, TXN, txn), { header });
  assert.deepEqual(await call(client, COMPACT, compact), { header });
  assert.deepEqual(member.asked, [
    { method: 'range', request: encoded(RANGE, range) },
    { method: 'txn', request: encoded(TXN, txn) },
    { method: 'compact', request: encoded(COMPACT, compact) },
  ]);
});

test('a response consists of the header and the unchanged result of the member', async () => {
  const kv = new WireWriter().bytes(1, a).int53(3, 12).bytes(5, Buffer.from('value')).finish();
  member.kvOutcome = { revision: 2 ** 40, body: new WireWriter().content(2, kv).int53(4, 1).finish() };
  assert.deepEqual(await call(client, RANGE, { key: a }), {
    header: { ...header, revision: String(2 ** 40) },
    kvs: [{ key: a, mod_revision: '12', value: Buffer.from('value') }],
    count: '1',
  });
  member.kvOutcome = { revision: 42, body: Buffer.alloc(0) };
});

test('a response may be larger than the limit for requests', async () => {
  const body = new WireWriter().content(2, new WireWriter().bytes(5, Buffer.alloc(20 << 20, 1)).finish()).finish();
  member.kvOutcome = { revision: 42, body };
  const reply = await callRaw(client, RANGE, encoded(RANGE, { key: a }));
  assert.ok(reply.subarray(-body.length).equals(body));
  member.kvOutcome = { revision: 42, body: Buffer.alloc(0) };
});

const key = Buffer.from('k');
const put = { request_put: { key: a } };
const refused: [string, object, Status, string][] = [
  [RANGE, {}, Status.INVALID_ARGUMENT, 'etcdserver: key is not provided'],
  [PUT, { value: a }, Status.INVALID_ARGUMENT, 'etcdserver: key is not provided'],
  [DELETE_RANGE, {}, Status.INVALID_ARGUMENT, 'etcdserver: key is not provided'],
  [TXN, { compare: [{}] }, Status.INVALID_ARGUMENT, 'etcdserver: key is not provided'],
  [PUT, { key, value: a, ignore_value: true }, Status.INVALID_ARGUMENT, 'etcdserver: value is provided'],
  [PUT, { key, lease: '5', ignore_lease: true }, Status.INVALID_ARGUMENT, 'etcdserver: lease is provided'],
  [TXN, { success: [{}] }, Status.INVALID_ARGUMENT, 'etcdserver: key not found'],
  [TXN, { success: [put, put] }, Status.INVALID_ARGUMENT, 'etcdserver: duplicate key given in txn request'],
  [
    TXN,
    { failure: Array.from({ length: 129 }, (_, n) => ({ request_put: { key: Buffer.from([n + 1]) } })) },
    Status.INVALID_ARGUMENT,
    'etcdserver: too many operations in txn request',
  ],
];
for (const [path, request, code, text] of refused) {
  test(`${path} fails with "${text}" before a proposal`, async () => {
    member.asked.length = 0;
    await assert.rejects(call(client, path, request), failsWith(code, text));
    assert.deepEqual(member.asked, []);
  });
}

test('accepts 128 operations in a transaction', async () => {
  const success = Array.from({ length: 128 }, (_, n) => ({ request_put: { key: Buffer.from([n + 1]) } }));
  assert.deepEqual(await call(client, TXN, { success }), { header });
});

for (const path of [RANGE, PUT, DELETE_RANGE, TXN, COMPACT]) {
  test(`${path} with a malformed request fails with INTERNAL and the error text of gRPC`, async () => {
    member.asked.length = 0;
    const isUnmarshalling = (error: unknown) =>
      (error as { code: number }).code === Status.INTERNAL &&
      (error as { details: string }).details.startsWith('grpc: error unmarshalling request: ');
    await assert.rejects(callRaw(client, path, Buffer.from([0x0a, 0x7f, 0x01])), isUnmarshalling);
    assert.deepEqual(member.asked, []);
  });
}

const kvFailures: Record<Exclude<KvErrorCode, 'KV_MALFORMED_REQUEST'>, [Status, string]> = {
  KV_EMPTY_KEY: [Status.INVALID_ARGUMENT, 'etcdserver: key is not provided'],
  KV_KEY_NOT_FOUND: [Status.INVALID_ARGUMENT, 'etcdserver: key not found'],
  KV_VALUE_PROVIDED: [Status.INVALID_ARGUMENT, 'etcdserver: value is provided'],
  KV_LEASE_PROVIDED: [Status.INVALID_ARGUMENT, 'etcdserver: lease is provided'],
  KV_TOO_MANY_OPERATIONS: [Status.INVALID_ARGUMENT, 'etcdserver: too many operations in txn request'],
  KV_DUPLICATE_KEY: [Status.INVALID_ARGUMENT, 'etcdserver: duplicate key given in txn request'],
  KV_INVALID_SORT_OPTION: [Status.INVALID_ARGUMENT, 'etcdserver: invalid sort option'],
  KV_COMPACTED: [Status.OUT_OF_RANGE, 'etcdserver: mvcc: required revision has been compacted'],
  KV_FUTURE_REVISION: [Status.OUT_OF_RANGE, 'etcdserver: mvcc: required revision is a future revision'],
  KV_LEASE_NOT_FOUND: [Status.NOT_FOUND, 'etcdserver: requested lease not found'],
  KV_LEASE_EXISTS: [Status.FAILED_PRECONDITION, 'etcdserver: lease already exists'],
  KV_LEASE_TTL_TOO_LARGE: [Status.OUT_OF_RANGE, 'etcdserver: too large lease TTL'],
  KV_USER_EMPTY: [Status.INVALID_ARGUMENT, 'etcdserver: user name is empty'],
  KV_USER_EXISTS: [Status.FAILED_PRECONDITION, 'etcdserver: user name already exists'],
  KV_USER_NOT_FOUND: [Status.FAILED_PRECONDITION, 'etcdserver: user name not found'],
  KV_ROLE_EMPTY: [Status.INVALID_ARGUMENT, 'etcdserver: role name is empty'],
  KV_ROLE_EXISTS: [Status.FAILED_PRECONDITION, 'etcdserver: role name already exists'],
  KV_ROLE_NOT_FOUND: [Status.FAILED_PRECONDITION, 'etcdserver: role name not found'],
  KV_ROLE_NOT_GRANTED: [Status.FAILED_PRECONDITION, 'etcdserver: role is not granted to the user'],
  KV_PERMISSION_NOT_GIVEN: [Status.INVALID_ARGUMENT, 'etcdserver: permission not given'],
  KV_PERMISSION_NOT_GRANTED: [Status.FAILED_PRECONDITION, 'etcdserver: permission is not granted to the role'],
  KV_PERMISSION_DENIED: [Status.PERMISSION_DENIED, 'etcdserver: permission denied'],
  KV_ROOT_USER_NOT_FOUND: [Status.FAILED_PRECONDITION, 'etcdserver: root user does not exist'],
  KV_ROOT_ROLE_NOT_GRANTED: [Status.FAILED_PRECONDITION, 'etcdserver: root user does not have root role'],
  KV_INVALID_AUTH_MANAGEMENT: [Status.INVALID_ARGUMENT, 'etcdserver: invalid auth management'],
  KV_AUTH_NOT_ENABLED: [Status.FAILED_PRECONDITION, 'etcdserver: authentication is not enabled'],
  KV_AUTH_FAILED: [Status.INVALID_ARGUMENT, 'etcdserver: authentication failed, invalid user ID or password'],
  KV_AUTH_NO_PASSWORD_USER: [Status.UNKNOWN, 'auth: authentication failed, password was given for no password user'],
  KV_NO_SPACE: [Status.RESOURCE_EXHAUSTED, 'etcdserver: mvcc: database space exceeded'],
  KV_REPLY_TOO_LARGE: [Status.RESOURCE_EXHAUSTED, 'grpc: trying to send message larger than max'],
  KV_CORRUPT: [Status.DATA_LOSS, 'etcdserver: corrupt cluster'],
  KV_NOT_CAPABLE: [Status.FAILED_PRECONDITION, 'etcdserver: not capable'],
  KV_AUTH_VERIFY_ONLY: [Status.UNKNOWN, 'auth: token signing attempted with verify-only key'],
  KV_AUTH_OLD_REVISION: [Status.INVALID_ARGUMENT, 'etcdserver: revision of auth store is old'],
};
const memberFailures: Record<MemberErrorCode, [Status, string]> = {
  MEMBER_TIMEOUT: [Status.UNAVAILABLE, 'etcdserver: request timed out'],
  MEMBER_TIMEOUT_LEADER_FAILURE: [
    Status.UNAVAILABLE,
    'etcdserver: request timed out, possibly due to previous leader failure',
  ],
  MEMBER_LEADER_CHANGED: [Status.UNAVAILABLE, 'etcdserver: leader changed'],
  MEMBER_NO_LEADER: [Status.UNAVAILABLE, 'etcdserver: no leader'],
  MEMBER_TOO_MANY_REQUESTS: [Status.UNKNOWN, 'etcdserver: too many requests'],
  MEMBER_REQUEST_TOO_LARGE: [Status.INVALID_ARGUMENT, 'etcdserver: request is too large'],
  MEMBER_TOO_MANY_WATCHES: [Status.RESOURCE_EXHAUSTED, 'etcdserver: too many watches'],
  MEMBER_STOPPED: [Status.UNAVAILABLE, 'etcdserver: server stopped'],
  MEMBER_NOT_LEADER: [Status.FAILED_PRECONDITION, 'etcdserver: not leader'],
  MEMBER_BAD_TRANSFEREE: [Status.FAILED_PRECONDITION, 'etcdserver: bad leader transferee'],
  MEMBER_REMOVED: [Status.UNAVAILABLE, 'etcdserver: server stopped'],
  MEMBER_DATA_LOST: [Status.UNAVAILABLE, 'etcdserver: server stopped'],
  MEMBER_REPAIRING: [Status.UNAVAILABLE, 'etcdserver: server stopped'],
  MEMBER_DATA_DAMAGED: [Status.UNAVAILABLE, 'etcdserver: server stopped'],
  MEMBER_DISK_FULL: [Status.UNAVAILABLE, 'etcdserver: server stopped'],
  MEMBER_DATA_COPIED: [Status.UNAVAILABLE, 'etcdserver: server stopped'],
  MEMBER_OUTDATED: [Status.UNAVAILABLE, 'etcdserver: server stopped'],
  MEMBER_CANNOT_JOIN: [Status.UNAVAILABLE, 'etcdserver: server stopped'],
  MEMBER_ID_EXISTS: [Status.FAILED_PRECONDITION, 'etcdserver: member ID already exist'],
  MEMBER_URL_EXISTS: [Status.FAILED_PRECONDITION, 'etcdserver: Peer URLs already exists'],
  MEMBER_NOT_FOUND: [Status.NOT_FOUND, 'etcdserver: member not found'],
  MEMBER_NOT_LEARNER: [Status.FAILED_PRECONDITION, 'etcdserver: can only promote a learner member'],
  MEMBER_LEARNER_NOT_READY: [
    Status.FAILED_PRECONDITION,
    'etcdserver: can only promote a learner member which is in sync with leader',
  ],
  MEMBER_TOO_MANY_LEARNERS: [Status.FAILED_PRECONDITION, 'etcdserver: too many learner members in cluster'],
  MEMBER_NOT_ENOUGH_STARTED: [Status.UNKNOWN, 'etcdserver: re-configuration failed due to not enough started members'],
  MEMBER_UNHEALTHY: [Status.UNAVAILABLE, 'etcdserver: unhealthy cluster'],
};
const failures: [Error, Status, string][] = [
  ...Object.entries(kvFailures).map(([code, [status, text]]): [Error, Status, string] => [
    new KvError(code as KvErrorCode, 'for people'),
    status,
    text,
  ]),
  ...Object.entries(memberFailures).map(([code, [status, text]]): [Error, Status, string] => [
    new MemberError(code as MemberErrorCode, 'for people'),
    status,
    text,
  ]),
];
for (const [error, code, text] of failures) {
  test(`${(error as KvError).code} reaches the client as "${text}"`, async () => {
    member.kvOutcome = error;
    await assert.rejects(call(client, PUT, { key: a }), failsWith(code, text));
    member.kvOutcome = { revision: 42, body: Buffer.alloc(0) };
  });
}

test('logs an unknown error and returns UNKNOWN, since the write may have been executed', async () => {
  logLines.length = 0;
  member.kvOutcome = new Error('out of ink');
  const text = 'unexpected error, see the log of this member: out of ink';
  await assert.rejects(call(client, PUT, { key: a }), failsWith(Status.UNKNOWN, text));
  member.kvOutcome = { revision: 42, body: Buffer.alloc(0) };
  assert.deepEqual(
    logLines.map(({ level, message }) => [level, message]),
    [['error', 'request failed unexpectedly']],
  );
});

test('rejects only calls with hasleader while no leader is known', async () => {
  member.leaderId = null;
  const refusal = failsWith(Status.UNAVAILABLE, 'etcdserver: no leader');
  await assert.rejects(call(client, PUT, { key: a }, { metadata: { hasleader: 'true' } }), refusal);
  await call(client, PUT, { key: a });
  await call(client, PUT, { key: a }, { metadata: { hasleader: 'false' } });
  member.leaderId = MEMBER_ID;
  await call(client, PUT, { key: a }, { metadata: { hasleader: 'true' } });
});

test('a call without a response ends at its deadline with DEADLINE_EXCEEDED', async () => {
  member.kvOutcome = 'silence';
  await assert.rejects(call(client, PUT, { key: a }, { timeoutMs: 50 }), { code: Status.DEADLINE_EXCEEDED });
  member.kvOutcome = { revision: 42, body: Buffer.alloc(0) };
});

test('rejects a message above max-request-bytes plus 512 KiB with the error text of grpc-go', async () => {
  const limit = MAX_REQUEST_BYTES + 512 * 1024;
  const text = (size: number) => `grpc: received message larger than max (${size} vs. ${limit})`;
  await assert.rejects(
    callRaw(client, PUT, Buffer.alloc(limit + 1)),
    failsWith(Status.RESOURCE_EXHAUSTED, text(limit + 1)),
  );
  const value = Buffer.alloc(limit - 64 * 1024);
  assert.deepEqual(await call(client, PUT, { key: a, value }), { header });
});

test('rejects a message far above the limit before it is complete', async () => {
  await assert.rejects(callRaw(client, PUT, Buffer.alloc(6 << 20)), { code: Status.RESOURCE_EXHAUSTED });
});
