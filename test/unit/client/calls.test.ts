import assert from 'node:assert/strict';
import { afterEach, beforeEach, test } from 'node:test';
import { ChannelError } from '../../../src/client/channel.js';
import { ClusterClient } from '../../../src/client/cluster-client.js';
import { ClientError } from '../../../src/client/errors.js';
import { AuthService, MaintenanceService } from '../../../src/rpc/generated/etcdserverpb.js';
import { SeededRandom } from '../../../src/testing/simulation/random.js';
import { ManualClock } from '../../support/manual-clock.js';
import { ScriptedChannel } from './scripted-channel.js';

/* Which member gets a call, and when it is repeated. */

let clock: ManualClock;
let members: readonly [ScriptedChannel, ScriptedChannel, ScriptedChannel];
let client: ClusterClient;

beforeEach(() => {
  clock = new ManualClock();
  members = [new ScriptedChannel('one'), new ScriptedChannel('two'), new ScriptedChannel('three')];
  client = new ClusterClient(members, { clock, random: new SeededRandom(1n) });
});
afterEach(() => client.close());

const asked = (): number[] => members.map(({ calls }) => calls.length);
const failing = (status: number, text: string) => () =>
  Promise.reject(new ChannelError(status, text));
const silence = (): Promise<Buffer> => new Promise(() => undefined);
const success = (): Promise<Buffer> => Promise.resolve(Buffer.alloc(0));

/** A member that answers nothing, until the timeout of the call. */
const frozen = async ({ timeoutMs }: { readonly timeoutMs: number }): Promise<Buffer> => {
  await clock.sleep(timeoutMs);
  throw new ChannelError(4, 'Deadline exceeded');
};

/** Makes the call while `ms` pass. */
async function within<T>(ms: number, call: Promise<T>): Promise<T> {
  let settled = false;
  const result = call.finally(() => (settled = true));
  // The test checks the result below.
  result.catch(() => undefined);
  await clock.run(ms);
  assert.ok(settled, `not settled within ${ms} ms`);
  return result;
}

test('sends calls to all endpoints in turn', async () => {
  for (let count = 0; count < 6; count++) await within(0, client.put('k', 'v'));
  assert.deepEqual(asked(), [2, 2, 2]);
});

test('the error for an unknown option names the method', async () => {
  await assert.rejects(async () => client.del('k', { unknown: true } as object), /\bdel\b/);
});

test('an endpoint that does not connect delays only the first call, by 200 ms', async () => {
  members[0].state = 'silent';
  await within(200, client.put('k', 'v'));
  assert.deepEqual(asked(), [0, 1, 0]);
  for (let count = 0; count < 60; count++) {
    await within(0, client.put('k', 'v'));
    await clock.run(100);
  }
  assert.equal(asked()[0], 0);
  assert.ok(members[0].dials <= 8, `${members[0].dials} dials in 6 s`);
});

test('reconnects in the background to an endpoint that was down', async () => {
  members[0].state = 'refuses';
  const putFor3Seconds = async () => {
    for (let count = 0; count < 30; count++) {
      await within(0, client.put('k', 'v'));
      await clock.run(100);
    }
  };
  await putFor3Seconds();
  assert.equal(asked()[0], 0);
  members[0].state = 'up';
  await putFor3Seconds();
  assert.ok(members[0].calls.length >= 5);
});

test('avoids an endpoint for a second after its connection broke', async () => {
  for (let count = 0; count < 3; count++) await within(0, client.get('k'));
  members[0].answer = failing(14, 'the connection broke');
  await within(0, client.get('k'));
  const [before] = asked();
  for (let count = 0; count < 9; count++) await within(0, client.get('k'));
  assert.equal(asked()[0], before);
});

test('sends a read to another member when one does not answer, but not a write', async () => {
  members[0].answer = frozen;
  await within(2_000, client.get('k'));
  assert.deepEqual(asked(), [1, 1, 0]);
  members[2].answer = frozen;
  const put = client.put('k', 'v');
  await assert.rejects(within(5_000, put), {
    code: 'CLIENT_TIMEOUT',
    maybeApplied: true,
    retryable: false,
  });
  assert.deepEqual(asked(), [1, 1, 1]);
});

