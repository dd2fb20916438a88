import assert from 'node:assert/strict';
import { test } from 'node:test';
import { MAX_LIMITED_ENTRIES } from '../../../../src/api/interceptors/audit.js';
import { TRUSTED } from '../../../../src/kv/auth/permissions.js';
import * as api from '../../../../src/rpc/generated/etcdserverpb.js';
import type { CallContext, CallStatus } from '../../../../src/rpc/handlers.js';
import { Status } from '../../../../src/rpc/status.js';
import { TestCall, withToken } from '../auth/support.js';
import { enableUsers } from '../auth/support.js';
import { encodeRequest, watchedMember } from '../services/watch-support.js';
import { intercepting } from './support.js';

const DENIED: CallStatus = {
  code: Status.PERMISSION_DENIED,
  message: 'etcdserver: permission denied',
};

/** Makes calls, and returns the entry of each. */
function auditing(options: Parameters<typeof intercepting>[0] = {}) {
  const all = intercepting(options);
  const record = async (
    method: string,
    request: Buffer,
    context: CallContext = withToken('root'),
    failure: CallStatus | null = null,
  ) => {
    all.entries.length = 0;
    const path = method.startsWith('/') ? method : `/etcdserverpb.${method}`;
    await all.call(path, context, request, (_request, _context, reply) => reply(failure));
    return all.entries[0];
  };
  return { ...all, record };
}

const put = (key: string) => api.PutRequest.encode({ key, value: Buffer.from('a value') });

test('records user, address, certificate and outcome of a call', async () => {
  const { record } = auditing();
  const [peerCommonName, peerAddress] = ['client', '10.0.0.7:51234'];
  const context = new TestCall({ metadata: { token: 'alice' }, peerCommonName, peerAddress });
  const caller = {
    method: '/etcdserverpb.KV/Put',
    user: 'alice',
    from: peerAddress,
    commonName: peerCommonName,
  };
  assert.deepEqual(await record('KV/Put', put('app/a'), context), {
    ...caller,
    outcome: 'OK',
    about: { keys: [{ key: 'app/a' }] },
  });
  assert.deepEqual(await record('KV/Put', put('b'), context, DENIED), {
    ...caller,
    outcome: 'PERMISSION_DENIED',
    about: { keys: [{ key: 'b' }] },
    reason: 'etcdserver: permission denied',
  });
  assert.equal((await record('KV/Put', put('b'), new TestCall({ caller: TRUSTED })))?.user, '');
});

test('records administrative calls and every rejected call, and also writes at the level "all"', async () => {
  const [changes, all] = [auditing({ level: 'changes' }), auditing()];
  const recorded = async ({ record }: typeof all, methods: readonly string[]) => {
    const found: string[] = [];
    for (const method of methods) if (await record(method, Buffer.alloc(0))) found.push(method);
    return found;
  };
  const admin = [
    'Auth/AuthEnable',
    'Maintenance/Defragment',
    'KV/Compact',
    'Maintenance/Downgrade',
  ];
  const [writes, reads] = [
    ['KV/Put', 'Lease/LeaseGrant'],
    ['KV/Range', 'Auth/UserGet', 'Maintenance/Status'],
  ];
  assert.deepEqual(await recorded(changes, [...admin, ...writes, ...reads]), admin);
  assert.deepEqual(await recorded(all, [...admin, ...writes, ...reads]), [...admin, ...writes]);

  const reasonOf = async (...call: Parameters<typeof all.record>) =>
    (await changes.record(...call))?.reason;
  assert.equal(
    await reasonOf('KV/Put', put('a'), new TestCall()),
    'etcdserver: user name is empty',
  );
  assert.equal(
    await reasonOf('KV/Range', put('a'), withToken('void')),
    'etcdserver: invalid auth token',
  );
  assert.equal(await reasonOf('Maintenance/Hash', put('a'), withToken('alice')), DENIED.message);
  // The methods of locks and elections return UNKNOWN for every error.
  const unknown = { ...DENIED, code: Status.UNKNOWN };
  assert.equal(
    await reasonOf('/v3lockpb.Lock/Lock', put('a'), withToken('alice'), unknown),
    DENIED.message,
  );
  const late: CallStatus = { code: Status.UNAVAILABLE, message: 'etcdserver: request timed out' };
  assert.equal(await reasonOf('KV/Put', put('a'), withToken('root'), late), undefined);
});

