import assert from 'node:assert/strict';
import { once } from 'node:events';
import { test, type TestContext } from 'node:test';
import { type ChannelCall, ChannelError } from '../../../src/client/channel.js';
import { ClusterClient } from '../../../src/client/cluster-client.js';
import { NO_HEADER, SeenData } from '../../../src/client/seen-data.js';
import { PutResponse, RangeRequest } from '../../../src/rpc/generated/etcdserverpb.js';
import { EtcdError, Status } from '../../../src/rpc/status.js';
import { until } from '../../support/until.js';
import { type LogLine, recordingLogger } from '../lib/recording-logger.js';
import { ScriptedChannel } from './scripted-channel.js';

const store = (revision: number, clusterId = 1n) => ({ revision, clusterId, raftTerm: 2 });
type Store = ReturnType<typeof store>;

/** A member whose responses contain only a header. */
class Member extends ScriptedChannel {
  session = {};
  hasLeader = true;
  /** The number of revisions that it has yet to apply. A linearizable call waits for them. */
  lag = 0;

  constructor(
    endpoint: string,
    public data: Store,
  ) {
    super(endpoint);
  }

  get methods(): string[] {
    return this.calls.map(({ path }) => path.split('/')[2] as string);
  }

  restartWith(data: Store): void {
    this.data = data;
    this.session = {};
    this.calls.length = 0;
  }

  override answer = async ({ path }: ChannelCall, request: Uint8Array) => {
    const isLocal = path.endsWith('/Range')
      ? RangeRequest.decode(Buffer.from(request)).serializable
      : /\/(Txn|Status)$/.test(path);
    if (!isLocal && !this.hasLeader) throw new ChannelError(Status.UNAVAILABLE, EtcdError.noLeader);
    if (!isLocal) this.lag = 0;
    if (path.endsWith('/LeaseRevoke') && this.data.revision === 1) {
      throw new ChannelError(Status.NOT_FOUND, 'etcdserver: requested lease not found');
    }
    if (path.endsWith('/Put')) this.data.revision++;
    const header = { ...this.data, revision: this.data.revision - this.lag };
    return PutResponse.encode({ header });
  };
}

function setUp(t: TestContext) {
  const real = store(100);
  const members = ['a', 'b', 'c'].map((name) => new Member(name, real)) as [Member, Member, Member];
  const lines: LogLine[] = [];
  const client = new ClusterClient(members, { logger: recordingLogger(lines) });
  t.after(() => client.close());
  /** Puts one key for each endpoint, and returns the revisions. */
  const putRound = async () => {
    const revisions: number[] = [];
    while (revisions.length < 3) revisions.push((await client.put('k', 'v')).header.revision);
    return revisions;
  };
  return { real, members, lines, client, putRound };
}

test('a checked connection gets no further request, even if serializable reads lag', async (t) => {
  const { members, client, putRound } = setUp(t);
  await putRound();
  await putRound();
  for (const member of members) Object.assign(member, { lag: 2 }).calls.length = 0;
  for (let left = members.length; left > 0; left--) await client.get('k', { serializable: true });
  for (let left = members.length; left > 0; left--) await client.get('k');
  for (const { methods } of members) assert.deepEqual(methods, ['Range', 'Range']);
});

test('a new connection costs one request, and a member that lags stays in use', async (t) => {
  const { real, members, lines, putRound } = setUp(t);
  const [a, b] = members;
  await putRound();
  a.restartWith(real);
  b.restartWith(real);
  b.lag = 50;
  await putRound();
  await putRound();
  assert.deepEqual(a.methods, ['Txn', 'Put', 'Put']);
  assert.deepEqual(b.methods, ['Txn', 'AuthStatus', 'Txn', 'Put', 'Put']);
  assert.deepEqual(lines, []);
});

for (const [name, other] of Object.entries({
  'an earlier revision': store(1),
  'another cluster ID': store(500, 2n),
})) {
  test(`sends no write to an endpoint that comes back with ${name}`, async (t) => {
    const { members, lines, putRound } = setUp(t);
    await putRound();
    members[0].restartWith(other);
    members[1].state = 'refuses';
    assert.deepEqual(await putRound(), [104, 105, 106]);
    assert.ok(!members[0].methods.includes('Put'));
    assert.equal(lines.length, 1);
    assert.match(lines[0]?.message ?? '', /the endpoints belong to different clusters/);
  });
}

for (const [name, call] of Object.entries({
  read: (client: ClusterClient) => client.get('k'),
  write: (client: ClusterClient) => client.put('k', 'v'),
  refusal: (client: ClusterClient) => client.leaseRevoke(1n),
})) {
  test(`repeats a ${name} elsewhere if the first use of an endpoint finds old data`, async (t) => {
    const { real, members, client } = setUp(t);
    members[1].data = store(1);
    await client.put('k', 'v');
    assert.equal((await call(client)).header.revision, real.revision);
  });
}

