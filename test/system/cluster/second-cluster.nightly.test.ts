// Ways in which replicas could end up as two clusters (split brain), or take the place of running
// members.
import assert from 'node:assert/strict';
import { once } from 'node:events';
import { cpSync, existsSync } from 'node:fs';
import { type AddressInfo, createServer, type Socket } from 'node:net';
import { join } from 'node:path';
import type { TestContext } from 'node:test';
import { Relay } from '../../support/relay.js';
import { until } from '../../support/until.js';
import { methods } from '../../support/wire/etcd-messages.js';
import { raftkv } from '../../unit/cli/raftkv.js';
import { callOnce } from './harness.js';
import { type Replica, scenario, type Three } from './replicas.js';
import { keysOf, put } from './restore.js';

/** Runs a command against these replicas. */
function command(name: string, replicas: readonly Replica[], flags: readonly string[] = []) {
  const endpoints = replicas.map(({ clientPort }) => `127.0.0.1:${clientPort}`).join();
  const timeouts = ['--dial-timeout=1m', '--command-timeout=1m'];
  return raftkv([name, `--endpoints=${endpoints}`, ...timeouts, ...flags]);
}

/** Resolves to the address. */
async function listen(t: TestContext, onConnection: (socket: Socket) => void): Promise<string> {
  const server = createServer(onConnection).listen(0, '127.0.0.1');
  t.after(() => void server.close());
  await once(server, 'listening');
  return `127.0.0.1:${(server.address() as AddressInfo).port}`;
}

/** Resolves to the reason. Fails if the replica becomes a member instead. */
async function reasonOf(replica: Replica, expected: RegExp): Promise<string> {
  let probe = { status: 0, text: '' };
  await replica.until(`waits with ${expected}`, async () => {
    probe = await replica.probe('/readyz');
    return probe.status === 200 || expected.test(probe.text);
  });
  assert.equal(probe.status, 503, `${replica.name} has a cluster`);
  return probe.text;
}

scenario('replicas that have seen a cluster never bootstrap another one', [], async (replicas) => {
  const old = (await replicas.add(3)) as Three;
  await Promise.all([old[1].kill(), old[2].kill()]);
  await old[0].until('has no leader', async () => {
    return (await old[0].probe('/health')).text.includes('NO LEADER');
  });
  const empty = (await replicas.create(3)) as Three;
  for (const replica of empty) replicas.start(replica);
  for (const replica of empty) await reasonOf(replica, /has no leader/);

  // The last member leaves discovery, and the waiting replicas restart.
  await Promise.all(replicas.all.map((replica) => replica.kill()));
  replicas.all = empty;
  for (const replica of empty) replicas.start(replica);
  for (const replica of empty) await reasonOf(replica, /has seen cluster/);
  assert.equal((await empty[0].probe('/livez')).status, 200);
  const waiting = await command('status', empty);
  assert.equal(waiting.code, 5);
  const [, lost] = /with --lost-cluster (\w+) /.exec(waiting.stderr) ?? assert.fail(waiting.stderr);
  const { stdout } = await command(
    'doctor',
    [empty[0]],
    [...empty[0].args, `--join=${empty[0].address}`, `--listen-peer-urls=${empty[0].peerUrl}`],
  );
  assert.match(stdout, /^error +cluster .*has seen cluster/m);
  assert.doesNotMatch(stdout, /^error +port/m);

  // The operator is wrong: the old members return.
  await empty[1].kill();
  replicas.start(empty[1], [`--lost-cluster=${lost}`]);
  await Promise.all(empty.map((replica) => replica.ready()));
  replicas.all = [...old, ...empty];
  await replicas.run(old);
  // Only a leader reports it, and a busy machine can change the leader.
  await until('status has the alarm', async () => {
    const { code, stdout } = await command('status', old);
    return code === 6 && stdout.includes('split brain: a second cluster answers at http');
  });
  await until('the metric has it', async () => {
    const { text } = await (await replicas.leader()).probe('/metrics');
    return /^raftkv_second_cluster 1$/m.test(text);
  });
  assert.match(replicas.log, /discovery shows a second cluster/);
  await until('the leader serves, and shows no error to the tools of etcd', async () => {
    const leader = await replicas.leader();
    await put(leader, 'key');
    const { errors = [] } = await callOnce(leader.clientPort, methods.status, {});
    const probes = await Promise.all(['/health', '/readyz'].map((path) => leader.probe(path)));
    return (errors as string[]).length === 0 && probes.every(({ status }) => status === 200);
  });
});