test('records the names, keys and ids in a request, but no values, passwords or tokens', async () => {
  const { record } = auditing();
  const long = 'x'.repeat(1_000_000);
  const cut = `${'x'.repeat(256)}... (1000000 characters)`;
  const perm = { permType: 2, key: 'a', rangeEnd: '\0' };
  const secret = { password: 'hunter2', hashedPassword: '$2a$' };
  const operation = (key: string) => ({ request: { case: 'requestPut' as const, value: { key } } });
  const nested = {
    request: { case: 'requestTxn' as const, value: { success: [operation('nested')] } },
  };
  for (const [method, request, about] of [
    ['Auth/UserAdd', api.AuthUserAddRequest.encode({ name: 'bob', ...secret }), { user: 'bob' }],
    [
      'Auth/Authenticate',
      api.AuthenticateRequest.encode({ name: long, password: 'hunter2' }),
      { user: cut },
    ],
    [
      'Auth/UserGrantRole',
      api.AuthUserGrantRoleRequest.encode({ user: 'a', role: 'b' }),
      { user: 'a', role: 'b' },
    ],
    [
      'Auth/RoleGrantPermission',
      api.AuthRoleGrantPermissionRequest.encode({ name: 'app', perm }),
      { role: 'app', permission: 'READWRITE', keys: [{ key: 'a', rangeEndBase64: 'AA==' }] },
    ],
    [
      'KV/DeleteRange',
      api.DeleteRangeRequest.encode({ key: '\xff\0' }),
      { keys: [{ keyBase64: '/wA=' }] },
    ],
    ['KV/DeleteRange', api.DeleteRangeRequest.encode({ key: long }), { keys: [{ key: cut }] }],
    ['KV/Compact', api.CompactionRequest.encode({ revision: 7 }), { revision: '7' }],
    [
      'Lease/LeaseGrant',
      api.LeaseGrantRequest.encode({ ID: -1n, TTL: 60 }),
      { ttlSeconds: '60', lease: 'ffffffffffffffff' },
    ],
    [
      'Cluster/MemberUpdate',
      api.MemberUpdateRequest.encode({ ID: 15n, peerURLs: Array<string>(100).fill('u') }),
      { member: 'f', peerURLs: Array(16).fill('u') },
    ],
    [
      'KV/Txn',
      api.TxnRequest.encode({
        success: [nested, ...Array.from({ length: 20 }, () => operation('k'))],
      }),
      {
        keys: [{ key: 'nested' }, ...Array.from({ length: 15 }, () => ({ key: 'k' }))],
        ranges: 21,
      },
    ],
    ['KV/Put', Buffer.from([0xff]), {}],
  ] as const) {
    assert.deepEqual((await record(method, request))?.about, about, method);
  }
  assert.equal(
    await record('Maintenance/Alarm', Buffer.alloc(0)),
    undefined,
    'listing alarms changes nothing',
  );
});

test('records a stream when it ends, and each rejected watch', async () => {
  const { stream, entries } = intercepting({ level: 'changes' });
  for (const isCancelled of [false, true]) {
    const { listener } = stream(
      '/etcdserverpb.Maintenance/Snapshot',
      withToken('root'),
      (opened) => ({
        onMessage: () => (isCancelled ? undefined : opened.end(null)),
        onEnd() {},
        onCancel() {},
      }),
    );
    listener.onMessage(Buffer.alloc(0));
    listener.onCancel();
  }
  assert.deepEqual(
    entries.splice(0).map(({ user, outcome }) => [user, outcome]),
    [
      ['root', 'OK'],
      ['root', 'CANCELLED'],
    ],
  );
  const watched = await watchedMember();
  enableUsers(watched.member.authStore);
  const { listener } = stream('/etcdserverpb.Watch/Watch', withToken('alice'), (_stream, call) => {
    return watched.open(call).listener;
  });
  for (const key of ['a', 'z']) {
    listener.onMessage(encodeRequest({ create_request: { key: Buffer.from(key) } }));
  }
  watched.member.changeAuth((store) => {
    store.removeUser('alice');
    store.raiseRevision();
  });
  assert.deepEqual(
    entries.map(({ user, outcome, about }) => [user, outcome, about]),
    ['z', 'a'].map((key) => ['alice', 'PERMISSION_DENIED', { keys: [{ key }] }]),
  );
});