test('a watch is not created on old data', async (t) => {
  const { members, client } = setUp(t);
  const [, b] = members;
  b.data = store(1);
  await client.put('k', 'v');
  client.watch('k');
  await until('the stream opens', () => members.some(({ streams }) => streams.length > 0));
  assert.equal(b.streams.length, 0);
});

test('a watch leaves an endpoint that turns out to be outdated', async (t) => {
  const { members, client, putRound } = setUp(t);
  const [a, b, c] = members;
  a.data = store(1);
  client.watch('k');
  await until('the stream opens', () => a.streams.length > 0);
  await putRound();
  await until('the watch moves', () => b.streams.length + c.streams.length > 0);
  assert.ok(a.newest.isCanceled);
});

test('an outdated endpoint is used again only when it has rejoined', async (t) => {
  const { real, members, client, putRound } = setUp(t);
  const [a, b, c] = members;
  await putRound();
  a.restartWith(store(1));
  await putRound();
  b.state = c.state = 'refuses';
  await assert.rejects(
    client.put('k', 'v'),
    /a: this endpoint lacks data that the client has seen; .* restart the application/,
  );

  b.state = c.state = 'up';
  a.data.revision = 1_000_000;
  await putRound();
  assert.ok(!a.methods.includes('Put'));

  a.restartWith(real);
  await until('it is used', async () => (await putRound()) && a.methods.includes('Put'));
});

test('waits for a cluster that has the data, but no leader, and says so', async (t) => {
  const { members, lines, client, putRound } = setUp(t);
  const [a, b, c] = members;
  await putRound();
  a.restartWith(store(1));
  b.state = 'refuses';
  c.hasLeader = false;
  await assert.rejects(client.put('k', 'v', {}, { timeoutMs: 300 }), { maybeApplied: false });
  assert.ok(!a.methods.includes('Put'));
  assert.equal(lines.length, 1);
  assert.match(lines[0]?.message ?? '', /has no leader.*stop its members/);
});

test('does not warn if a member lags by a term while a new leader takes over', async () => {
  const header = (revision: number, raftTerm: number) => ({
    ...NO_HEADER,
    ...store(revision),
    raftTerm,
  });
  const follower = new Member('follower', store(100));
  const candidate = new Member('candidate', store(100));
  const lines: LogLine[] = [];
  const seen = new SeenData([follower, candidate], () => {}, recordingLogger(lines));
  seen.record(header(100, 3));
  // The candidate wins, and answers a write, just after it has refused the check.
  candidate.answer = async () => {
    seen.record(header(101, 3));
    throw new ChannelError(Status.UNAVAILABLE, EtcdError.noLeader);
  };
  await assert.rejects(async () => seen.check(follower), { retryable: true });
  follower.data = header(101, 3);
  await seen.check(follower);
  assert.deepEqual(lines, []);
});

const NEW_STARTS: Record<string, (members: [Member, Member, Member]) => Store> = {
  'all members are new'(members) {
    const data = store(1);
    for (const member of members) member.restartWith(data);
    return data;
  },
  'one member is new, and the others are gone'([a, b, c]) {
    a.restartWith(store(1));
    b.state = c.state = 'refuses';
    return a.data;
  },
  'two members are new, and an old one still runs'([a, b, c]) {
    a.restartWith(store(1));
    b.restartWith(a.data);
    c.hasLeader = false;
    return a.data;
  },
  'a repair has left two members behind'([a, b, c]) {
    a.restartWith(store(1_000, 2n));
    b.hasLeader = c.hasLeader = false;
    return a.data;
  },
};

for (const [name, startAnew] of Object.entries(NEW_STARTS)) {
  test(`continues with the new data if ${name}`, async (t) => {
    const { members, lines, putRound } = setUp(t);
    await putRound();
    const { revision } = startAnew(members);
    assert.deepEqual(await putRound(), [revision + 1, revision + 2, revision + 3]);
    assert.equal(lines.length, revision === 1 ? 1 : 0, 'it warns if the revision goes back');
  });
}

test('warns if one address leads to different clusters, by default in a process warning', async (t) => {
  const proxy = new Member('proxy', store(100));
  const client = new ClusterClient([proxy]);
  t.after(() => client.close());
  const warned = once(process, 'warning') as Promise<[Error]>;
  await client.put('k', 'v');
  proxy.data = store(1, 0xabn);
  await client.put('k', 'v');
  assert.match((await warned)[0].message, /proxy has revision 2 of cluster ab/);
});
