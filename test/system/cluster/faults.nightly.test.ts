import assert from 'node:assert/strict';
import { type ChildProcess, spawn, spawnSync } from 'node:child_process';
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { createInterface } from 'node:readline';
import { after, before, test } from 'node:test';
import { Etcd3 } from 'etcd3';
import { connect, type Coordinator, type LiveMap } from '../../../src/client.js';
import { until } from '../../support/until.js';
import { methods } from '../../support/wire/etcd-messages.js';
import type { Decoded, Fields } from '../../support/wire/protobuf.js';
import { Running } from '../../unit/cli/processes.js';
import { executable } from '../../unit/cli/raftkv.js';
import { callOnce, Cluster, type MemberProcess, program, TEST_TIMEOUT_MS } from './harness.js';
import { locks, Ownership, terms, transactions, type Workload } from './workloads.js';
import { assertMembersEqual, assertNothingLost, Writers } from './writers.js';

/*
 * One cluster with clients of every kind, while its members are killed, paused and restarted.
 * CLUSTER_PROGRAM=etcd tests etcd.
 */

const options = { timeout: TEST_TIMEOUT_MS };
/** The TTL of leases that must survive all faults. */
const TTL_SECONDS = 60;
const hasEtcdctl = spawnSync('etcdctl', ['version']).status === 0;
const RAFTKV = [process.execPath, executable] as const;
const ETCDCTL = hasEtcdctl ? (['etcdctl'] as const) : RAFTKV;

let cluster: Cluster;
let client: Coordinator;
let npm: Etcd3;
let writers: Writers;
let workloads: readonly Workload[] = [];
const lock = new Ownership();
const office = new Ownership();
/** By client, the changes that its watch has received, as `revision key`. */
const received = new Map<string, string[]>();
let mirror: LiveMap<string>;
/** Commands that wait for the same lock, or to be elected, with their keys and in their order. */
const queues: (readonly { readonly key: string; readonly command: Running }[])[] = [];
const endings: (() => unknown)[] = [];

before(async () => {
  // Members compact their logs after a few entries, and compare their data all the time.
  const extraArgs = [
    '--snapshot-count=50',
    '--snapshot-catchup-entries=10',
    '--corrupt-check-time=1s',
  ];
  cluster = await Cluster.prepare({ program, members: 3, extraArgs });
  for (const member of cluster.members) start(member);
  await cluster.ready();
  client = await connect({ endpoints: cluster.endpoints });
  npm = new Etcd3({
    hosts: cluster.endpoints.map((endpoint) => `http://${endpoint}`),
    // Otherwise it waits forever for a paused member.
    defaultCallOptions: ({ isStream }) => (isStream ? {} : { deadline: Date.now() + 3_000 }),
  });
  const rival = await connect({ endpoints: cluster.endpoints });
  endings.push(() => rival.close());
  writers = new Writers(cluster, 4);
  workloads = [
    writers.reads(),
    writers.puts(client),
    ...[client, rival].flatMap((contender) => [locks(contender, lock), terms(contender, office)]),
    ...['npm etcd3', 'another npm etcd3'].map((name) => transactions(npm, name)),
  ];
  await watchWriters();
  await holdLeases();
  for (const name of ['lock', 'elect']) queues.push(await queueFor(name));
});

after(async () => {
  // The tests report their failures.
  await Promise.allSettled(workloads.map((workload) => workload.stop()));
  for (const end of endings) void end();
  npm?.close();
  await client?.close();
  await cluster?.destroy();
});

/** The wall clocks of the members differ by ten minutes, and jump by an hour. */
function start(member: MemberProcess): void {
  const clock = join(cluster.directory, `${member.name}.mjs`);
  const offset = (cluster.members.indexOf(member) - 1) * 600_000;
  const jump = 'now() - begun > 2_000 ? 3_600_000 : 0';
  writeFileSync(
    clock,
    `const { now } = Date; const begun = now(); Date.now = () => now() + ${offset} + (${jump});`,
  );
  member.start([], ['env', `NODE_OPTIONS=--import=${clock}`]);
}

