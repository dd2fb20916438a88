import assert from 'node:assert/strict';
import { spawnSync } from 'node:child_process';
import { rmSync } from 'node:fs';
import { afterEach, test } from 'node:test';
import { until } from '../../support/until.js';
import { type Method, methods } from '../../support/wire/etcd-messages.js';
import { CONNECTION_LOST } from '../../support/wire/grpc-connection.js';
import type { Decoded, Fields } from '../../support/wire/protobuf.js';
import {
  CallError,
  callOnce,
  Cluster,
  isInstalled,
  type MemberProcess,
  TEST_TIMEOUT_MS,
} from './harness.js';
import { assertMembersEqual, assertNothingLost, Writers } from './writers.js';

const options = {
  timeout: TEST_TIMEOUT_MS,
  skip: !isInstalled('raftkv') && 'build it first: npm run build',
};
const noEtcdctl =
  spawnSync('etcdctl', ['version'], { stdio: 'ignore' }).status !== 0 && 'etcdctl is not installed';
const FAILED_PRECONDITION = 9;
const UNAVAILABLE = 14;
const LEARNER_NOT_READY =
  'etcdserver: can only promote a learner member which is in sync with leader';
const UNHEALTHY = 'etcdserver: unhealthy cluster';
const NOT_STARTED = 'etcdserver: re-configuration failed due to not enough started members';
const RUNS_NO_MORE = 3;

let cluster: Cluster;
const removed: MemberProcess[] = [];

afterEach(async () => {
  for (const member of removed.splice(0)) await member.kill();
  await cluster.destroy();
});

interface Listed {
  readonly ID: bigint;
  readonly name?: string;
  readonly isLearner?: boolean;
}

async function listed(by: MemberProcess): Promise<readonly Listed[]> {
  const reply = await callOnce(by.clientPort, methods.memberList, { linearizable: true });
  return reply['members'] as unknown as readonly Listed[];
}

async function idOf(member: MemberProcess): Promise<bigint> {
  const status = await callOnce(member.clientPort, methods.status, {});
  return (status['header'] as Decoded)['member_id'] as bigint;
}

/** Repeats a call while it fails with a temporary error. */
async function retry<T>(
  what: string,
  attempt: () => Promise<T>,
  isTemporary: (error: Error) => boolean,
): Promise<T> {
  let result: T | undefined;
  await until(what, async () => {
    try {
      result = await attempt();
      return true;
    } catch (error) {
      if (isTemporary(error as Error)) return false;
      throw error;
    }
  });
  return result as T;
}

const onceHealthy = <T>(attempt: () => Promise<T>) =>
  retry('the leader accepts the change', attempt, ({ message }) =>
    [UNHEALTHY, LEARNER_NOT_READY, NOT_STARTED].includes(message),
  );

/** A starting member first checks whether its port is free, which resets a connection. */
const firstReply = (member: MemberProcess, method: Method, fields: Fields) =>
  retry(
    `${member.name} listens`,
    () => callOnce(member.clientPort, method, fields),
    (error: NodeJS.ErrnoException) =>
      error instanceof CallError
        ? error.status === CONNECTION_LOST
        : error.code === 'ECONNREFUSED' || error.code === 'ECONNRESET',
  );

/** Waits until the member's own data contain the value. */
const untilStored = (member: MemberProcess, key: string, value: string) =>
  member.until(`has the value ${value}`, async () => {
    const { kvs = [] } = await firstReply(member, methods.range, { key, serializable: true });
    return (kvs as { value: Buffer }[])[0]?.value.toString() === value;
  });

async function grow(name: string, by: MemberProcess): Promise<void> {
  const added = await onceHealthy(() => cluster.add(name, by));
  added.start();
  await cluster.memberReady(added);
}

/** Removes `member` with a call to `by`, and waits until it has stopped. */
async function shrink(member: MemberProcess, by: MemberProcess): Promise<void> {
  const id = await idOf(member);
  cluster.forget(member);
  removed.push(member);
  await onceHealthy(() => callOnce(by.clientPort, methods.memberRemove, { ID: id }));
  assert.equal(await member.ended(), 0);
  assert.match(member.log, /the member has been permanently removed from the cluster/);
}

test(
  'a cluster grows from one member to five and back under load without losing a write',
  options,
  async () => {
    cluster = await Cluster.start({ program: 'raftkv', members: 1 });
    const writers = new Writers(cluster, 4);
    await writers.progress(50);
    for (const name of ['m2', 'm3', 'm4', 'm5']) {
      const by = cluster.members.at(-1) as MemberProcess;
      await grow(name, by);
      await writers.progress(50);
    }
    assert.deepEqual((await listed(cluster.member('m1'))).map(({ name }) => name).sort(), [
      'm1',
      'm2',
      'm3',
      'm4',
      'm5',
    ]);
    for (let left = 4; left >= 1; left--) {
      const leader = await cluster.leader();
      await shrink(
        leader,
        left % 2 === 0
          ? leader
          : (cluster.members.find((other) => other !== leader) as MemberProcess),
      );
      await writers.progress(50);
    }
    await writers.stop();
    const [last] = cluster.members as [MemberProcess];
    assert.equal((await listed(last)).length, 1);
    await assertNothingLost(cluster, writers);

    const [gone] = removed as [MemberProcess];
    gone.start();
    assert.equal(await gone.ended(), RUNS_NO_MORE);
    assert.match(gone.log, /permanently removed from the cluster \(MEMBER_REMOVED\)/);
  },
);

