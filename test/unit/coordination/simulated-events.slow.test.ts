// The events that a simulated cluster can have. events.slow.test.ts has the others.
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { AlarmAction, AlarmType } from '../../../src/kv/alarms.js';
import { KVService, MaintenanceService } from '../../../src/rpc/generated/etcdserverpb.js';
import { type TestCluster, testCluster } from '../../../src/testing/index.js';
import { BEGUN, refused, Replica, type Row, twoTicks, UNDISTURBED } from './events.js';
import { backUp, every, Log, never } from './support.js';

const SLOW_HEARTBEATS = { heartbeatIntervalMs: 300 };

const AFTER_LOSS: Row = {
  withLock: 'runs, LEASE_LOST, rejects LEASE_LOST',
  lead: 'runs, LEASE_LOST, runs',
  once: 'runs, LEASE_LOST, rejects LEASE_LOST',
  job: 'runs 1, LEASE_LOST, reports LEASE_LOST, runs 1, runs 2',
  assign: 'runs, LEASE_LOST, runs',
  register: 'registered',
  watch: 'synced, put',
};

function setAlarm(cluster: TestCluster, action: number): Promise<unknown> {
  const alarm = { action, memberID: 1n, alarm: AlarmType.noSpace };
  return cluster.run(cluster.client().call(MaintenanceService.Alarm, alarm));
}

/** The replica uses the member 0. */
const CLUSTER_EVENTS: Record<
  string,
  [(cluster: TestCluster, replica: Replica) => Promise<void>, Row]
> = {
  'a leader change': [
    async (cluster) => {
      const leader = cluster.leader() ?? '';
      cluster.crash(leader);
      await cluster.settle();
      cluster.restart(leader);
    },
    UNDISTURBED,
  ],
  'a lost majority': [
    async (cluster) => {
      cluster.partition([0], [1], [2]);
      await cluster.advance(15_000);
      cluster.heal();
    },
    AFTER_LOSS,
  ],
  'a restore': [
    async (cluster) => void (await (await backUp(cluster))()),
    {
      ...AFTER_LOSS,
      job: 'runs 1, LEASE_LOST, reports LEASE_LOST, reports GAVE_UP',
      watch: 'synced, resync, synced, put',
    },
  ],
  'a compaction': [
    async (cluster, replica) => {
      const client = cluster.client(0);
      await cluster.run(client.put('other', '1'));
      const { revision } = (await cluster.run(client.put('other', '2'))).header;
      await cluster.run(client.call(KVService.Compact, { revision }));
      const behind = replica.coordinator.watch('data', { from: revision - 1 });
      const first = await cluster.run(behind[Symbol.asyncIterator]().next());
      assert.deepEqual(first.value, { type: 'resync', revision });
    },
    UNDISTURBED,
  ],
  NOSPACE: [
    async (cluster, replica) => {
      await setAlarm(cluster, AlarmAction.activate);
      const late = new Replica(replica.coordinator.namespace('late/'));
      replica.finish();
      await cluster.advance(12_000);
      assert.deepEqual(late.row, refused('NO_SPACE'));
      // The record of `once` needs space, but the record of a tick does not.
      const job = 'runs 1, reports NO_SPACE';
      assert.deepEqual(replica.row, { ...BEGUN, withLock: 'runs, resolves', job });
      await setAlarm(cluster, AlarmAction.deactivate);
      await cluster.until(() => late.row.assign.endsWith('runs') && late.row.job.endsWith('1'));
    },
    { ...UNDISTURBED, job: 'runs 1, reports NO_SPACE, runs 2' },
  ],
};

for (const [event, [happen, expected]] of Object.entries(CLUSTER_EVENTS)) {
  test(`what ${event} does to each recipe`, async () => {
    await using cluster = await testCluster(SLOW_HEARTBEATS);
    const replica = new Replica(cluster.coordinator(0, { logger: new Log() }));
    await cluster.until(() => replica.has(BEGUN));
    await happen(cluster, replica);
    await cluster.advance(15_000);
    replica.finish();
    await cluster.run(replica.coordinator.put('data', ''));
    await cluster.advance(12_000);
    assert.deepEqual(replica.row, expected);
    assert.ok(await cluster.run(replica.coordinator.get('registered')));
  });
}

test('an assignment keeps its items while NOSPACE keeps it from taking more', async () => {
  await using cluster = await testCluster(SLOW_HEARTBEATS);
  const start = () =>
    cluster.coordinator(0, { logger: new Log() }).assign('a', ['x', 'y'], () => 0);
  const [staying, leaving] = [start(), start()];
  await cluster.advance(1_000);
  const { owned } = staying;
  await setAlarm(cluster, AlarmAction.activate);
  await cluster.run(leaving.close());
  await cluster.advance(5_000);
  assert.deepEqual([staying.owned, owned.length], [owned, 1]);
  await setAlarm(cluster, AlarmAction.deactivate);
  await cluster.until(() => staying.owned.length === 2);
});

