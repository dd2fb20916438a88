import assert from 'node:assert/strict';
import { test } from 'node:test';
import { TRUSTED } from '../../../../src/kv/auth/permissions.js';
import { MemberError } from '../../../../src/member/errors.js';
import { PutRequest, RangeRequest } from '../../../../src/rpc/generated/etcdserverpb.js';
import type { CallContext, StreamHandler, UnaryHandler } from '../../../../src/rpc/handlers.js';
import { MEMBER_BUDGET } from '../../../../src/rpc/handlers.js';
import { Status } from '../../../../src/rpc/status.js';
import { until } from '../../../support/until.js';
import { TestCall, userOf, withToken, wordOf } from '../auth/support.js';
import { bufferBytes, collectGarbage } from '../heap.js';
import { intercepting } from './support.js';

const PUT = '/etcdserverpb.KV/Put';
const RANGE = '/etcdserverpb.KV/Range';
const TXN = '/etcdserverpb.KV/Txn';
const WATCH = '/etcdserverpb.Watch/Watch';
const KEEP_ALIVE = '/etcdserverpb.Lease/LeaseKeepAlive';

/** Calls of `intercepting`, with outcomes as text: `ok USER`, or the error. */
function calling(options: Parameters<typeof intercepting>[0] = {}) {
  const all = intercepting(options);
  const outcome = async (path: string, context: CallContext, request?: Buffer) => {
    const status = await all.call(path, context, request);
    return status ? wordOf(status) : `ok ${userOf(context)}`;
  };
  /** Opens a stream, and records what its handler receives. */
  const open = (path: string, context: CallContext) => {
    const heard: string[] = [];
    const handler: StreamHandler = () => ({
      onMessage: (message) =>
        heard.push(
          `${message.toString()} by ${userOf(context)}${context.denial ? ` (${wordOf(context.denial)})` : ''}`,
        ),
      onEnd: () => heard.push('end'),
      onCancel: () => heard.push('cancel'),
    });
    const { client, listener } = all.stream(path, context, handler);
    const send = (text: string) => listener.onMessage(Buffer.from(text));
    return { heard, client, listener, send, end: () => client.ended && wordOf(client.ended) };
  };
  return { ...all, outcome, open };
}

test('each method admits the callers that its access option names', async () => {
  const { outcome } = calling();
  const [nobody, denied] = ['user name is empty', 'permission denied'];
  for (const [methods, ...expected] of [
    // Expected: no user, a user that does not exist, alice, root.
    [['KV/Range', 'Auth/AuthStatus'], 'ok null', 'ok zoe', 'ok alice', 'ok root'],
    [['KV/Put', 'KV/Txn', 'Lease/LeaseRevoke'], nobody, 'ok zoe', 'ok alice', 'ok root'],
    [
      ['Lease/LeaseGrant', 'Cluster/MemberList', 'Auth/UserGet'],
      nobody,
      denied,
      'ok alice',
      'ok root',
    ],
    [
      ['KV/Compact', 'Cluster/MemberAdd', 'Auth/UserAdd', 'Maintenance/Hash'],
      nobody,
      denied,
      denied,
      'ok root',
    ],
  ] as const) {
    for (const method of methods) {
      const path = `/etcdserverpb.${method}`;
      const contexts = [new TestCall(), withToken('zoe'), withToken('alice'), withToken('root')];
      assert.deepEqual(
        await Promise.all(contexts.map((context) => outcome(path, context))),
        expected,
        method,
      );
      assert.equal(await outcome(path, withToken('void')), 'invalid auth token', method);
    }
  }
});

test('identifies the caller by its token or certificate, unless the caller is already known', async () => {
  const { outcome, member } = calling();
  for (const [call, expected] of [
    [{ metadata: { authorization: 'Bearer  alice' } }, 'ok alice'],
    [{ metadata: { token: 'alice', authorization: 'bob' } }, 'ok alice'],
    [{ metadata: { token: 'late alice' } }, 'ok alice'],
    [{ peerCommonName: 'carol' }, 'ok carol'],
    [{ peerCommonName: 'carol', metadata: { token: 'void' } }, 'invalid auth token'],
    [{ caller: TRUSTED }, 'ok '],
    [{ caller: null }, 'user name is empty'],
  ] as const) {
    assert.equal(await outcome(PUT, new TestCall(call)), expected);
  }
  assert.equal(
    await outcome(TXN, new TestCall(), Buffer.alloc(0)),
    'ok null',
    'it needs no permission',
  );
  assert.equal(await outcome('/etcdserverpb.Auth/Authenticate', withToken('void')), 'ok null');
  member.authStore.setEnabled(false);
  assert.equal(await outcome('/etcdserverpb.Auth/UserAdd', withToken('void')), 'ok null');
});

test('a call that is cancelled while its token is verified does not reach its handler', async () => {
  const { call } = calling();
  const handler: UnaryHandler = () => assert.fail('the call was made');
  const context = withToken('late alice');
  void call(PUT, context, undefined, handler);
  context.cancel();
  await new Promise(setImmediate);
  await new Promise(setImmediate);
});