test('a read that no member answers ends at its timeout', async () => {
  for (const member of members) member.answer = frozen;
  await assert.rejects(within(5_000, client.get('k')), { code: 'CLIENT_TIMEOUT', retryable: true });
  const reads = members.map(
    ({ calls }) => calls.filter(({ path }) => path.endsWith('/Range')).length,
  );
  assert.deepEqual(reads, [1, 1, 1]);
});

test('a member that did not answer a write is used again only after it has answered a probe', async () => {
  const [first, ...others] = members;
  first.answer = failing(4, 'Deadline exceeded');
  await assert.rejects(within(0, client.put('k', 'v')), { code: 'CLIENT_TIMEOUT' });
  const puts = () => first.calls.filter(({ path }) => path.endsWith('/Put')).length;
  const putFor6Seconds = async () => {
    for (let count = 0; count < 60; count++) {
      await within(0, client.put('k', 'v'));
      await clock.run(100);
    }
  };
  await putFor6Seconds();
  assert.equal(puts(), 1);
  assert.ok(first.calls.length > 2, 'it is probed');
  // A write waits for the next leader instead.
  for (const member of others) member.answer = failing(14, 'etcdserver: no leader');
  const put = client.put('k', 'v');
  await clock.run(1_000);
  for (const member of others) member.answer = success;
  await within(200, put);
  assert.equal(puts(), 1);
  first.answer = success;
  await putFor6Seconds();
  assert.ok(puts() > 10);
});

test('sends a request that concerns one member to no other member, even if it takes long', async () => {
  members[0].answer = silence;
  client.call(MaintenanceService.Defragment, {}).catch(() => undefined);
  await clock.run(4_000);
  assert.deepEqual(asked(), [1, 0, 0]);
});

test('tries each endpoint once if all are unavailable, and uses them again for the next call', async () => {
  for (const member of members) member.answer = failing(14, 'etcdserver: request timed out');
  await assert.rejects(within(0, client.get('k')), { code: 'CLIENT_UNAVAILABLE' });
  assert.deepEqual(asked(), [1, 1, 1]);
  const waiting = client.get('k', {}, { waitForReady: true });
  await clock.run(2_000);
  for (const member of members) member.answer = success;
  await within(200, waiting);
});

test('repeats a call until a member has a leader', async () => {
  for (const member of members) member.answer = failing(14, 'etcdserver: no leader');
  const put = client.put('k', 'v');
  await clock.run(1_000);
  const [rounds = 0] = asked();
  assert.ok(rounds >= 4 && rounds <= 10, `${rounds} rounds in a second`);
  assert.equal(members[0].calls[0]?.requireLeader, true);
  members[2].answer = success;
  await within(200, put);
  members[2].answer = failing(14, 'etcdserver: no leader');
  const late = client.put('k', 'v', {}, { timeoutMs: 1_000 });
  const expected = { message: 'etcdserver: no leader', maybeApplied: false, retryable: true };
  await assert.rejects(within(1_000, late), expected);
});

test('sends a write to another member only if it was certainly not applied', async () => {
  for (const text of ['etcdserver: no leader', 'etcdserver: rpc not supported for learner']) {
    members[0].answer = failing(14, text);
    await within(0, client.put('k', 'v'));
    await clock.run(2_000);
  }
  for (const status of [14, 2, 13]) {
    for (const member of members) member.answer = failing(status, 'etcdserver: request timed out');
    const before = asked().reduce((a, b) => a + b);
    await assert.rejects(within(0, client.put('k', 'v')), { maybeApplied: true, retryable: false });
    assert.equal(
      asked().reduce((a, b) => a + b),
      before + 1,
    );
  }
  members[0].answer =
    members[1].answer =
    members[2].answer =
      () => Promise.resolve(Buffer.of(0x0a, 0xff));
  await assert.rejects(within(0, client.put('k', 'v')), {
    code: 'CLIENT_FAILED',
    maybeApplied: true,
  });
});

test('an idempotent write may have been applied if any of its attempts may have been', async () => {
  const put = () => within(1_000, client.put('k', 'v', {}, { isIdempotent: true, timeoutMs: 900 }));
  for (const member of members) member.answer = failing(14, 'etcdserver: no leader');
  await assert.rejects(put(), { reason: 'NO_LEADER', maybeApplied: false, retryable: true });
  await clock.run(2_000);
  members[1].answer = failing(14, 'etcdserver: request timed out');
  await assert.rejects(put(), { maybeApplied: true, retryable: true });
});

