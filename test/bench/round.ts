import { setTimeout as sleep } from 'node:timers/promises';
import { callOnce, Cluster, type ClusterOptions, type Program } from '../cluster/harness.js';
import { methods } from '../wire/etcd-messages.js';
import type { Decoded } from '../wire/protobuf.js';
import { killLeader } from './failover.js';
import { measureFirstRequests } from './first-requests.js';
import { type LoadResult, runLoad, type Summary, summaryOf } from './load.js';
import { contend } from './locks.js';
import { measureMemory } from './memory.js';
import { usageOfAll } from './process-usage.js';
import { benchKey, benchValue, type Workload, workloads } from './workloads.js';

export interface Timing {
  readonly warmUpMs: number;
  /** Of each measurement. Loads are divided into `turns`. */
  readonly windowMs: number;
  readonly turns: number;
  /** Time for new clusters to come to rest, and then to measure them idle. */
  readonly settleMs: number;
  readonly leaderKills: number;
}

/** What is compared. */
export interface Contestant {
  readonly name: string;
  readonly program: Program;
  /** `bin/raftkv` of another build. Default: this one. */
  readonly executable?: string;
  /** The members have `--peer-secret-file`. */
  readonly hasSecret?: boolean;
}

/** The result of one workload in one round. */
export interface Measurement extends Summary {
  /** CPU time of all members. */
  readonly cpuMsPer1000: number;
}

/** The results for one new cluster: workloads by name, and other values by name. */
export interface RoundResult {
  readonly loads: Map<string, Measurement>;
  readonly figures: Map<string, number>;
}

export const MEMBERS = 3;
const CONTENDERS = 64;
/** Much more than a round writes. raftkv has no such limit. */
const QUOTA_BYTES = 8 * 2 ** 30;
/** Before each turn, for what the program before has left to do. */
const PAUSE_MS = 100;
const MEBIBYTE = 2 ** 20;

const c1m1 = { connections: 1, inFlight: 1 };
const c10m10 = { connections: 10, inFlight: 10 };
const c10m100 = { connections: 10, inFlight: 100 };

/**
 * Reads come first, because etcd is fastest when the store has not been written to. Single requests
 * come after concurrent ones: V8 has then compiled the program. `measureFirstRequests` measures it
 * before that.
 */
const plan: readonly (readonly [
  Workload,
  { readonly connections: number; readonly inFlight: number },
])[] = [
  [workloads.range, c10m100],
  [workloads.range, c10m10],
  [workloads.range, c1m1],
  [workloads.serializable, c10m100],
  [workloads.serializable, c10m10],
  [workloads.serializable, c1m1],
  [workloads.put, c10m100],
  [workloads.put, c10m10],
  [workloads.put, c1m1],
  [workloads.putRandom, c10m100],
];

/** A contestant in one round, with its running cluster. */
interface Runner extends Contestant, RoundResult {
  readonly cluster: Cluster;
}

/**
 * Runs each measurement once with new clusters. The clusters of all contestants run at the same
 * time and take turns, so that a machine that is slower for some seconds does not favour one of
 * them.
 *
 * @param only beginnings of the names of the measurements to run. Empty: all
 * @returns the results by name of the contestant
 */
export async function runRound(
  contestants: readonly Contestant[],
  timing: Timing,
  only: readonly string[],
): Promise<Map<string, RoundResult>> {
  const isWanted = (name: string) =>
    only.length === 0 || only.some((wanted) => name.startsWith(wanted));
  const results = emptyResults(contestants);
  const withNewClusters = async (measure: (runners: readonly Runner[]) => Promise<void>) => {
    const clusters: Cluster[] = [];
    try {
      const runners: Runner[] = [];
      for (const contestant of contestants) {
        const cluster = await prepareCluster(contestant);
        clusters.push(cluster);
        for (const member of cluster.members) member.start();
        await cluster.ready();
        runners.push({ ...contestant, ...(results.get(contestant.name) as RoundResult), cluster });
      }
      await measure(runners);
    } finally {
      for (const cluster of clusters) await cluster.destroy();
    }
  };

  await withNewClusters(async (runners) => {
    await measureIdle(runners, timing);
    for (const { cluster } of runners) {
      await callOnce((await cluster.leader()).clientPort, methods.put, {
        key: benchKey,
        value: benchValue,
      });
    }
    for (const [workload, shape] of plan) {
      const name = `${workload.name} c${shape.connections}m${shape.inFlight}`;
      if (isWanted(name)) await measureLoad(runners, name, workload, shape, timing);
    }
    if (isWanted('locks')) await measureHandOvers(runners, timing);
    if (isWanted('failover')) await measureFailover(runners, timing);
  });
  for (const workload of [workloads.put, workloads.range]) {
    const name = `${workload.name}, fresh cluster`;
    if (!isWanted(name)) continue;
    await withNewClusters(async (runners) => {
      for (const { cluster, loads } of runners) {
        loads.set(name, await measureFirstRequests(cluster, workload));
      }
    });
  }
  if (isWanted('memory')) {
    await withNewClusters(async (runners) => {
      for (const { cluster, figures } of runners) {
        for (const [name, value] of await measureMemory(cluster)) figures.set(name, value);
      }
    });
  }
  return results;
}