test('records shared gets only if they are denied', async () => {
  const { record } = auditing();
  const get = { request: { case: 'requestRange' as const, value: { key: 'a' } } };
  const gets = api.TxnRequest.encode({ success: [get, get] });
  assert.equal(await record('KV/Txn', gets, withToken('alice')), undefined);
  assert.ok(await record('KV/Txn', gets, withToken('alice'), DENIED));
  const tooMany = api.TxnRequest.encode({ success: Array.from({ length: 33 }, () => get) });
  assert.ok(await record('KV/Txn', tooMany, withToken('alice')));
});

const login = (name: string) => api.AuthenticateRequest.encode({ name });
const EMPTY = Buffer.alloc(0);

for (const [what, user, method, request, failure] of [
  ['rejected calls without a user', null, 'KV/Put', put('a'), null],
  ['empty transactions without a user', null, 'KV/Txn', EMPTY, null],
  ['empty transactions of a user without roles', 'bob', 'KV/Txn', EMPTY, null],
  ['leases of a user without roles', 'bob', 'Lease/LeaseGrant', EMPTY, null],
  ['logins of a user', 'bob', 'Auth/Authenticate', login('bob'), null],
  ['rejected calls of a user who may write', 'alice', 'KV/Put', put('z'), DENIED],
] as const) {
  test(`${what} cannot fill the log, and are counted`, async () => {
    const { record, omissions, clock } = auditing();
    const hasToken = user !== null && method !== 'Auth/Authenticate';
    const send = () =>
      record(method, request, hasToken ? withToken(user) : new TestCall(), failure);
    let recorded = 0;
    for (let count = 0; count < MAX_LIMITED_ENTRIES + 10; count++) if (await send()) recorded++;
    assert.equal(recorded, MAX_LIMITED_ENTRIES);
    await clock.run(60_000);
    assert.deepEqual(omissions, [{ user, omitted: 10 }]);
    clock.jump(3_600_000);
    assert.ok(await send());
  });
}

test('a flood hides neither the calls of other users, nor changes', async () => {
  const { record } = auditing();
  for (let count = 0; count <= MAX_LIMITED_ENTRIES; count++) {
    await record('KV/Put', put('z'), new TestCall());
    await record('KV/Put', put('z'), withToken('alice'), DENIED);
    assert.ok(await record('KV/Put', put('b'), withToken('alice')));
    assert.ok(await record('Auth/Authenticate', login('root'), new TestCall()));
  }
  assert.ok(await record('KV/Put', put('z'), withToken('bob'), DENIED));
  assert.ok(await record('Auth/Authenticate', login('bob'), new TestCall()));
});

test('a flood does not hide who has enabled authentication', async () => {
  const { record, call, entries, member } = auditing({ isEnabled: false });
  for (let count = 0; count <= MAX_LIMITED_ENTRIES; count++) {
    await record('Auth/Authenticate', login('bob'), new TestCall(), DENIED);
  }
  await call('/etcdserverpb.Auth/AuthEnable', new TestCall(), EMPTY, (_request, _call, reply) => {
    enableUsers(member.authStore);
    reply(null);
  });
  assert.equal(entries.length, 1);
});

test('long entries and unknown users do not raise the limit', async () => {
  const { call, entries } = auditing();
  const value = { key: 'k'.repeat(300) };
  const success = Array.from({ length: 16 }, () => ({
    request: { case: 'requestPut' as const, value },
  }));
  const request = api.TxnRequest.encode({ success });
  for (let count = 0; count < MAX_LIMITED_ENTRIES; count++) {
    const context = new TestCall({ peerCommonName: `unknown ${count}` });
    await call('/etcdserverpb.KV/Txn', context, request, (_txn, _call, reply) => reply(DENIED));
  }
  assert.ok(JSON.stringify(entries).length < 512 * MAX_LIMITED_ENTRIES);
});
