/* What an operator sees besides throughput: idle members, failover, restarts and memory. */
import assert from 'node:assert/strict';
import { setTimeout as sleep } from 'node:timers/promises';
import { methods } from '../test/support/wire/etcd-messages.js';
import type { Decoded } from '../test/support/wire/protobuf.js';
import { callOnce, type Cluster } from '../test/system/cluster/harness.js';
import {
  connectTo,
  type Contestant,
  cpuMs,
  inTurns,
  MEMBERS,
  residentMebibytes,
  type Runner,
  sum,
  withClusters,
} from './contestants.js';
import { median, repeat, send, storeReadKeys, WORKLOADS } from './load.js';

export interface Timing {
  /** Time for new clusters to come to rest, and then to measure them idle. */
  readonly settleMs: number;
  readonly leaderKills: number;
}

const RETRY_MS = 20;
const RESTART_RATE = 5000;
const RESTART_CONCURRENCY = 500;
const DOWN_MS = 6000;
/** V8 begins to return memory that it no longer needs after about half a minute. */
const REST_MS = 60_000;

type WorkloadName = keyof typeof WORKLOADS;
/** The number of connections, and of the requests in flight on each. */
const SHAPES = { c10m100: [10, 100], c10m10: [10, 10] } as const;
type Shape = keyof typeof SHAPES;

/** The requests per second during the restart of a follower, by the name of the measurement. */
const RESTARTS = {
  [`restart of a follower at ${RESTART_RATE} requests/s`]: RESTART_RATE,
  'restart of a follower at full load': Infinity,
};
const NAMES = ['failover', ...Object.keys(RESTARTS), 'memory'];

/**
 * Runs each measurement once. The clusters of all contestants run at the same time and take turns.
 *
 * @param only beginnings of the names of the measurements to run. Empty: all
 */
export async function measureOperations(
  contestants: readonly Contestant[],
  timing: Timing,
  only: readonly string[],
): Promise<void> {
  const unknown = only.find((prefix) => !NAMES.some((name) => name.startsWith(prefix)));
  if (unknown !== undefined) {
    throw new Error(`--only ${unknown}: use memory, failover or restart. For puts, use --tool`);
  }
  const isWanted = (name: string) =>
    only.length === 0 || only.some((prefix) => name.startsWith(prefix));
  const withKeys = (measure: (runners: readonly Runner[]) => Promise<unknown>) =>
    withClusters(contestants, async (runners) => {
      for (const { cluster } of runners) {
        const connection = await connectTo(await cluster.leader());
        await storeReadKeys(connection).finally(() => connection.close());
      }
      await measure(runners);
    });

  await withKeys(async (runners) => {
    await measureIdle(runners, timing);
    if (!isWanted('failover')) return;
    for (const [contestant, times] of await inTurns(runners, timing.leaderKills, killLeader)) {
      contestant.report('leader killed to first acknowledged write, ms', median(times));
    }
  });
  for (const [row, perSecond] of Object.entries(RESTARTS)) {
    if (!isWanted(row)) continue;
    await withKeys(async (runners) => {
      for (const { contestant, cluster } of runners) {
        const { ms, missedPuts } = await restartFollower(cluster, perSecond);
        contestant.report(`${row}, ms`, ms);
        contestant.report(`${row}, missed puts`, missedPuts);
      }
    });
  }
  if (isWanted('memory')) await withKeys(measureMemory);
}

async function ask(cluster: Cluster, method: typeof methods.put, fields = {}): Promise<Decoded> {
  return callOnce((await cluster.leader()).clientPort, method, fields);
}