/** By name of the contestant. */
export function emptyResults(contestants: readonly Contestant[]): Map<string, RoundResult> {
  return new Map(contestants.map(({ name }) => [name, { loads: new Map(), figures: new Map() }]));
}

/** The members are not started yet. */
export async function prepareCluster(
  { program, executable, hasSecret = false }: Contestant,
  peers: Pick<ClusterOptions, 'peerScheme' | 'argsOf'> = {},
): Promise<Cluster> {
  const extraArgs = program === 'etcd' ? ['--quota-backend-bytes', String(QUOTA_BYTES)] : [];
  const cluster = await Cluster.prepare({
    program,
    members: MEMBERS,
    extraArgs,
    hasSecret,
    ...peers,
  });
  if (executable !== undefined) {
    for (const member of cluster.members) member.executable = executable;
  }
  return cluster;
}

const pidsOf = ({ cluster }: Runner) => cluster.members.map((member) => member.pid);

/** All clusters at the same time. */
async function measureIdle(runners: readonly Runner[], { settleMs }: Timing): Promise<void> {
  await sleep(settleMs);
  const before = runners.map((runner) => usageOfAll(pidsOf(runner)));
  const since = performance.now();
  await sleep(settleMs);
  const ms = performance.now() - since;
  for (const [place, runner] of runners.entries()) {
    const { cpuMs, residentBytes } = usageOfAll(pidsOf(runner));
    runner.figures.set(
      'idle CPU of a member, %',
      ((cpuMs - (before[place]?.cpuMs ?? NaN)) / ms / MEMBERS) * 100,
    );
    runner.figures.set('idle memory of a member, MiB', residentBytes / MEMBERS / MEBIBYTE);
  }
}

/** Calls `run` for each contestant in turn, in alternating order. */
export async function inTurns<T>(
  runners: readonly T[],
  turns: number,
  run: (runner: T, turn: number) => Promise<void>,
): Promise<void> {
  for (let turn = 0; turn < turns; turn++) {
    for (const runner of turn % 2 === 0 ? runners : runners.toReversed()) {
      await sleep(PAUSE_MS);
      await run(runner, turn);
    }
  }
}

async function measureLoad(
  runners: readonly Runner[],
  name: string,
  workload: Workload,
  shape: { readonly connections: number; readonly inFlight: number },
  { warmUpMs, windowMs, turns }: Timing,
): Promise<void> {
  const results = new Map(
    runners.map((runner): [Runner, { loads: LoadResult[]; cpuMs: number }] => [
      runner,
      { loads: [], cpuMs: 0 },
    ]),
  );
  await inTurns(runners, turns, async (runner, turn) => {
    const result = results.get(runner) as { loads: LoadResult[]; cpuMs: number };
    const { clientPort: port } = await runner.cluster.leader();
    const revisionBefore = await revisionOf(port);
    const cpuAtEdges: number[] = [];
    const window = {
      warmUpMs: turn === 0 ? warmUpMs : warmUpMs / turns,
      windowMs: windowMs / turns,
    };
    const load = await runLoad(workload, { port, ...shape, ...window }, () =>
      cpuAtEdges.push(usageOfAll(pidsOf(runner)).cpuMs),
    );
    const [cpuBefore = NaN, cpuAfter = NaN] = cpuAtEdges;
    result.loads.push(load);
    result.cpuMs += cpuAfter - cpuBefore;
    const written = (await revisionOf(port)) - revisionBefore;
    if (written !== (workload.isWrite ? load.acknowledged : 0)) {
      throw new Error(
        `${name}: ${load.acknowledged} requests were acknowledged and ${written} revisions written`,
      );
    }
  });
  for (const [runner, { loads, cpuMs }] of results) {
    const requests = loads.reduce((sum, { latencies }) => sum + latencies.length, 0);
    runner.loads.set(name, { ...summaryOf(loads), cpuMsPer1000: (cpuMs * 1000) / requests });
  }
}

async function revisionOf(port: number): Promise<number> {
  const reply = await callOnce(port, methods.range, { key: benchKey });
  return Number((reply['header'] as Decoded)['revision']);
}

async function measureHandOvers(
  runners: readonly Runner[],
  { warmUpMs, windowMs, turns }: Timing,
): Promise<void> {
  const name = `hand-overs of one lock among ${CONTENDERS}, per second`;
  await inTurns(runners, turns, async ({ cluster, figures }) => {
    const window = { warmUpMs: warmUpMs / turns, windowMs: windowMs / turns };
    const perSecond = await contend(cluster, CONTENDERS, window);
    figures.set(name, (figures.get(name) ?? 0) + perSecond / turns);
  });
}

async function measureFailover(runners: readonly Runner[], { leaderKills }: Timing): Promise<void> {
  const times = new Map(runners.map((runner): [Runner, number[]] => [runner, []]));
  await inTurns(runners, leaderKills, async (runner) => {
    times.get(runner)?.push(await killLeader(runner.cluster));
  });
  for (const [{ figures }, values] of times) {
    values.sort((a, b) => a - b);
    figures.set(
      'leader killed to first acknowledged write, ms',
      values[Math.floor(values.length / 2)] ?? NaN,
    );
  }
}