test('sends hasleader only with calls that need a leader', async () => {
  await within(0, client.get('k', { serializable: true }));
  await within(0, client.memberList());
  await within(0, client.status());
  assert.deepEqual(
    members.map(({ calls }) => calls[0]?.requireLeader),
    [false, false, false],
  );
});

test('a signal ends a call that has not started, waits for a leader or for a response', async () => {
  const reason = new Error('enough');
  const aborted = { code: 'CLIENT_ABORTED', cause: reason, maybeApplied: false };
  await assert.rejects(
    within(0, client.put('k', 'v', {}, { signal: AbortSignal.abort(reason) })),
    aborted,
  );
  for (const member of members) member.answer = failing(14, 'etcdserver: no leader');
  const stop = new AbortController();
  const put = client.put('k', 'v', {}, { signal: stop.signal });
  await clock.run(500);
  stop.abort(reason);
  await assert.rejects(within(0, put), aborted);
  assert.equal(asked().reduce((a, b) => a + b) > 0, true);
});

test('sends a lease renewal that is not answered to another member', async () => {
  const renewal = client.leaseKeepAlive(7n);
  await clock.run(0);
  assert.deepEqual(members[0].newest.look(), [{ ID: 7 }]);
  members[0].newest.break(2, 'not a primary lessor');
  await clock.run(0);
  members[1].newest.reply({ ID: 7, TTL: 60 });
  members[1].newest.finish();
  assert.equal((await within(0, renewal)).TTL, 60);
});

/** Members that issue the tokens `t1`, `t2`, ... and accept only the latest one. */
function issueTokens(): { readonly seen: string[]; latest: number; refusal: ChannelError | null } {
  const tokens = { seen: [] as string[], latest: 0, refusal: null as ChannelError | null };
  for (const member of members) {
    member.answer = async ({ path, token }) => {
      await Promise.resolve();
      tokens.seen.push(path.endsWith('/Authenticate') ? 'authenticate' : String(token));
      if (tokens.refusal) throw tokens.refusal;
      if (path.endsWith('/Authenticate')) return Buffer.from(`\x12\x02t${++tokens.latest}`);
      if (token !== `t${tokens.latest}`) {
        throw new ChannelError(16, 'etcdserver: invalid auth token');
      }
      return Buffer.alloc(0);
    };
  }
  return tokens;
}

test('concurrent calls share one authentication, and are repeated when their token is rejected', async () => {
  const alice = new ClusterClient(members, { clock, auth: { username: 'alice', password: 'pw' } });
  const tokens = issueTokens();
  await within(0, Promise.all([alice.put('a', ''), alice.put('b', '')]));
  assert.deepEqual(tokens.seen.splice(0), ['authenticate', 't1', 't1']);
  tokens.latest = 7; // the password was changed
  await within(0, Promise.all([alice.put('a', ''), alice.put('b', '')]));
  assert.deepEqual(tokens.seen.splice(0), ['t1', 't1', 'authenticate', 't8', 't8']);
  tokens.refusal = new ChannelError(
    3,
    'etcdserver: authentication failed, invalid user ID or password',
  );
  tokens.latest = 9;
  const other = new ClusterClient(members, {
    clock,
    auth: { username: 'alice', password: 'wrong' },
  });
  await assert.rejects(within(0, other.put('a', '')), {
    code: 'CLIENT_REJECTED',
    maybeApplied: false,
  });
});

test('logs in with the name and the password, and a broken login applies no write', async () => {
  client = new ClusterClient([members[0]], { clock, auth: { username: 'alice', password: 'pw' } });
  const logins = new Set<string>();
  members[0].answer = (_call, request) => {
    const { name, password } = AuthService.Authenticate.request.decode(Buffer.from(request));
    logins.add(`${name} ${password}`);
    return failing(14, 'the connection broke')();
  };
  const put = client.put('k', 'v', {}, { timeoutMs: 1_000 });
  await assert.rejects(within(2_000, put), { maybeApplied: false });
  assert.deepEqual([...logins], ['alice pw']);
});

test('sends a given token without authenticating, and fails when it is rejected', async () => {
  const tokens = issueTokens();
  const alice = new ClusterClient(members, { clock, auth: { token: 'jwt' } });
  await assert.rejects(within(0, alice.put('a', '')), /invalid auth token/);
  assert.deepEqual(tokens.seen, ['jwt']);
});