test(
  'a learner receives all entries, does not vote, and is promoted when it has caught up',
  options,
  async () => {
    cluster = await Cluster.start({ program: 'raftkv', members: 1 });
    const [first] = cluster.members as [MemberProcess];
    for (let key = 0; key < 20; key++) {
      await callOnce(first.clientPort, methods.put, { key: `k${key}`, value: 'v' });
    }
    const learner = await cluster.add('m2', first, true);
    const ID = (await listed(first)).find(({ isLearner }) => isLearner)?.ID as bigint;
    await assert.rejects(callOnce(first.clientPort, methods.memberPromote, { ID }), {
      status: FAILED_PRECONDITION,
      message: LEARNER_NOT_READY,
    });
    await callOnce(first.clientPort, methods.put, { key: 'alone', value: 'it does not count' });

    learner.start();
    await untilStored(learner, 'alone', 'it does not count');
    assert.equal((await callOnce(learner.clientPort, methods.status, {}))['isLearner'], true);
    await assert.rejects(callOnce(learner.clientPort, methods.put, { key: 'a', value: 'b' }), {
      status: FAILED_PRECONDITION,
      message: 'etcdserver: rpc not supported for learner',
    });
    await onceHealthy(() => callOnce(first.clientPort, methods.memberPromote, { ID }));
    await cluster.memberReady(learner);
    await callOnce(learner.clientPort, methods.put, { key: 'promoted', value: 'yes' });
    await assertMembersEqual(cluster);
  },
);

test(
  'a new member that is killed before it has received the data joins after its restart',
  options,
  async () => {
    cluster = await Cluster.start({ program: 'raftkv', members: 1 });
    // A voter: without it, the cluster has no majority.
    const joining = await cluster.add('m2', cluster.member('m1'));
    joining.start();
    await joining.logs(/receiving snapshot/);
    await joining.kill();
    joining.start();
    await cluster.memberReady(joining);
    await callOnce(joining.clientPort, methods.put, { key: 'joined', value: 'yes' });
    await assertMembersEqual(cluster);
  },
);

test('a member that has lost its data does not start again under its old id', options, async () => {
  cluster = await Cluster.start({ program: 'raftkv', members: 3 });
  const [member] = (await cluster.followers()) as [MemberProcess];
  await callOnce(member.clientPort, methods.put, { key: 'a', value: 'b' });
  const ID = await idOf(member);
  await member.kill();
  rmSync(member.dataDir, { recursive: true });
  member.start();
  assert.equal(await member.ended(), RUNS_NO_MORE);
  assert.match(
    member.log,
    /has already been bootstrapped, but its data directory is empty.*\(MEMBER_DATA_LOST\)/,
  );
  member.start(['--initial-cluster-state', 'existing']);
  assert.equal(await member.ended(), RUNS_NO_MORE);
  const leader = await cluster.leader();
  await callOnce(leader.clientPort, methods.put, { key: 'c', value: 'd' });

  // It can only return as a new member.
  await callOnce(leader.clientPort, methods.memberRemove, { ID });
  cluster.forget(member);
  await grow('m4', leader);
  assert.ok((await listed(leader)).every((listedNow) => listedNow.ID !== ID));
  await assertMembersEqual(cluster);
});

test('rejects adding or promoting a member right after another one has died', options, async () => {
  cluster = await Cluster.start({ program: 'raftkv', members: 1 });
  const [first] = cluster.members as [MemberProcess];
  const put = (value: string) => callOnce(first.clientPort, methods.put, { key: 'k', value });
  const learner = await cluster.add('m2', first, true);
  const ID = (await listed(first)).find(({ isLearner }) => isLearner)?.ID as bigint;
  const promote = () => callOnce(first.clientPort, methods.memberPromote, { ID });
  // Compared with these entries, the last few entries do not matter for being in sync.
  for (let n = 1; n <= 50; n++) await put(String(n));
  learner.start();
  await untilStored(learner, 'k', '50');
  await put('51');
  // Sent when the leader knew that the learner had all earlier entries.
  await untilStored(learner, 'k', '51');
  await learner.kill();
  await assert.rejects(promote(), { status: UNAVAILABLE, message: UNHEALTHY });
  await put('without the learner');

  learner.start();
  await onceHealthy(promote);
  await grow('m3', first);
  const dead = cluster.member('m3');
  await dead.kill();
  await assert.rejects(cluster.add('m4', first), { status: UNAVAILABLE, message: UNHEALTHY });
  await put('without the third member');
});

test(
  'a joining member serves clients once it has the data and its name is published',
  options,
  async () => {
    cluster = await Cluster.start({ program: 'raftkv', members: 1 });
    const joining = await cluster.add('m2', cluster.member('m1'));
    joining.start();
    const first = await firstReply(joining, methods.memberList, { linearizable: false });
    const names = (first['members'] as unknown as readonly Listed[]).map(({ name }) => name);
    assert.deepEqual(names.sort(), ['m1', 'm2']);
  },
);

