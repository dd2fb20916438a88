import assert from 'node:assert/strict';
import { test, type TestContext } from 'node:test';
import { inspect } from 'node:util';
import { MEMBER } from '../../../../src/admission/callers.js';
import { LocalServices } from '../../../../src/api/local-services.js';
import { clientServices } from '../../../../src/api/services.js';
import { RecipeStore } from '../../../../src/api/services/recipe-store.js';
import type { TxnResponse } from '../../../../src/client/types.js';
import { SystemClock } from '../../../../src/lib/clock.js';
import { silentLogger } from '../../../../src/lib/logger.js';
import { OVERLOADED } from '../../../../src/member/errors.js';
import type { Member } from '../../../../src/member/member.js';
import { KVService, LeaseService } from '../../../../src/rpc/generated/etcdserverpb.js';
import { ElectionService } from '../../../../src/rpc/generated/v3electionpb.js';
import { LockService } from '../../../../src/rpc/generated/v3lockpb.js';
import type { Input } from '../../../../src/rpc/message.js';
import type { Method } from '../../../../src/rpc/service.js';
import { Status } from '../../../../src/rpc/status.js';
import { memoryChannel } from '../../../support/memory-channel.js';
import { until } from '../../../support/until.js';
import { testTable, WAIT } from '../../http2/served.js';
import { put, startLeader } from '../../member/support.js';
import { TestCall } from '../auth/support.js';
import { enableUsers } from '../auth/support.js';
import { watchedMember } from './watch-support.js';

const { Campaign, Leader, Observe, Proclaim, Resign } = ElectionService;
const name = 'q';
const unknown = (message: string) => ({ status: Status.UNKNOWN, message });

/** A real member with the leases 1, 2 and 3. The first one holds the lock, or leads. */
async function start(t: TestContext) {
  const { member, clock } = await startLeader(t);
  const connect = () => memoryChannel(clientServices(member, silentLogger).table, clock).channel;
  const channel = connect();
  /** Calls services that share only the keys with the others, as if they ran on another member. */
  const lockElsewhere = (lease: bigint) => {
    const { path, request } = LockService.Lock;
    return connect().unary({ path, timeoutMs: Infinity }, request.encode({ name, lease }));
  };
  const call = async <In, Out>(
    { path, request, response }: Method<In, Out>,
    fields: Input<In>,
    signal?: AbortSignal,
  ) =>
    response.decode(
      await channel.unary({ path, timeoutMs: Infinity, signal }, request.encode(fields)),
    );
  const lock = async (lease: bigint, signal?: AbortSignal) =>
    String((await call(LockService.Lock, { name, lease }, signal)).key);
  const unlock = (key: string) => call(LockService.Unlock, { key });
  const queue = async () =>
    (await call(KVService.Range, { key: 'q/', rangeEnd: 'q0' })).kvs
      .map(({ key }) => String(key))
      .join(' ');
  const queued = (keys: string) =>
    until(`the queue is ${keys}`, async () => (await queue()) === keys);
  for (const id of [1n, 2n, 3n]) await member.leases.grant(3600, id);
  assert.equal(await lock(1n), 'q/1');
  return { member, channel, call, lock, lockElsewhere, unlock, queue, queued };
}

test('the key of a lock names its lease, and a call without a lease gets one of 60 seconds', async (t) => {
  const { member, call, lock } = await start(t);
  assert.equal(await lock(1n), 'q/1', 'its owner gets it again');
  await member.leases.grant(3600, -17n);
  assert.equal(String((await call(LockService.Lock, { lease: -17n })).key), '/-11');
  const { key } = await call(LockService.Lock, { name: 'other' });
  const lease = BigInt(String(key).replace('other/', '0x'));
  assert.equal((await member.leases.timeToLive(lease, false)).grantedTtlSeconds, 60);
});

test('waiting calls get the lock in order, even after a compaction', async (t) => {
  const { member, call, lock, unlock, queued } = await start(t);
  const second = call(LockService.Lock, { name, lease: 2n });
  await queued('q/1 q/2');
  const third = lock(3n).then(() => member.revision);
  await queued('q/1 q/2 q/3');
  await call(KVService.Compact, { revision: (await put(member, 'x')).revision });
  await unlock('q/1');
  assert.equal((await second).header?.revision, 6, 'the revision at which its turn was seen');
  await member.leases.revoke(2n);
  assert.equal(await third, 7);
});

test('a cancelled call removes its key, and does not let the next one get the lock early', async (t) => {
  const { member, lock, unlock, queued } = await start(t);
  const cancel = new AbortController();
  const second = assert.rejects(lock(2n, cancel.signal));
  await queued('q/1 q/2');
  const third = lock(3n).then(() => member.revision);
  await queued('q/1 q/2 q/3');
  cancel.abort();
  await second;
  await queued('q/1 q/3');
  const { header } = await unlock('q/1');
  assert.equal(await third, header?.revision);
});

