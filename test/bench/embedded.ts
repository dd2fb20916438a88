import { execFileSync } from 'node:child_process';
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { Etcd3 } from 'etcd3';
import type { ClusterClient } from '../../src/client/cluster-client.js';
import { type EmbeddedNode, startNode } from '../../src/index.js';
import { Cluster, type MemberProcess } from '../cluster/harness.js';
import { rateOf, runLoad, summaryOf, type Window } from './load.js';
import { benchKey, benchValue, workloads } from './workloads.js';

const MEMBERS = 3;
const DEFAULT_ELECTION_TIMEOUT_MS = 1_000;
/** Many first: V8 has then compiled the program when single requests are measured. */
const OUTSTANDING = [1000, 64, 1] as const;
/** The distribution of concurrent requests over connections when the load generator calls etcd. */
const SHAPES = {
  1: { connections: 1, inFlight: 1 },
  64: { connections: 8, inFlight: 8 },
  1000: { connections: 10, inFlight: 100 },
} as const;
const RETRY_MS = 100;
const APPLICATION = 'test/bench/application.js';

/** Puts and linearizable gets per second with this many requests in flight. */
export interface EmbeddedRow {
  readonly calls: 'put' | 'get';
  readonly outstanding: number;
  readonly perSecond: number;
}

/**
 * An application that is a member itself and leads a cluster of three. The two others are daemons.
 * Rejects when it loses leadership, which a longer election timeout makes less likely on a busy
 * machine.
 */
export async function measureOwn(
  window: Window,
  electionTimeoutMs = DEFAULT_ELECTION_TIMEOUT_MS,
): Promise<EmbeddedRow[]> {
  const cluster = await Cluster.prepare({ program: 'raftkv', members: MEMBERS, electionTimeoutMs });
  const [own, ...others] = cluster.members as [MemberProcess, ...MemberProcess[]];
  let node: EmbeddedNode | null = null;
  try {
    for (const member of others) member.start();
    node = await startNode({
      ...nodeOptions(own),
      electionTimeoutMs,
      heartbeatIntervalMs: electionTimeoutMs / 10,
    });
    await node.ready();
    await lead(node, others);
    const client = node.client();
    return await rowsOf((outstanding) => callsOf(client, outstanding, window));
  } finally {
    await node?.close();
    await cluster.destroy();
  }
}

/** The resident memory of a small application with a single member, in a process of its own. */
export function measureApplication(calls: number, outstanding: number): string {
  const dataDir = mkdtempSync(join(tmpdir(), 'raftkv-bench-'));
  try {
    const args = [APPLICATION, dataDir, String(calls), String(outstanding)];
    const memory = execFileSync(process.execPath, args, { encoding: 'utf8' }).trim();
    return `memory for ${calls} calls, ${outstanding} under way: ${memory}`;
  } finally {
    rmSync(dataDir, { recursive: true, force: true });
  }
}

/** A Node application that uses three etcd daemons through npm etcd3. */
async function measureEtcd3(window: Window): Promise<EmbeddedRow[]> {
  const cluster = await Cluster.start({ program: 'etcd', members: MEMBERS });
  const client = new Etcd3({ hosts: [`127.0.0.1:${(await cluster.leader()).clientPort}`] });
  try {
    return await rowsOf(async (outstanding) => ({
      put: (await rateOf(outstanding, () => client.put(benchKey).value(benchValue).exec(), window))
        .perSecond,
      get: (await rateOf(outstanding, () => expectValue(client.get(benchKey).buffer()), window))
        .perSecond,
    }));
  } finally {
    client.close();
    await cluster.destroy();
  }
}

/** Three etcd daemons with the load generator of `npm run bench`. */
async function measureEtcd(window: Window): Promise<EmbeddedRow[]> {
  const cluster = await Cluster.start({ program: 'etcd', members: MEMBERS });
  try {
    const { clientPort: port } = await cluster.leader();
    return await rowsOf(async (outstanding) => {
      const shape = { port, ...SHAPES[outstanding], ...window };
      const put = summaryOf([await runLoad(workloads.put, shape, () => undefined)]).perSecond;
      const get = summaryOf([await runLoad(workloads.range, shape, () => undefined)]).perSecond;
      return { put, get };
    });
  } finally {
    await cluster.destroy();
  }
}

/** All three, with a line for each number of requests in flight. */
export async function measureEmbedded(window: Window, withEtcd: boolean): Promise<string[]> {
  const own = await measureOwn(window);
  const etcd = withEtcd ? await measureEtcd(window) : [];
  const etcd3 = withEtcd ? await measureEtcd3(window) : [];
  return own.map(({ calls, outstanding, perSecond }, place) => {
    const beside = (rows: readonly EmbeddedRow[], name: string) => {
      const row = rows[place];
      if (row === undefined) return '';
      return `; ${name} ${row.perSecond.toFixed(0)}, ratio ${(perSecond / row.perSecond).toFixed(2)}`;
    };
    const theirs = `${beside(etcd, 'etcd')}${beside(etcd3, 'npm etcd3 on etcd')}`;
    return `embedded ${calls}, ${outstanding} under way: ${perSecond.toFixed(0)}/s${theirs}`;
  });
}

async function rowsOf(
  measure: (
    outstanding: (typeof OUTSTANDING)[number],
  ) => Promise<{ readonly put: number; readonly get: number }>,
): Promise<EmbeddedRow[]> {
  const rows: EmbeddedRow[] = [];
  for (const outstanding of OUTSTANDING) {
    const { put, get } = await measure(outstanding);
    rows.push(
      { calls: 'put', outstanding, perSecond: put },
      { calls: 'get', outstanding, perSecond: get },
    );
  }
  return rows;
}

async function callsOf(client: ClusterClient, outstanding: number, window: Window) {
  const key = Buffer.from(benchKey);
  const put = await rateOf(outstanding, () => client.put(key, benchValue), window);
  const get = await rateOf(
    outstanding,
    () => expectValue(client.get(key).then(({ kvs }) => kvs[0]?.value ?? null)),
    window,
  );
  return { put: put.perSecond, get: get.perSecond };
}

async function expectValue(read: Promise<Uint8Array | null>): Promise<void> {
  const value = await read;
  if (value === null || !benchValue.equals(value)) {
    throw new Error('a get did not give what was put');
  }
}

/** Converts the flags of a daemon to the options of startNode. */
function nodeOptions(member: MemberProcess) {
  const flag = (name: string): string => {
    const at = member.args.indexOf(name);
    const value = member.args[at + 1];
    if (at < 0 || value === undefined) throw new Error(`the harness gives no ${name}`);
    return value;
  };
  const initialCluster = Object.fromEntries(
    flag('--initial-cluster')
      .split(',')
      .map((entry) => entry.split('=') as [string, string]),
  );
  return {
    name: member.name,
    dataDir: member.dataDir,
    initialCluster,
    initialClusterToken: flag('--initial-cluster-token'),
  };
}

/** Waits until `node` leads. Restarts any other member that leads. */
async function lead(node: EmbeddedNode, others: readonly MemberProcess[]): Promise<void> {
  while (node.status().role !== 'leader') {
    const { leader, members } = node.status();
    const name = members.find(({ id }) => id === leader)?.name;
    const process = others.find((member) => member.name === name);
    if (process !== undefined) {
      await process.terminate();
      process.start();
    }
    await sleep(RETRY_MS);
  }
  await node.ready();
}