function run(tool: readonly [string, ...string[]], ...args: readonly string[]): Running {
  const command = new Running(
    [`--endpoints=${cluster.endpoints.join()}`, ...args],
    {},
    { program: [...tool] },
  );
  endings.push(() => command.kill());
  return command;
}

const call = (method: (typeof methods)[keyof typeof methods], fields: Fields) =>
  callOnce((cluster.members[0] as MemberProcess).clientPort, method, fields);

/** In the order of their last changes. */
async function keysUnder(prefix: string) {
  const { kvs = [] } = await call(methods.range, {
    key: prefix,
    range_end: `${prefix.slice(0, -1)}0`,
    sort_target: 3,
  });
  return (kvs as Decoded[]).map(({ key, version, mod_revision: revision }) => ({
    key: (key as Buffer).toString(),
    version: Number(version),
    revision: Number(revision),
  }));
}

async function watchWriters(): Promise<void> {
  const { prefix } = writers;
  const [byClient, byNpm]: [string[], string[]] = [[], []];
  received.set('raftkv/client', byClient).set('npm etcd3', byNpm);
  void (async () => {
    for await (const event of client.watch(prefix, { from: 1 })) {
      byClient.push(event.type === 'put' ? `${event.revision} ${event.key}` : event.type);
    }
  })();
  const watcher = await npm.watch().prefix(prefix).startRevision('1').create();
  endings.push(() => watcher.cancel());
  watcher.on('put', ({ key, mod_revision: revision }) =>
    byNpm.push(`${revision} ${key.toString()}`),
  );
  mirror = await client.mirror(prefix);
  if (hasEtcdctl) void watchWithEtcdctl(prefix);
}

async function watchWithEtcdctl(prefix: string): Promise<void> {
  const events: string[] = [];
  received.set('etcdctl', events);
  const endpoints = `--endpoints=${cluster.endpoints.join()}`;
  let child: ChildProcess;
  // It ends when its member has had no leader for four election timeouts. Then a user starts it
  // again.
  do {
    const next = 1 + parseInt(events.at(-1) ?? '0');
    child = spawn('etcdctl', [
      endpoints,
      'watch',
      '--prefix',
      prefix,
      `--rev=${next}`,
      '--write-out=json',
    ]);
    endings.push(() => child.kill());
    for await (const line of createInterface(child.stdout!)) {
      const { Events } = JSON.parse(line) as {
        Events?: { kv: { key: string; mod_revision: number } }[];
      };
      for (const { kv } of Events ?? []) events.push(`${kv.mod_revision} ${atob(kv.key)}`);
    }
  } while (!child.killed);
}

async function holdLeases(): Promise<void> {
  await client.put('leases/raftkv', '', { lease: await client.lease(TTL_SECONDS * 1_000) });
  const lease = npm.lease(TTL_SECONDS);
  endings.push(() => lease.release());
  await lease.put('leases/npm').value('');
  const { ID } = await call(methods.leaseGrant, { TTL: TTL_SECONDS });
  await call(methods.put, { key: 'leases/etcdctl', lease: ID });
  run(ETCDCTL, 'lease', 'keep-alive', (ID as bigint).toString(16));
}

async function queueFor(what: string) {
  const queue: { key: string; command: Running }[] = [];
  for (const tool of [ETCDCTL, RAFTKV, ETCDCTL]) {
    const command = run(
      tool,
      what,
      `queue-${what}`,
      what === 'lock' ? `--ttl=${TTL_SECONDS}` : 'a proposal',
    );
    await until(`${tool.join(' ')} ${what} is in the queue`, async () => {
      const keys = await keysUnder(`queue-${what}/`);
      if (keys.length > queue.length) queue.push({ key: keys.at(-1)!.key, command });
      return queue.at(-1)?.command === command;
    });
  }
  return queue;
}