test('calls wait while the member has to apply a change of users, and share their reads', async (t) => {
  const { member, call, outcome } = calling();
  Object.assign(member.auth, { isBehind: true });
  const { mock } = t.mock.method(member, 'linearizableRead');
  const waiting = ['root', 'alice', 'bob', 'root'].map((user) => outcome(PUT, withToken(user)));
  assert.deepEqual(await Promise.all(waiting), ['ok root', 'ok alice', 'ok bob', 'ok root']);
  assert.equal(mock.callCount(), 2);

  // A handler that begins late would never learn of the cancellation, and could keep a lock.
  const contexts = [withToken('root'), withToken('root')];
  const cancelled = contexts.map((context) => call(PUT, context));
  for (const context of contexts) context.cancel();
  for (const status of await Promise.all(cancelled)) assert.equal(status?.code, Status.CANCELLED);

  member.readOutcome = new MemberError('MEMBER_TIMEOUT', 'no majority answers');
  assert.equal(await outcome(PUT, withToken('root')), 'request timed out');
});

// A follower that has missed a change of the users can become the leader while it verifies a token.
test('MoveLeader waits until the member has confirmed that its users are current', async () => {
  const { member, outcome } = calling();
  const moveLeader = () => outcome('/etcdserverpb.Maintenance/MoveLeader', withToken('root'));
  assert.equal(await moveLeader(), 'ok root');
  member.readOutcome = new MemberError('MEMBER_TIMEOUT', 'no majority answers');
  assert.equal(await moveLeader(), 'request timed out');
});

test('authorizes each message of a stream, and keeps their order', async () => {
  const { open, member } = calling();
  const late = open(KEEP_ALIVE, withToken('late alice'));
  for (const text of ['a', 'b', 'c']) late.send(text);
  late.listener.onEnd();
  assert.deepEqual(late.heard, []);
  await until('all have arrived', () => late.heard.length === 4);
  assert.deepEqual(late.heard, ['a by alice', 'b by alice', 'c by alice', 'end']);

  const path = '/etcdserverpb.Maintenance/Snapshot';
  const [denied, removed] = [open(path, withToken('alice')), open(path, withToken('root'))];
  denied.send('a');
  removed.send('a');
  member.authStore.removeUser('root');
  removed.send('b');
  removed.send('c');
  assert.deepEqual([denied.heard, denied.end()], [['cancel'], 'permission denied']);
  assert.deepEqual([removed.heard, removed.end()], [['a by root', 'cancel'], 'permission denied']);
});

test('a watch stream stays open when a watch is denied', () => {
  const { open, member } = calling();
  const { heard, send, client } = open(WATCH, withToken('void'));
  send('a');
  member.authStore.setEnabled(false);
  send('b');
  assert.deepEqual(heard, ['a by null (invalid auth token)', 'b by null']);
  assert.equal(client.ended, undefined);
});

test("a member that has just started makes etcd's Go client log in again for a watch", () => {
  const { open, clock } = calling();
  const watchWith = (token: string) => {
    const watch = open(WATCH, new TestCall({ metadata: { token, 'client-api-version': '3.7' } }));
    watch.send('a');
    return [...watch.heard, watch.client.ended?.code];
  };
  assert.deepEqual(watchWith('void'), ['cancel', Status.UNAVAILABLE]);
  assert.deepEqual(watchWith('alice'), ['a by alice', undefined]);
  // A client with a fixed token must get its error in the end.
  clock.tick(30_000);
  assert.deepEqual(watchWith('void'), ['a by null (invalid auth token)', undefined]);
});

test('charges messages while their token is verified, and reports valid credentials', async () => {
  const { outcome, open } = calling();
  let [bytes, authenticated] = [0, 0];
  const charged = (token: string): CallContext =>
    Object.assign(withToken(token), {
      budget: {
        ...MEMBER_BUDGET,
        charge: (more: number) => (bytes += more),
        onAuthenticated: () => authenticated++,
      },
    });
  await outcome(PUT, charged('void'));
  assert.equal(authenticated, 0);
  const { listener } = open(KEEP_ALIVE, charged('late alice'));
  for (let count = 0; count < 3; count++) listener.onMessage(Buffer.alloc(100_000));
  assert.ok(bytes > 300_000);
  await until('all memory is released', () => bytes === 0);
  assert.ok(authenticated > 0);
});

test('a learner serves only serializable reads and methods that concern itself', async () => {
  const { outcome, member, open } = calling();
  member.membership.isLearner = true;
  const refusal = 'rpc not supported for learner';
  const range = (serializable: boolean) => RangeRequest.encode({ key: 'a', serializable });
  assert.equal(await outcome(RANGE, withToken('root'), range(true)), 'ok root');
  assert.equal(await outcome(RANGE, withToken('root'), range(false)), refusal);
  assert.equal(await outcome(PUT, withToken('root')), refusal);
  assert.equal(await outcome('/etcdserverpb.Maintenance/Status', withToken('root')), 'ok root');
  assert.equal(open(WATCH, withToken('root')).end(), refusal);
});