const SHORT_TIMEOUTS = ['--election-timeout=200', '--heartbeat-interval=20'];

scenario(
  'a replaced machine that stays in --join is reported',
  SHORT_TIMEOUTS,
  async (replicas) => {
    const [first] = (await replicas.create(1)) as [Replica];
    replicas.start(first, ['--voters=1']);
    await first.ready();
    // Only the second replica, a learner, has the address that nobody uses.
    const [second, gone] = (await replicas.create(2)) as Three;
    replicas.start(second, ['--voters=1']);
    await second.ready();
    const found = `because r2 found a problem with --join: no answer from ${gone.peerUrl}`;
    await until('status says so', async () =>
      (await command('status', [first])).stdout.includes(found),
    );
    assert.match(
      (await command('doctor', [first])).stdout,
      RegExp(`^warning +discovery .*${found}`, 'm'),
    );
  },
);

scenario('copies of all machines displace no running member', [], async (replicas, t) => {
  const originals = await replicas.add(3);
  const idsOf = (some: readonly Replica[]) =>
    Promise.all(some.map(async (replica) => (await replica.status()).id));
  const ids = await idsOf(originals);
  await put(originals[0] as Replica, 'key');
  // Nothing is written from here on, so the copies have complete logs and can win an election.
  const copies = await replicas.create(3);
  for (const [index, original] of originals.entries()) {
    original.pause();
    cpSync(original.dataDir, (copies[index] as Replica).dataDir, { recursive: true });
    original.resume();
  }

  // A silent address delays discovery. So the copy of the leader campaigns before it has found
  // the original, and followers grant their leader a new term at any time.
  const silent = await listen(t, (socket) => socket.on('error', () => undefined).resume());
  const addresses = [silent, ...replicas.all.map(({ address }) => address)].join();
  const timeouts = ['--election-timeout=250', '--heartbeat-interval=50'];
  for (const copy of copies) {
    copy.start([`--join=${addresses}`, `--listen-peer-urls=${copy.peerUrl}`, ...timeouts]);
  }
  for (const copy of copies) {
    await copy.until('has joined as a new member, or has displaced one', () => {
      return /moved the data aside/.test(copy.log) || originals.some(isSetAside);
    });
  }
  assert.equal(originals.find(isSetAside)?.name, undefined);
  await Promise.all(copies.map((copy) => copy.ready()));
  assert.deepEqual(await idsOf(originals), ids);
  for (const copy of copies) assert.deepEqual(await keysOf(copy), ['key']);
});

scenario('a copy of the only voter accepts no write', ['--voters=1'], async (replicas, t) => {
  const [original] = (await replicas.add(1)) as [Replica];
  const [copy] = (await replicas.create(1)) as [Replica];
  original.pause();
  cpSync(original.dataDir, copy.dataDir, { recursive: true });
  original.resume();

  // The copy is a majority by itself, and a silent address delays discovery.
  const silent = await listen(t, (socket) => socket.on('error', () => undefined).resume());
  copy.start([`--join=${silent},${original.address}`, `--listen-peer-urls=${copy.peerUrl}`]);
  await copy.ready();
  await put(copy, 'key');
  assert.deepEqual(await keysOf(original), ['key']);
});

function isSetAside({ dataDir }: Replica): boolean {
  return existsSync(join(dataDir, 'set-aside'));
}

scenario('replicas recognize the address of a load balancer', [], async (replicas, t) => {
  const all = (await replicas.create(3)) as Three;
  let connections = 0;
  let isSticky = true;
  const balancer = await new Relay(() => all[isSticky ? 0 : connections++ % 2]!.peerPort).open();
  t.after(() => balancer.close());
  const address = balancer.endpoint;
  for (const replica of all) {
    replica.start([`--join=${address}`, `--listen-peer-urls=${replica.peerUrl}`]);
  }

  const tooFew = await reasonOf(all[2], /found 2/);
  assert.match(tooFew, /If \S+ is a load balancer, give --join the addresses of the replicas/);
  assert.doesNotMatch(tooFew, /lower/);
  isSticky = false;
  await reasonOf(all[2], new RegExp(`${address} is a load balancer in front of`));
});
