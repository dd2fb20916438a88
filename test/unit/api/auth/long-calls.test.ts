// Calls that are in flight while their JWT becomes outdated, or while the member stops.
import assert from 'node:assert/strict';
import { createSecretKey } from 'node:crypto';
import { test, type TestContext } from 'node:test';
import { JwtTokens } from '../../../../src/api/auth/jwt-tokens.js';
import { clientServices } from '../../../../src/api/services.js';
import { GrpcChannel } from '../../../../src/client/grpc-channel.js';
import {
  AuthService,
  KVService,
  WatchService,
} from '../../../../src/rpc/generated/etcdserverpb.js';
import { ElectionService } from '../../../../src/rpc/generated/v3electionpb.js';
import { LockService } from '../../../../src/rpc/generated/v3lockpb.js';
import type { Input } from '../../../../src/rpc/message.js';
import type { Method } from '../../../../src/rpc/service.js';
import { until } from '../../../support/until.js';
import { type LogLine, recordingLogger } from '../../lib/recording-logger.js';
import { startLeader } from '../../member/support.js';
import { serve } from '../server.js';

const { Campaign, Observe } = ElectionService;
const { Lock } = LockService;
const TTL_MS = 300_000;
const OLD_TOKEN = /revision of auth store is old/;
const name = 'q';
const password = 'secret';
const queueKeys = { key: 'q/', rangeEnd: 'q0' };

/** Root leads the election `q` with lease 1. Alice may use its keys. */
async function start(t: TestContext) {
  const { member } = await startLeader(t);
  const lines: LogLine[] = [];
  const logger = recordingLogger(lines);
  const time = { now: Date.now() };
  const key = createSecretKey(Buffer.from('a secret of the members'));
  const keys = { signMethod: 'HS256', signing: key, verifying: key };
  const tokens = new JwtTokens(member, { ...keys, ttlMs: TTL_MS, now: () => time.now }, logger);
  const { table } = clientServices(member, logger, { tokens, passwordCost: 4 });
  const { server, hostAndPort } = await serve({ table });
  const channel = new GrpcChannel(hostAndPort);
  t.after(() => channel.close());

  const call = async <In, Out>(
    { path, request, response }: Method<In, Out>,
    fields: Input<In>,
    token?: string,
    signal?: AbortSignal,
  ) => {
    const options = { path, timeoutMs: Infinity, token, signal };
    return response.decode(await channel.unary(options, request.encode(fields)));
  };
  const logIn = async (user: string) =>
    (await call(AuthService.Authenticate, { name: user, password })).token;
  const asRoot = async <In, Out>(method: Method<In, Out>, fields: Input<In>) =>
    call(method, fields, await logIn('root'));
  const open = <In, Out>({ path, request, response }: Method<In, Out>, token: string) => {
    const heard: Out[] = [];
    const errors: string[] = [];
    const stream = channel.stream(
      { path, timeoutMs: Infinity, token },
      {
        onMessage: (bytes) => heard.push(response.decode(bytes)),
        onEnd: (error) => errors.push(String(error)),
      },
    );
    const hears = (count: number) =>
      until('the stream answers', () => heard.length >= count || errors.length > 0);
    return { errors, hears, send: (fields: Input<In>) => stream.send(request.encode(fields)) };
  };
  const queued = (count: number) =>
    until('the queue has changed', async () => {
      return (await asRoot(KVService.Range, queueKeys)).count === count;
    });

  for (const id of [1n, 2n]) await member.leases.grant(3600, id);
  await call(Campaign, { name, lease: 1n });
  await call(AuthService.RoleAdd, { name: 'alice' });
  await call(AuthService.RoleGrantPermission, {
    name: 'alice',
    perm: { permType: 2, ...queueKeys },
  });
  for (const user of ['root', 'alice']) {
    await call(AuthService.UserAdd, { name: user, password });
    await call(AuthService.UserGrantRole, { user, role: user });
  }
  await call(AuthService.AuthEnable, {});
  return {
    member,
    server,
    call,
    asRoot,
    open,
    queued,
    lines,
    time,
    token: await logIn('alice'),
    changeOtherRole: () => asRoot(AuthService.RoleAdd, { name: 'other' }),
    revoke: () => asRoot(AuthService.UserRevokeRole, { name: 'alice', role: 'alice' }),
  };
}

test('Observe survives a change of another role, but not the loss of its permission', async (t) => {
  const { open, asRoot, token, changeOtherRole, revoke } = await start(t);
  const { send, hears, errors } = open(Observe, token);
  send({ name });
  await hears(1);
  await changeOtherRole();
  await asRoot(KVService.Put, { key: 'q/1' });
  await hears(2);
  assert.equal(errors.join(), '');
  await revoke();
  await hears(3);
  assert.match(errors.join(), /permission denied/);
});

test('an outdated token starts no Observe', async (t) => {
  const { open, token, changeOtherRole } = await start(t);
  await changeOtherRole();
  const { send, hears, errors } = open(Observe, token);
  send({ name });
  await hears(1);
  assert.match(errors.join(), OLD_TOKEN);
});

for (const method of [Lock, Campaign] as Method<{ name: string; lease: bigint }, unknown>[]) {
  test(`a waiting ${method.name} survives a change of another role`, async (t) => {
    const { call, asRoot, queued, token, changeOtherRole } = await start(t);
    const waiting = call(method, { name, lease: 2n }, token);
    await queued(2);
    await changeOtherRole();
    await Promise.all([waiting, asRoot(KVService.DeleteRange, { key: 'q/1' })]);
    // Without a lease, the call first grants one, which an outdated token may still do.
    for (const lease of [2n, 0n]) {
      await assert.rejects(call(method, { name, lease }, token), OLD_TOKEN);
    }
  });

  test(`a cancelled ${method.name} removes its key after a change of another role`, async (t) => {
    const { call, queued, token, changeOtherRole } = await start(t);
    const cancel = new AbortController();
    const waiting = assert.rejects(call(method, { name, lease: 2n }, token, cancel.signal));
    await queued(2);
    await changeOtherRole();
    cancel.abort();
    await Promise.all([waiting, queued(1)]);
  });

  test(`a waiting ${method.name} fails when its user loses the permission`, async (t) => {
    const { call, queued, token, revoke } = await start(t);
    const waiting = assert.rejects(call(method, { name, lease: 2n }, token), /permission denied/);
    await queued(2);
    await Promise.all([waiting, revoke()]);
  });
}

test('the probe of a watch whose token has expired causes no warning', async (t) => {
  const { open, token, time, lines } = await start(t);
  const { send, hears } = open(WatchService.Watch, token);
  send({ requestUnion: { case: 'createRequest', value: queueKeys } });
  await hears(1);
  time.now += TTL_MS;
  send({ requestUnion: { case: 'createRequest', value: { key: 'b', startRevision: -1 } } });
  await hears(2);
  assert.deepEqual(lines, []);
});

test('a stopping member completes a login, but ends a waiting Lock', async (t) => {
  const { member, server, call, queued, token } = await start(t);
  const lock = assert.rejects(call(Lock, { name, lease: 2n }, token), /server stopped/);
  await queued(2);
  const read = t.mock.method(member, 'linearizableRead', () => lock);
  const login = call(AuthService.Authenticate, { name: 'alice', password });
  await until('the login waits', () => read.mock.callCount() > 0);
  await Promise.all([login, server.close(60_000)]);
});
