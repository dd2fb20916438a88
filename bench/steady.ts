import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { readdirSync, statSync } from 'node:fs';
import { join } from 'node:path';
import { createInterface } from 'node:readline';
import { copyOf, missing, run } from '../test/support/programs.js';
import type { Cluster, Place } from '../test/system/cluster/harness.js';
import { freePort } from '../test/system/cluster/ports.js';
import {
  type Contestant,
  cpuMs,
  MEBIBYTE,
  MEMBERS,
  residentMebibytes,
  type Runner,
  sum,
  withClusters,
} from './contestants.js';
import { percentile } from './load.js';
import { enableUsers, startWithTls } from './secure.js';

export interface SteadyOptions {
  readonly updatesPerSecond: number;
  readonly minutes: number;
  /** With TLS between all processes, and with authentication. */
  readonly isSecure: boolean;
  /** Added to each round trip between two members. */
  readonly rttMs: number;
}

const PERCENTILES = { p50: 0.5, p99: 0.99, 'p99.9': 0.999 };
const MINUTE_MS = 60_000;

/**
 * Sends the load of test/interop/clients/go/steady to a new cluster of each contestant. Several
 * contestants take turns of about a second, so that a machine whose speed drifts favors none. But
 * the background work of one can then delay another, and its CPU time includes its pauses.
 */
export async function measureSteady(
  contestants: readonly Contestant[],
  options: SteadyOptions,
): Promise<void> {
  const tlsUrls = new Map<Cluster, string[]>();
  const start = async (contestant: Contestant): Promise<Cluster> => {
    const cluster = await prepare(contestant, options);
    if (options.isSecure) tlsUrls.set(cluster, await startWithTls(cluster));
    else for (const member of cluster.members) member.start();
    return cluster;
  };
  const measure = async (runners: readonly Runner[]) => {
    const loads = [];
    for (const [index, runner] of runners.entries()) {
      const { cluster } = runner;
      const load = await startGo(cluster, 'steady', [
        `--endpoints=${(tlsUrls.get(cluster) ?? cluster.endpoints).join()}`,
        // Only root may compact.
        ...(options.isSecure ? await enableUsers(cluster, 'root') : []),
        `--updates=${options.updatesPerSecond}`,
        `--window=${options.minutes}m`,
        `--loads=${runners.length}`,
        `--index=${index}`,
      ]);
      loads.push(() => runLoad(runner, load, options.rttMs));
    }
    await Promise.all(loads.map((begin) => begin()));
  };
  await withClusters(contestants, measure, start);
}

/**
 * Builds and starts a program of test/interop/clients/go. Resolves when it has printed its first
 * line.
 */
export async function startGo(cluster: Cluster, name: string, args: readonly string[]) {
  const reason = missing('go');
  if (reason) throw new Error(`--steady uses the Go client of etcd, which needs Go (${reason})`);
  const cwd = copyOf('go');
  const program = join(cwd, `${name}-program`);
  await run('go', ['build', '-o', program, `./${name}`], { cwd });
  const child = spawn(program, args, { stdio: ['pipe', 'pipe', 'inherit'] });
  const ended = once(child, 'close');
  cluster.onDestroy(async () => {
    child.kill();
    await ended;
  });
  const lines = createInterface(child.stdout)[Symbol.asyncIterator]();
  const nextLine = async (): Promise<string> => {
    const line = await lines.next();
    if (line.done === true) throw new Error(`the program ${name} has failed`);
    return line.value;
  };
  await nextLine();
  return { stdin: child.stdin, nextLine };
}

/** With `rttMs`, the members reach each other only through a relay that adds this delay. */
async function prepare(contestant: Contestant, { isSecure, rttMs }: SteadyOptions) {
  const peerScheme = isSecure ? 'https' : 'http';
  if (rttMs === 0) return contestant.prepareCluster({ peerScheme });
  const ports = new Map<string, number>();
  while (ports.size < MEMBERS) ports.set(`m${ports.size + 1}`, await freePort());
  const relayUrl = (name: string) => `${peerScheme}://127.0.0.1:${ports.get(name)}`;
  const initialCluster = [...ports.keys()].map((name) => `${name}=${relayUrl(name)}`).join();
  const pairs: string[] = [];
  const argsOf = ({ name, peer }: Place): string[] => {
    pairs.push(`${ports.get(name)}:${peer}`);
    return ['--initial-advertise-peer-urls', relayUrl(name), '--initial-cluster', initialCluster];
  };
  const cluster = await contestant.prepareCluster({ peerScheme, argsOf });
  await startGo(cluster, 'relay', [`--rtt=${rttMs}ms`, ...pairs]);
  return cluster;
}

/** The load has written its objects, and begins when its input ends. */
async function runLoad(
  { contestant, cluster }: Runner,
  { stdin, nextLine }: Awaited<ReturnType<typeof startGo>>,
  rttMs: number,
): Promise<void> {
  const report = (row: string, value: number) =>
    contestant.report(`${rttMs} ms apart: ${row}`, value);
  const memory = () => Math.round(Math.max(...cluster.members.map(residentMebibytes)));
  const printUsage = () =>
    console.error(`${contestant.name}: memory ${memory()} MiB, disk ${diskMebibytes(cluster)} MiB`);
  stdin.end('\n');
  await nextLine(); // the warm-up is over
  const usedBefore = cpuMs(cluster);
  const timer = setInterval(printUsage, MINUTE_MS);
  const result = await nextLine().finally(() => clearInterval(timer));
  for (const [kind, latencies] of Object.entries(JSON.parse(result) as Record<string, number[]>)) {
    for (const [label, part] of Object.entries(PERCENTILES)) {
      report(`${kind}, ${label} ms`, percentile(latencies, part));
    }
  }
  report('CPU of all members, s', (cpuMs(cluster) - usedBefore) / 1000);
  report('memory of the largest member, MiB', memory());
}

/** The files of all members. */
function diskMebibytes({ directory }: Cluster): number {
  const sizes = readdirSync(directory, { recursive: true, encoding: 'utf8' }).map(
    (file) => statSync(join(directory, file), { throwIfNoEntry: false })?.size ?? 0,
  );
  return Math.round(sum(sizes) / MEBIBYTE);
}