for (const when of ['before', 'after']) {
  test(`a call that begins ${when} another call with the same lease is cancelled keeps its key`, async (t) => {
    const { member, lock, unlock, queue, queued } = await start(t);
    const cancel = new AbortController();
    const abandoned = assert.rejects(lock(2n, cancel.signal));
    await queued('q/1 q/2');
    if (when === 'after') {
      cancel.abort();
      await abandoned;
    }
    const again = lock(2n);
    await put(member, 'x');
    cancel.abort();
    await unlock('q/1');
    assert.deepEqual([await again, await queue()], ['q/2', 'q/2']);
  });
}

for (const first of ['cancelled', 'repeated']) {
  test(`a late cancellation keeps the key of a call that was repeated at another member, if the ${first} call has created it`, async (t) => {
    const { call, lock, lockElsewhere, unlock, queue, queued } = await start(t);
    const cancel = new AbortController();
    const beginAbandoned = () => assert.rejects(lock(2n, cancel.signal));
    const abandonedFirst = first === 'cancelled' ? beginAbandoned() : null;
    if (abandonedFirst) await queued('q/1 q/2');
    const repeated = lockElsewhere(2n);
    await call(KVService.Put, { key: 'x' });
    await queued('q/1 q/2');
    const abandoned = abandonedFirst ?? beginAbandoned();
    await call(KVService.Put, { key: 'x' });

    // The member of the cancelled call pauses before it removes the key.
    const txn = t.mock.method(RecipeStore.prototype, 'txn');
    const removal = new Promise<() => Promise<unknown>>((onPaused) => {
      txn.mock.mockImplementation(function (this: RecipeStore, request) {
        if (!/requestDeleteRange/.test(inspect(request, { depth: null }))) {
          return this.call(KVService.Txn, request) as Promise<TxnResponse>;
        }
        onPaused(() => this.call(KVService.Txn, request));
        return new Promise(() => {});
      });
    });
    cancel.abort();
    const resume = await removal;
    await Promise.all([unlock('q/1'), repeated, abandoned]);
    await resume();
    assert.equal(await queue(), 'q/2');
  });
}

test('a repeated call that is cancelled while it waits removes the key', async (t) => {
  const { call, lock, queued } = await start(t);
  const cancel = new AbortController();
  const first = assert.rejects(lock(2n, cancel.signal));
  await queued('q/1 q/2');
  const second = assert.rejects(lock(2n, cancel.signal));
  await call(KVService.Put, { key: 'x' });
  cancel.abort();
  await Promise.all([first, second, queued('q/1')]);
});

/** Makes a lane refuse the requests of clients whose number, counted from 1, is in `refused`. */
function refuse(member: Member, kind: 'writes' | 'urgentWrites' | 'lists', refused: number[]) {
  const lane = member.admission.lanes[kind];
  const enter = lane.enter.bind(lane);
  let count = 0;
  lane.enter = (call, weight, now, begin, fail) => {
    const isClient = call.budget && call.budget.owner !== MEMBER;
    if (isClient && refused.includes(++count)) fail(OVERLOADED);
    else enter(call, weight, now, begin, fail);
  };
}

test('a call that has written its key is not refused', async (t) => {
  const { member, lock, unlock, queued } = await start(t);
  const second = lock(2n);
  await queued('q/1 q/2');
  refuse(member, 'lists', [1, 2]);
  await unlock('q/1');
  assert.equal(await second, 'q/2');
});

test('an overloaded member removes the key of a cancelled call', async (t) => {
  const { member, lock, queued } = await start(t);
  const cancel = new AbortController();
  const second = assert.rejects(lock(2n, cancel.signal));
  await queued('q/1 q/2');
  refuse(member, 'urgentWrites', [1]);
  cancel.abort();
  await Promise.all([second, queued('q/1')]);
});

test('a refused call leaves no lease behind', async (t) => {
  const { member, call, lock } = await start(t);
  refuse(member, 'writes', [2, 4, 6]);
  const refusal = unknown('etcdserver: too many requests');
  await assert.rejects(lock(0n), refusal);
  await assert.rejects(call(Campaign, { name }), refusal);
  await assert.rejects(call(Proclaim, { leader: { key: 'q/1', rev: 2 } }), refusal);
  assert.equal((await call(LeaseService.LeaseLeases, {})).leases.length, 3);
});

test('a call whose lease was revoked does not get the lock', async (t) => {
  const { member, call, lock, unlock, queued } = await start(t);
  const lost = assert.rejects(lock(2n), unknown('mutex: session is expired'));
  const unseated = assert.rejects(
    call(Campaign, { name, lease: 3n }),
    unknown('election: not leader'),
  );
  await queued('q/1 q/2 q/3');
  for (const id of [2n, 3n]) await member.leases.revoke(id);
  await Promise.all([unlock('q/1'), lost, unseated]);
});