test('sends no token while authentication is disabled', async () => {
  const tokens = issueTokens();
  tokens.refusal = new ChannelError(9, 'etcdserver: authentication is not enabled');
  const alice = new ClusterClient(members, { clock, auth: { username: 'alice', password: 'pw' } });
  const put = await within(
    0,
    alice.put('a', '').catch((thrown: unknown) => thrown),
  );
  assert.ok(put instanceof ClientError);
  assert.deepEqual(tokens.seen, ['authenticate', 'undefined']);
});

test('backs off before it retries a refused call, and retries only while its retry budget lasts', async () => {
  for (const member of members) member.answer = failing(2, 'etcdserver: too many requests');
  const attempts = (): number => asked().reduce((sum, count) => sum + count);
  const calls = Array.from({ length: 100 }, () =>
    assert.rejects(client.put('k', 'v'), { reason: 'TOO_MANY_REQUESTS' }),
  );
  await clock.run(0);
  assert.equal(attempts(), 100);
  await within(1000, Promise.all(calls));
  assert.equal(attempts(), 110);
});

test('a burst of calls waits in the client, where renewals and revocations overtake it', async () => {
  const [member] = members;
  client = new ClusterClient([member], { clock });
  member.answer = () => clock.sleep(1_000).then(success);
  const puts = Array.from({ length: 1_000 }, () => client.put('k', 'v'));
  const late = client.put('k', 'v', {}, { timeoutMs: 500 });
  const renewal = client.leaseKeepAlive(7n);
  await assert.rejects(within(500, late), {
    code: 'CLIENT_TIMEOUT',
    maybeApplied: false,
    retryable: true,
  });
  assert.equal(member.calls.length, 256);
  member.newest.reply({ ID: 7, TTL: 60 });
  await within(0, renewal);
  await within(1_000, client.leaseRevoke(7n));
  await within(2_500, Promise.all(puts));
});

test('a burst that takes longer than the default timeout succeeds', async () => {
  members[0].answer = () => clock.sleep(400).then(success);
  client = new ClusterClient([members[0]], { clock });
  await within(8_000, Promise.all(Array.from({ length: 4_000 }, () => client.put('k', 'v'))));
});

test('an endpoint that was down is used again even if it rejects the probe', async () => {
  const [member] = members;
  member.state = 'refuses';
  await within(0, client.put('k', 'v'));
  member.state = 'up';
  const isProbe = ({ path }: { path: string }) => path === MaintenanceService.Status.path;
  const reject = failing(3, 'etcdserver: user name is empty');
  member.answer = (call) => (isProbe(call) ? reject() : success());
  for (let count = 0; count < 9; count++) await within(1_000, client.put('k', 'v'));
  assert.ok(member.calls.some((call) => !isProbe(call)));
});

test('calls that wait for a frozen member go to another one', async () => {
  members[0].answer = frozen;
  await within(
    2_000,
    Promise.all(Array.from({ length: 1_500 }, () => client.get('k', {}, { timeoutMs: 5_000 }))),
  );
});

for (const [fault, answer] of [
  ['has no leader', failing(14, 'etcdserver: no leader')],
  ['does not answer', frozen],
] as const) {
  test(`opens a new connection to its only endpoint if the member ${fault}`, async () => {
    const channel = Object.assign(members[0], { reconnect: () => (members[0].answer = success) });
    channel.answer = answer;
    client = new ClusterClient([channel], { clock });
    await within(2_000, client.get('k', {}, { waitForReady: true }));
  });
}

for (const endpoints of [1, 3]) {
  test(`writes that hang at one member block no other call: ${endpoints} endpoint(s)`, async () => {
    const reconnect = (onReplaced: () => void): void => {
      members[0].answer = success;
      onReplaced();
    };
    Object.assign(members[0], { reconnect, answer: silence });
    client = new ClusterClient(members.slice(0, endpoints), { clock });
    let written = 0;
    for (let put = 0; put < 1_000; put++) void client.put('k', 'v').then(() => written++);
    await clock.run(1_100);
    assert.equal(written, 1_000 - 256);
  });
}

test('logs in again at its only endpoint when the token has expired', async () => {
  client = new ClusterClient([members[0]], { clock, auth: { username: 'alice', password: 'pw' } });
  const tokens = issueTokens();
  await within(0, client.put('a', ''));
  tokens.latest = 7;
  await within(100, client.put('a', ''));
});