/** Resolves when each client has made progress. */
async function allContinue(): Promise<void> {
  await Promise.all([writers.progress(50), ...workloads.map((workload) => workload.progress(5))]);
}

async function restart(member: MemberProcess): Promise<void> {
  start(member);
  await cluster.memberReady(member);
}

const faults: Readonly<Record<string, () => Promise<void>>> = {
  'the leader was killed': async () => {
    const leader = await cluster.leader();
    await leader.kill();
    await allContinue();
    await restart(leader);
  },
  'the leader was paused until the others had elected another one': async () => {
    const leader = await cluster.leader();
    leader.pause();
    await writers.progress(50);
    leader.resume();
  },
  'each member was restarted in turn': async () => {
    for (const member of cluster.members) {
      assert.equal(await member.terminate(), program === 'etcd' ? 'SIGTERM' : 0, member.log);
      await writers.progress(50);
      await restart(member);
    }
  },
  'a member was killed while it defragmented, and another one while it stopped': async () => {
    const [first, second] = (await cluster.followers()) as [MemberProcess, MemberProcess];
    const defragmenting = callOnce(first.clientPort, methods.defragment, {}).catch(() => undefined);
    await writers.progress(5);
    await first.kill();
    await defragmenting;
    await restart(first);
    const stopping = second.terminate();
    await writers.progress(5);
    await second.kill();
    assert.ok(['SIGKILL', 'SIGTERM', 0].includes(await stopping));
    await restart(second);
  },
  'all members were killed at once': async () => {
    await Promise.all(cluster.members.map((member) => member.kill()));
    for (const member of cluster.members) start(member);
  },
};

test('all clients continue after each fault', options, async (t) => {
  for (const [fault, cause] of Object.entries(faults)) {
    t.diagnostic(fault);
    await cause();
    await cluster.ready();
    await allContinue();
  }
});

test('no acknowledged write is lost, and all members are equal', options, async () => {
  await Promise.all([writers, ...workloads].map((workload) => workload.stop()));
  await assertNothingLost(cluster, writers);
  await assertMembersEqual(cluster);
  assert.deepEqual((await call(methods.alarm, {}))['alarms'] ?? [], []);
  const completed = workloads.slice(-2).map(({ name, completed }) => [name, completed]);
  assert.deepEqual(await npm.get('counts').json(), Object.fromEntries(completed));
});

test('each watch has received every change once and in order', options, async () => {
  const keys = await keysUnder(writers.prefix);
  const changes = keys.map(({ revision, key }) => `${revision} ${key}`);
  for (const [name, events] of received) {
    await until(`${name} has received the last change`, () => events.at(-1) === changes.at(-1));
    assert.deepEqual(events, changes, name);
  }
  await mirror.waitFor(keys.at(-1)!.revision);
  assert.deepEqual([...mirror.keys()].sort(), keys.map(({ key }) => key).sort());
});

test('locks and elections had one owner at a time, with increasing tokens', options, () => {
  for (const { tokens } of [lock, office]) {
    assert.deepEqual(
      tokens,
      [...new Set(tokens)].sort((a, b) => a - b),
    );
  }
});

test(
  'etcdctl and raftkv get a lock, and are elected, in the order of their requests',
  options,
  async () => {
    for (const queue of queues) {
      for (const [index, { key, command }] of queue.entries()) {
        await until(`${key} is printed`, () => command.stdout.includes(key));
        for (const waiting of queue.slice(index + 1)) {
          assert.ok(!waiting.command.stdout.includes(waiting.key));
        }
        command.signal('SIGINT');
        await command.ended;
      }
    }
  },
);

test('no lease was lost that its client renewed', options, async () => {
  const keys = await keysUnder('leases/');
  assert.deepEqual(keys.map(({ key, version }) => `${key} ${version}`).sort(), [
    'leases/etcdctl 1',
    'leases/npm 1',
    'leases/raftkv 1',
  ]);
});