test('calls that require a leader fail without one, and streams only in an outage', async () => {
  const { outcome, open, member, clock } = calling({ isEnabled: false });
  const requiring = () => new TestCall({ metadata: { hasleader: 'true' } });
  const [before, patient] = [open(WATCH, requiring()), open(WATCH, new TestCall())];
  member.leaderId = null;
  assert.equal(await outcome(RANGE, requiring()), 'no leader');
  assert.equal(await outcome(RANGE, new TestCall()), 'ok null');
  const during = open(WATCH, requiring());
  const { msUntilOutage } = member.consensus;
  await clock.run(10 * msUntilOutage);
  assert.deepEqual([before.heard, during.heard], [[], []]);
  member.consensus.msUntilOutage = 0;
  await clock.run(msUntilOutage);
  for (const { heard, end } of [before, during]) {
    assert.deepEqual([heard, end()], [['cancel'], 'no leader']);
  }
  assert.deepEqual([patient.heard, patient.client.ended], [[], undefined]);
  assert.equal(open(WATCH, requiring()).end(), 'no leader');
  assert.equal(open(WATCH, new TestCall()).end(), undefined);
  member.consensus.msUntilOutage = msUntilOutage;
  open(WATCH, requiring()).listener.onCancel();
  assert.equal(clock.sleepers, 0, 'nothing is checked without streams');
});

test("the login that precedes each stream of etcd's Go client waits for a leader", async () => {
  const { call, member } = calling();
  const logIn = async (metadata: Record<string, string>) => {
    member.leaderId = null;
    const context = new TestCall({ metadata: { hasleader: 'true', ...metadata } });
    return wordOf(await call('/etcdserverpb.Auth/Authenticate', context));
  };
  const go = { 'client-api-version': '3.7' };
  assert.equal(await logIn(go), 'ok');
  assert.equal(await logIn({}), 'no leader', 'our client tries another member instead');
  const read = new TestCall({ metadata: { hasleader: 'true', ...go } });
  assert.equal(wordOf(await call(RANGE, read)), 'no leader');
});

test('logs slow calls with their sizes, at most one per method in ten seconds', async () => {
  const { call, clock, lines } = calling({ isEnabled: false });
  const request = PutRequest.encode({ key: 'k', value: Buffer.from('secret') });
  const take = async (ms: number, path = PUT) => {
    await call(path, new TestCall(), request, (_request, _context, reply) => {
      clock.jump(ms);
      reply({ code: Status.UNAVAILABLE, message: 'late' }, Buffer.alloc(7));
    });
    await new Promise(setImmediate);
  };
  await take(300);
  await take(60_000, '/v3lockpb.Lock/Lock');
  assert.deepEqual(lines, []);
  for (let count = 0; count < 30; count++) await take(500);
  const about = {
    method: PUT,
    about: { keys: [{ key: 'k' }] },
    from: '127.0.0.1:1',
    outcome: 'UNAVAILABLE',
  };
  const sizes = {
    durationMs: 500,
    expectedMs: 300,
    requestBytes: request.length,
    responseBytes: 7,
    reason: 'late',
  };
  const message = { level: 'warn', message: 'request took too long' };
  // These two are measured in real time: test/system/flags/slow-requests.slow.test.ts.
  for (const { fields } of lines) {
    for (const name of ['eventLoopMs', 'gcMs']) Reflect.deleteProperty(fields, name);
  }
  assert.deepEqual(lines, [
    { ...message, fields: { ...about, ...sizes } },
    { ...message, fields: { ...about, ...sizes, suppressed: 19 } },
  ]);
});

test('counts calls by the API version of the client, up to a limit', async () => {
  const { outcome, open, clientRequests } = calling({ isEnabled: false });
  const versioned = (version: string) =>
    new TestCall({ metadata: { 'client-api-version': version } });
  await outcome(PUT, versioned('3.7'));
  open(WATCH, versioned('3.7'));
  for (let number = 0; number < 200; number++) await outcome(PUT, versioned(String(number)));
  assert.deepEqual(clientRequests.get('3.7'), { unary: 1, stream: 1 });
  assert.deepEqual(clientRequests.get('other'), { unary: 101, stream: 0 });
});

test('keeps no text of a client that is not a version', async () => {
  const { outcome, clientRequests } = calling({ isEnabled: false });
  await outcome(PUT, new TestCall({ metadata: { 'client-api-version': '3'.repeat(60_000) } }));
  assert.deepEqual([...clientRequests.keys()], ['other']);
});

test('a collection of the young generation frees the requests of answered calls', async () => {
  const { call } = intercepting({ isEnabled: false });
  const [count, sizeBytes] = [50, 20_000];
  const request = PutRequest.encode({ key: 'k', value: Buffer.alloc(sizeBytes) });
  const before = bufferBytes();
  for (let index = 0; index < count; index++) await call(PUT, new TestCall(), Buffer.from(request));
  collectGarbage({ type: 'minor' });
  collectGarbage({ type: 'minor' }); // waits until the buffers of the first collection are freed
  const kept = (process.memoryUsage().arrayBuffers - before) / sizeBytes;
  assert.ok(kept < count / 2, `${kept} of ${count} requests are still in memory`);
});