for (const isRestarted of [false, true]) {
  const replicas = isRestarted ? 'start after' : 'outlive';
  test(`replicas that ${replicas} a restore report the ticks since the backup`, async () => {
    await using cluster = await testCluster(SLOW_HEARTBEATS);
    const [log, ticks] = [new Log(), new Array<number>()];
    const start = (member: number) =>
      cluster
        .coordinator(member, { logger: log })
        .job('j', every(1_000), ({ tick }) => ticks.push(tick.getTime()));
    let jobs = [0, 1, 2].map(start);
    await cluster.until(() => ticks.length === 2);
    await cluster.advance(500);
    const restore = await backUp(cluster);
    await cluster.until(() => ticks.length === 14);
    await cluster.advance(100);
    if (isRestarted) await cluster.run(Promise.all(jobs.map((job) => job.close())));
    await restore();
    if (isRestarted) jobs = [0, 1, 2].map(start);
    await cluster.until(() => ticks.length >= 16);
    assert.equal(new Set(ticks).size, ticks.length);
    const statuses = await cluster.run(Promise.all(jobs.map((job) => job.status())));
    const failed = statuses[0]?.failed.map(({ tick }) => tick.getTime());
    assert.deepEqual(failed?.slice(0, 12), ticks.slice(2, 14));
    const errors = log.with('gave up a tick').map(({ err }) => String(err));
    assert.equal(errors.length, 1);
    assert.match(errors.join(), /the cluster was restored or repaired/);
  });
}

const IDLE: Row = { ...BEGUN, withLock: '', lead: '', once: '', job: '', assign: '' };

/** The first replica has the fault, and owns everything. The second one waits, and has no fault. */
async function withFault(cluster: TestCluster, fault: () => Promise<void>) {
  const schedule = twoTicks();
  const faulty = new Replica(cluster.coordinator(0, { logger: new Log() }), { schedule, fault });
  await cluster.until(() => faulty.has(BEGUN));
  const healthy = new Replica(cluster.coordinator(1, { logger: new Log() }), { schedule });
  await cluster.advance(1_000);
  assert.deepEqual(healthy.row, IDLE);
  return { faulty, healthy };
}

test('what work that throws does to each recipe', async () => {
  await using cluster = await testCluster(SLOW_HEARTBEATS);
  const fault = () => cluster.clock.sleep(6_000).then(() => Promise.reject(new Error('a bug')));
  const { faulty, healthy } = await withFault(cluster, fault);
  await cluster.advance(16_000);
  assert.deepEqual({ ...healthy.row, assign: 'runs' }, BEGUN);
  assert.match(faulty.row.assign, /^runs, reports a bug/);
  const rejected = 'runs, rejects a bug';
  const { withLock, lead, once, job } = faulty.row;
  assert.deepEqual([withLock, lead, once], [rejected, 'runs, reports a bug', rejected]);
  assert.equal(job, 'runs 1, reports a bug');
});

test('what work that crashes does to each recipe', async () => {
  await using cluster = await testCluster(SLOW_HEARTBEATS);
  const { healthy } = await withFault(cluster, never);
  cluster.crash(0);
  await cluster.advance(25_000);
  assert.deepEqual(healthy.row, BEGUN);
});

test('what work that hangs does to each recipe', async () => {
  await using cluster = await testCluster(SLOW_HEARTBEATS);
  const { faulty, healthy } = await withFault(cluster, never);
  await cluster.advance(145_000);
  assert.deepEqual(healthy.row, { ...IDLE, job: 'runs 1' });
  assert.equal(faulty.row.job, 'runs 1, reports TIMEOUT');
});

test('work that hangs is abandoned after its lease is lost', async () => {
  await using cluster = await testCluster(SLOW_HEARTBEATS);
  const log = new Log();
  let runs = 0;
  const fault = () => (runs++, never());
  const replica = new Replica(cluster.coordinator(0, { logger: log }), { fault });
  await cluster.until(() => replica.has(BEGUN));
  cluster.partition([0]);
  await cluster.advance(15_000);
  cluster.heal();
  await cluster.advance(20_000);
  // The leader, the tick and the item run again. The callers of the other recipes still wait.
  assert.deepEqual([runs, replica.row.withLock, replica.row.once], [5 + 3, 'runs', 'runs']);
  const stuck = log.with('work is still running after its abort signal has fired');
  const subjects = stuck.map((line) => Object.keys(line)[1]).sort();
  assert.deepEqual(subjects, ['assignment', 'election', 'job', 'lock', 'once']);
  const lost = log.with('lost a lease').map((line) => line['holds']);
  assert.deepEqual(lost.sort(), ['assign', 'job', 'lead', 'lock', 'once', 'registered']);
});