test(
  'a restarted member without a quorum serves status and serializable reads',
  options,
  async () => {
    cluster = await Cluster.start({ program: 'raftkv', members: 3 });
    const [member] = cluster.members as [MemberProcess];
    await callOnce(member.clientPort, methods.put, { key: 'a', value: 'b' });
    await Promise.all(cluster.members.map((peer) => peer.terminate()));
    member.start();
    assert.equal((await firstReply(member, methods.status, {}))['leader'] ?? 0n, 0n);
    await untilStored(member, 'a', 'b');
  },
);

test('a member that joins the wrong cluster explains the difference', options, async () => {
  cluster = await Cluster.start({ program: 'raftkv', members: 1 });
  const [first] = cluster.members as [MemberProcess];
  const learner = await cluster.add('m2', first, true);
  const ID = (await listed(first)).find(({ isLearner }) => isLearner)?.ID as bigint;
  await callOnce(first.clientPort, methods.memberRemove, { ID });
  learner.start();
  assert.equal(await learner.ended(), 1);
  assert.match(
    learner.log,
    /at http:\S+, whose members are m1=http:\S+: member count is unequal \(MEMBER_CANNOT_JOIN\)/,
  );
});

test('peers find a member at its new peer URL', options, async () => {
  cluster = await Cluster.start({ program: 'raftkv', members: 2 });
  const [member] = (await cluster.followers()) as [MemberProcess];
  const leader = await cluster.leader();
  const ID = await idOf(member);
  const away = await cluster.add('away', leader, true); // only to get its ports
  const moved = away.args[away.args.indexOf('--listen-peer-urls') + 1] as string;
  const learner = (await listed(leader)).find(({ isLearner }) => isLearner)?.ID as bigint;
  await callOnce(leader.clientPort, methods.memberRemove, { ID: learner });
  cluster.forget(away);
  await callOnce(leader.clientPort, methods.memberUpdate, { ID, peerURLs: [moved] });
  await member.terminate();
  const cluster2 = away.args[away.args.indexOf('--initial-cluster') + 1] as string;
  const settings = cluster2
    .split(',')
    .filter((entry) => !entry.startsWith('away=') && !entry.startsWith(`${member.name}=`));
  member.start([
    '--listen-peer-urls',
    moved,
    '--initial-advertise-peer-urls',
    moved,
    '--initial-cluster-state',
    'existing',
    '--initial-cluster',
    [...settings, `${member.name}=${moved}`].join(','),
  ]);
  await cluster.memberReady(member);
  await callOnce(member.clientPort, methods.put, { key: 'moved', value: 'yes' });
  await assertMembersEqual(cluster);
});

test(
  'etcdctl adds, lists, updates, promotes and removes members',
  { ...options, skip: options.skip || noEtcdctl },
  async () => {
    cluster = await Cluster.start({ program: 'raftkv', members: 1 });
    const endpoints = cluster.endpoints.join();
    const etcdctl = (...args: string[]) => {
      const env = { ...process.env, ETCDCTL_API: '3' };
      return spawnSync('etcdctl', ['--endpoints', endpoints, 'member', ...args], {
        encoding: 'utf8',
        env,
      });
    };
    const added = etcdctl('add', 'm2', '--learner', '--peer-urls=http://127.0.0.1:1');
    assert.match(
      added.stdout,
      /^Member +([0-9a-f]+) added (?:as learner )?to cluster +[0-9a-f]+\n[^]*ETCD_INITIAL_CLUSTER_STATE="existing"/,
    );
    const id = /^Member +([0-9a-f]+)/.exec(added.stdout)?.[1] as string;
    assert.match(
      etcdctl('list').stdout,
      new RegExp(`^${id}, unstarted, , http://127.0.0.1:1, , true$`, 'm'),
    );
    assert.match(
      etcdctl('update', id, '--peer-urls=http://127.0.0.1:2').stdout,
      new RegExp(`^Member +${id} updated in`),
    );
    assert.match(etcdctl('promote', id).stderr, new RegExp(LEARNER_NOT_READY));
    assert.match(etcdctl('remove', id).stdout, new RegExp(`^Member +${id} removed from cluster`));
    assert.match(etcdctl('remove', id).stderr, /etcdserver: member not found/);
  },
);

test('a member that was removed while it was down stops when it starts', options, async () => {
  cluster = await Cluster.start({ program: 'raftkv', members: 3 });
  const [gone] = (await cluster.followers()) as [MemberProcess];
  const ID = await idOf(gone);
  await gone.terminate();
  cluster.forget(gone);
  removed.push(gone);
  await onceHealthy(() =>
    callOnce((cluster.members[0] as MemberProcess).clientPort, methods.memberRemove, { ID }),
  );
  gone.start(['--initial-corrupt-check']);
  assert.equal(await gone.ended(), 0);
  assert.match(gone.log, /the member has been permanently removed from the cluster/);
});
