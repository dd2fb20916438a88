import assert from 'node:assert/strict';
import { test } from 'node:test';
import { AlarmType, encodeAlarms } from '../../../src/kv/alarms.js';
import { VERSION } from '../../../src/lib/version.js';
import { MemberError } from '../../../src/member/errors.js';
import { Status } from '../../../src/rpc/status.js';
import { TestCall } from './auth/support.js';
import { CLUSTER_ID, MEMBER_ID } from './fake-member.js';
import { call, callRaw, dial, failsWith, protoMethods, serve } from './server.js';
import { FakeStream } from './services/watch-support.js';

const STATUS = '/etcdserverpb.Maintenance/Status';
const ALARM = '/etcdserverpb.Maintenance/Alarm';
const DOWNGRADE = '/etcdserverpb.Maintenance/Downgrade';
const MOVE_LEADER = '/etcdserverpb.Maintenance/MoveLeader';
const HASH_KV = '/etcdserverpb.Maintenance/HashKV';
const HASH = '/etcdserverpb.Maintenance/Hash';
const DEFRAGMENT = '/etcdserverpb.Maintenance/Defragment';
const MEMBER_LIST = '/etcdserverpb.Cluster/MemberList';
const CHECK = '/grpc.health.v1.Health/Check';
const WATCH = '/grpc.health.v1.Health/Watch';

const { member, health, hostAndPort } = await serve();
const client = dial(hostAndPort);
const identity = { cluster_id: String(CLUSTER_ID), member_id: String(MEMBER_ID), raft_term: '7' };
const header = { ...identity, revision: '41' };

test('Status returns the status of the member', async () => {
  assert.deepEqual(await call(client, STATUS, {}), {
    header,
    version: '3.7.5',
    dbSize: '25000',
    leader: String(MEMBER_ID),
    raftIndex: '1000',
    raftTerm: '7',
    raftAppliedIndex: '999',
    dbSizeInUse: '16000',
    storageVersion: '3.7.0',
    downgradeInfo: {},
    raftkvVersion: VERSION,
  });
});

test('HashKV returns the hash of this member', async () => {
  const hash = { hash: 0xffff_fffe, compact_revision: '-1', hash_revision: '41' };
  assert.deepEqual(await call(client, HASH_KV, { revision: '17' }), { header, ...hash });
  assert.equal(member.asked.at(-1)?.method, 'hash at 17');
});

test('Alarm GET lists the alarms of one type or all', async () => {
  assert.deepEqual(await call(client, ALARM, {}), { header });
  member.raised = [
    { type: AlarmType.noSpace, memberId: 2n ** 64n - 1n, isAutomatic: true },
    { type: AlarmType.corrupt, memberId: 5n, isAutomatic: false },
    { type: AlarmType.corrupt, memberId: 0n, isAutomatic: false },
  ];
  const noSpace = { memberID: String(2n ** 64n - 1n), alarm: 'NOSPACE' };
  const corrupt = { memberID: '5', alarm: 'CORRUPT' };
  assert.deepEqual(await call(client, ALARM, {}), {
    header,
    alarms: [noSpace, corrupt, { alarm: 'CORRUPT' }],
  });
  assert.deepEqual(await call(client, ALARM, { action: 'GET', memberID: '5', alarm: 'NOSPACE' }), {
    header,
    alarms: [noSpace],
  });
  member.leaderId = null;
  const { errors } = (await call(client, STATUS, {})) as { errors: string[] };
  const texts = [
    `memberID:${2n ** 64n - 1n} alarm:NOSPACE`,
    'memberID:5 alarm:CORRUPT',
    'alarm:CORRUPT',
  ];
  assert.deepEqual(errors, ['etcdserver: no leader', ...texts]);
  member.leaderId = MEMBER_ID;
  member.raised = [];
});

test('Alarm proposes changes, and ignores the field that only members may set', async () => {
  member.kvOutcome = {
    revision: 42,
    body: encodeAlarms([{ type: 1, memberId: 5n, isAutomatic: false }]),
  };
  const request = { action: 'ACTIVATE', memberID: '5', alarm: 'NOSPACE' };
  const { alarms } = (await call(client, ALARM, request)) as { alarms: object[] };
  assert.deepEqual(alarms, [{ memberID: '5', alarm: 'NOSPACE' }]);
  // Field 4 is set only by members, when they propose a change of their own.
  await callRaw(client, ALARM, Buffer.from([0x08, 0x02, 0x10, 0x05, 0x18, 0x01, 0x20, 0x01]));
  assert.deepEqual(member.alarmRequests, [
    { action: 1, memberId: 5n, type: 1 },
    { action: 2, memberId: 5n, type: 1 },
  ]);
  member.kvOutcome = { revision: 42, body: Buffer.alloc(0) };
});

test('Defragment and Hash call the member', async () => {
  assert.equal((await callRaw(client, DEFRAGMENT, Buffer.alloc(0))).length, 0);
  assert.equal(member.defragmentations, 1);
  assert.deepEqual(await call(client, HASH, {}), {
    header,
    hash: 0xffff_fffe,
  });
});

test('MoveLeader transfers leadership and returns no header', async () => {
  assert.equal((await callRaw(client, MOVE_LEADER, Buffer.from([0x08, 0x05]))).length, 0);
  assert.deepEqual(await call(client, MOVE_LEADER, { targetID: String(2n ** 64n - 1n) }), {});
  assert.deepEqual(member.transfers, [5n, 2n ** 64n - 1n]);
});