/** Sends requests to the leader, and checks that each acknowledged put has made a revision. */
async function run(
  cluster: Cluster,
  name: WorkloadName,
  shape: Shape,
  calls: number,
): Promise<void> {
  const [count, inFlight] = SHAPES[shape];
  const leader = await cluster.leader();
  const revision = async () =>
    Number(((await ask(cluster, methods.range, { key: 'x' }))['header'] as Decoded)['revision']);
  const before = await revision();
  const connections = await Promise.all(Array.from({ length: count }, () => connectTo(leader)));
  const load = await repeat({ concurrency: count * inFlight, calls }, (index) =>
    send(connections[index % count]!, WORKLOADS[name]),
  );
  for (const connection of connections) connection.close();
  assert.equal((await revision()) - before, name === 'put' ? load.latencies.length : 0);
}

async function measureIdle(runners: readonly Runner[], { settleMs }: Timing): Promise<void> {
  await sleep(settleMs);
  const measure = async ({ contestant, cluster }: Runner) => {
    const before = cpuMs(cluster);
    await sleep(settleMs);
    const percent = (100 * (cpuMs(cluster) - before)) / settleMs;
    const mebibytes = sum(cluster.members.map(residentMebibytes));
    contestant.report('idle CPU of a member, %', percent / MEMBERS);
    contestant.report('idle memory of a member, MiB', mebibytes / MEMBERS);
  };
  await Promise.all(runners.map(measure));
}

/** Sends a fixed number of requests, so that a faster program is not measured after more work. */
async function measureMemory(runners: readonly Runner[]): Promise<void> {
  for (const { contestant, cluster } of runners) {
    const leader = await cluster.leader();
    await run(cluster, 'range', 'c10m10', 120_000);
    await run(cluster, 'put', 'c10m10', 122_000);
    contestant.report('memory of the leader after the load, MiB', residentMebibytes(leader));
    await sleep(REST_MS);
    contestant.report('memory of the leader a minute later, MiB', residentMebibytes(leader));
  }
}

/** Kills the leader, returns the time until the others acknowledge a write, and restarts it. */
async function killLeader(cluster: Cluster): Promise<number> {
  const leader = await cluster.leader();
  const connections = await Promise.all((await cluster.followers()).map(connectTo));
  const killedAt = performance.now();
  const killed = leader.kill();
  const acknowledgedAt: number[] = [];
  while (acknowledgedAt.length === 0) {
    assert.ok(performance.now() - killedAt < 30_000, 'no write was acknowledged');
    for (const connection of connections) {
      connection.start(WORKLOADS.put.path, WORKLOADS.put.next(), ({ status }) => {
        if (status === 0) acknowledgedAt.push(performance.now());
      });
    }
    await sleep(RETRY_MS);
  }
  for (const connection of connections) connection.close();
  await killed;
  leader.start();
  await cluster.ready();
  return acknowledgedAt[0]! - killedAt;
}

/**
 * Stops a follower for a while, as the other members serve puts and gets in equal parts. Returns
 * the time from its start until it answers a linearizable read.
 */
async function restartFollower(cluster: Cluster, perSecond: number) {
  await run(cluster, 'put', 'c10m100', 100_000);
  const follower = (await cluster.followers())[0]!;
  const others = cluster.members.filter((member) => member !== follower);
  const connections = await Promise.all(others.map(connectTo));
  const pairMs = (2 * 1000 * RESTART_CONCURRENCY) / perSecond;
  let puts = 0;
  let isOver = false;
  await follower.terminate();
  const loops = Array.from({ length: RESTART_CONCURRENCY }, async (_, index) => {
    const connection = connections[index % connections.length]!;
    while (!isOver) {
      const pause = sleep(pairMs);
      await send(connection, WORKLOADS.put);
      puts++;
      await send(connection, WORKLOADS.range);
      await pause;
    }
  });
  await sleep(DOWN_MS);
  const [startedAt, missedPuts] = [performance.now(), puts];
  follower.start();
  await cluster.memberReady(follower);
  const ms = performance.now() - startedAt;
  isOver = true;
  await Promise.all(loops);
  for (const connection of connections) connection.close();
  return { ms, missedPuts };
}