test('errors have the code UNKNOWN and the texts of etcd', async (t) => {
  const { call, lock, unlock } = await start(t);
  await assert.rejects(lock(9n), unknown('etcdserver: requested lease not found'));
  await assert.rejects(unlock(''), unknown('etcdserver: key is not provided'));
  await assert.rejects(call(Leader, { name: 'other' }), unknown('election: no leader'));
  await assert.rejects(call(Proclaim, {}), unknown('"leader" field must be provided'));
  await assert.rejects(call(Resign, {}), unknown('"leader" field must be provided'));
  await unlock('q/none');
});

test('the oldest candidate leads, proclaims values and resigns, and Observe reports each change', async (t) => {
  const { member, channel, call, queue, queued } = await start(t);
  const heard: string[] = [];
  const onMessage = (bytes: Buffer): void => {
    const { header, kv } = Observe.response.decode(bytes);
    heard.push(`${header?.revision} ${String(kv?.key)} ${String(kv?.value)}`);
  };
  const observed = (line: string) => until(`"${line}" is observed`, () => heard.at(-1) === line);
  const campaign = (lease: bigint, value: string) =>
    call(Campaign, { name, lease, value: Buffer.from(value) });
  const { leader } = await campaign(1n, 'one');
  assert.deepEqual(leader, { name, key: 'q/1', rev: 2, lease: 1n });
  channel
    .stream({ path: Observe.path, timeoutMs: Infinity }, { onMessage, onEnd() {} })
    .send(Observe.request.encode({ name }));
  await observed('3 q/1 one');
  const second = campaign(2n, 'two');
  await queued('q/1 q/2');
  await call(Proclaim, { leader, value: Buffer.from('more') });
  await observed('5 q/1 more');
  assert.equal(String((await call(Leader, { name })).kv?.value), 'more');
  await call(Resign, { leader });
  assert.equal((await second).header?.revision, 4, 'of its entry, not of its election');
  await observed('6 q/2 two');
  await assert.rejects(call(Proclaim, { leader }), unknown('election: not leader'));
  await call(Resign, { leader });
  assert.equal(await queue(), 'q/2', 'resigning twice resigns for nobody else');
  await member.leases.revoke(2n);
  await campaign(3n, 'three');
  await observed('8 q/3 three');
  assert.equal(heard.length, 4);
});

test('a leader can campaign again after it has proclaimed without its lease', async (t) => {
  const { call } = await start(t);
  const { leader } = await call(Campaign, { name, lease: 1n });
  await call(Proclaim, { leader: { ...leader, lease: 0n } });
  assert.deepEqual((await call(Campaign, { name, lease: 1n })).leader, leader);
  assert.equal((await call(Leader, { name })).kv?.lease, 1n);
});

test('ends a wait for a key when the user loses the permission to read it', async () => {
  const { member } = await watchedMember();
  enableUsers(member.authStore);
  const parts = {
    member,
    services: new LocalServices({ unary: new Map(), streams: new Map() }, 1024, silentLogger),
    clock: new SystemClock(),
    logger: silentLogger,
  };
  const context = new TestCall({ caller: { user: 'alice', revision: member.authStore.revision } });
  const listeners = member.authListeners;
  const waits = new RecipeStore(parts, context, new AbortController().signal).untilEvent(
    { key: 'a' },
    1,
    () => false,
  );
  const outcome = waits.catch((error: unknown) => error);
  // A change that does not affect the permission has no effect.
  member.changeAuth((users) => users.raiseRevision());
  assert.equal(member.hub.size, 1);
  member.changeAuth((users) => {
    users.setRole({ name: 'app', permissions: [] });
    users.raiseRevision();
  });
  assert.equal(((await outcome) as { code?: string }).code, 'KV_PERMISSION_DENIED');
  assert.deepEqual([member.hub.size, member.authListeners], [0, listeners]);
});

test('a request that a recipe makes reaches its handler in the same turn, on behalf of the caller', async () => {
  const { member } = await watchedMember();
  const { table, seen } = testTable();
  const services = new LocalServices(table, 1024, silentLogger);
  const parts = { member, services, clock: new SystemClock(), logger: silentLogger };
  const caller = { user: 'alice', revision: 1 };
  const store = new RecipeStore(parts, new TestCall({ caller }), new AbortController().signal);
  const send = (value: Buffer) => store.call({ ...KVService.Put, path: WAIT }, { value });
  const refused = send(Buffer.alloc(1));
  assert.deepEqual([seen.contexts[0]?.caller, seen.contexts[0]?.remainingMs], [caller, Infinity]);
  seen.replies[0]?.({ code: Status.NOT_FOUND, message: 'no such thing' });
  await assert.rejects(refused, { status: Status.NOT_FOUND, message: 'no such thing' });
  await assert.rejects(send(Buffer.alloc(600_000)), { message: /larger than max/ });
});