test('Downgrade rejects all versions, with the error texts of etcd', async () => {
  const fails = (request: object, status: Status, text: string) =>
    assert.rejects(call(client, DOWNGRADE, request), failsWith(status, text));
  for (const version of ['', '3', 'v3.3', '3.3.', '3.a', '3.3.1.1']) {
    await fails(
      { version },
      Status.INVALID_ARGUMENT,
      'etcdserver: wrong downgrade target version format',
    );
  }
  for (const version of ['3.3', '3.3.0', '3.3.27-rc.1+x', '3.4', '3.5.0']) {
    await fails(
      { version },
      Status.INVALID_ARGUMENT,
      'etcdserver: invalid downgrade target version',
    );
    await fails(
      { action: 1, version },
      Status.INVALID_ARGUMENT,
      'etcdserver: invalid downgrade target version',
    );
  }
  const cancelled = { header, version: '3.7' };
  assert.deepEqual(await call(client, DOWNGRADE, { action: 2 }), cancelled);
  await fails({ action: 7, version: '3.3' }, Status.UNKNOWN, 'etcdserver: unknown method');
});

test('MoveLeader fails with the error texts of etcd', async () => {
  const fails = async (
    code: ConstructorParameters<typeof MemberError>[0],
    status: Status,
    text: string,
  ) => {
    member.transferOutcome = new MemberError(code, 'for people');
    await assert.rejects(call(client, MOVE_LEADER, { targetID: '5' }), failsWith(status, text));
    member.transferOutcome = null;
  };
  await fails('MEMBER_NOT_LEADER', Status.FAILED_PRECONDITION, 'etcdserver: not leader');
  await fails(
    'MEMBER_BAD_TRANSFEREE',
    Status.FAILED_PRECONDITION,
    'etcdserver: bad leader transferee',
  );
  await fails(
    'MEMBER_TIMEOUT',
    Status.UNKNOWN,
    'etcdserver: request timed out, leader transfer took too long',
  );
});

test('MemberList is sorted by id and its header has no revision', async () => {
  const peerURLs = ['http://127.0.0.1:2380', 'http://127.0.0.1:2381'];
  const clientURLs = ['http://127.0.0.1:2379'];
  member.records = [
    { id: 2n ** 64n - 1n, name: 'n3', peerURLs, clientURLs, isLearner: false },
    { id: 3n, name: '', peerURLs: ['http://127.0.0.1:3380'], clientURLs: [], isLearner: false },
    { id: 2n ** 63n, name: 'n2', peerURLs, clientURLs, isLearner: false },
  ];
  assert.deepEqual(await call(client, MEMBER_LIST, {}), {
    header: identity,
    members: [
      { ID: '3', peerURLs: ['http://127.0.0.1:3380'] },
      { ID: String(2n ** 63n), name: 'n2', peerURLs, clientURLs },
      { ID: String(2n ** 64n - 1n), name: 'n3', peerURLs, clientURLs },
    ],
  });
});

test('MemberList needs a quorum only if it is linearizable', async () => {
  member.readOutcome = new MemberError('MEMBER_TIMEOUT', 'for people');
  await call(client, MEMBER_LIST, {});
  await assert.rejects(
    call(client, MEMBER_LIST, { linearizable: true }),
    failsWith(Status.UNAVAILABLE, 'etcdserver: request timed out'),
  );
  member.readOutcome = null;
  await call(client, MEMBER_LIST, { linearizable: true });
});

test('all unary methods reject a malformed request with the error of gRPC, and do not call the member', async () => {
  member.asked.length = 0;
  const expected = { code: Status.INTERNAL, details: /^grpc: error unmarshalling request: / };
  for (const { path, responseStream } of protoMethods.values()) {
    if (!responseStream) {
      await assert.rejects(callRaw(client, path, Buffer.from([0x0a, 0x7f, 1])), expected, path);
    }
  }
  assert.deepEqual(member.asked, []);
});

test('the health service reports the member as a whole, and each change until a request is malformed', async () => {
  const watch = (request: Buffer) => {
    const stream = new FakeStream();
    const listener = health.table.streams.get(WATCH)?.(stream, new TestCall());
    listener?.onMessage(request);
    return {
      stream,
      listener,
      seen: () => stream.sent.map((bytes) => protoMethods.get(WATCH)?.responseDeserialize(bytes)),
    };
  };
  assert.deepEqual(watch(Buffer.from('\n\x01x')).seen(), [{ status: 'SERVICE_UNKNOWN' }]);
  await assert.rejects(
    call(client, CHECK, { service: 'x' }),
    failsWith(Status.NOT_FOUND, 'unknown service'),
  );
  const { stream, listener, seen } = watch(Buffer.alloc(0));
  health.setServing(false);
  assert.deepEqual(await call(client, CHECK, {}), { status: 'NOT_SERVING' });
  // The encoding of gRPC's map from the empty name to NOT_SERVING.
  const listed = await callRaw(client, '/grpc.health.v1.Health/List', Buffer.alloc(0));
  assert.equal(listed.toString('hex'), '0a0412020802');
  listener?.onMessage(Buffer.from([0x0a, 0x7f]));
  health.setServing(true);
  assert.deepEqual(
    [seen(), stream.ended?.code],
    [[{ status: 'SERVING' }, { status: 'NOT_SERVING' }], Status.INTERNAL],
  );
});
