import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { readdirSync, statSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { createInterface } from 'node:readline';
import { makeCertificate } from '../../src/tls/make-certificate.js';
import type { Cluster } from '../cluster/harness.js';
import { callOnce } from '../cluster/harness.js';
import { freePort } from '../cluster/ports.js';
import { auth } from '../wire/etcd-messages.js';
import { buildGo, prepareClusterApart } from './distance.js';
import { percentile } from './load.js';
import { usageOf, usageOfAll } from './process-usage.js';
import { type Contestant, prepareCluster } from './round.js';

export interface SteadyOptions {
  readonly updatesPerSecond: number;
  readonly minutes: number;
  /** With TLS between all processes, and with authentication. */
  readonly isSecure: boolean;
  /** Added to each round trip between two members. */
  readonly rttMs: number;
}

/** The kinds of latencies that the load reports, and the names of their rows. */
const KINDS = {
  get: 'get',
  update: 'update',
  event: 'update to its event',
  list: 'list of 500',
} as const;
const PERCENTILES = { p50: 0.5, p99: 0.99, 'p99.9': 0.999 };

const MEBIBYTE = 2 ** 20;
const MINUTE_MS = 60_000;
const DAY_MS = 86_400_000;

/**
 * Sends the load of test/clients/go/steady to a new cluster of each contestant. Several take turns
 * of about a second, so that a machine whose speed drifts favours none. But the background work of
 * one can then delay another, and its CPU time includes its pauses.
 *
 * @returns for each contestant, the results by the names of their rows
 */
export async function measureSteady(
  contestants: readonly Contestant[],
  { updatesPerSecond, minutes, isSecure, rttMs }: SteadyOptions,
): Promise<Map<string, number>[]> {
  const program = await buildGo('steady');
  const peerScheme = isSecure ? 'https' : 'http';
  const clusters: Cluster[] = [];
  const loads: FilledLoad[] = [];
  try {
    for (const [place, contestant] of contestants.entries()) {
      const cluster = await (rttMs > 0
        ? prepareClusterApart(contestant, peerScheme, rttMs)
        : prepareCluster(contestant, { peerScheme }));
      clusters.push(cluster);
      const args = [
        ...(isSecure ? await startSecure(cluster) : await startPlain(cluster)),
        `--updates=${updatesPerSecond}`,
        `--window=${minutes}m`,
        `--loads=${contestants.length}`,
        `--place=${place}`,
      ];
      loads.push(await fill(program, args, cluster, contestant.name));
    }
    return await Promise.all(loads.map(runLoad));
  } finally {
    for (const cluster of clusters) await cluster.destroy();
  }
}

/** @returns the arguments with which the load connects */
async function startPlain(cluster: Cluster): Promise<string[]> {
  for (const member of cluster.members) member.start();
  await cluster.ready();
  return [`--endpoints=${cluster.endpoints.join(',')}`];
}

/** Each member keeps its port without TLS for the set-up. */
async function startSecure(cluster: Cluster): Promise<string[]> {
  const { cert, keyPem } = makeCertificate({
    name: { commonName: 'bench' },
    hosts: ['127.0.0.1'],
    from: Date.now() - DAY_MS,
    until: Date.now() + DAY_MS,
  });
  const certFile = join(cluster.directory, 'cert.pem');
  const keyFile = join(cluster.directory, 'key.pem');
  writeFileSync(certFile, cert);
  writeFileSync(keyFile, keyPem, { mode: 0o600 });
  const urls: string[] = [];
  for (const member of cluster.members) {
    const url = `https://127.0.0.1:${await freePort()}`;
    urls.push(url);
    member.start([
      `--listen-client-urls=http://127.0.0.1:${member.clientPort},${url}`,
      `--cert-file=${certFile}`,
      `--key-file=${keyFile}`,
      '--peer-auto-tls',
    ]);
  }
  await cluster.ready();
  const user = await enableUsers((await cluster.leader()).clientPort);
  return [`--endpoints=${urls.join(',')}`, `--cacert=${certFile}`, `--user=${user}`];
}

/** @returns name and password of the user of the load, who needs the role root to compact */
async function enableUsers(port: number): Promise<string> {
  const [name, password] = ['root', 'bench'];
  await callOnce(port, auth.userAdd, { name, password });
  await callOnce(port, auth.roleAdd, { name });
  await callOnce(port, auth.userGrantRole, { user: name, role: name });
  await callOnce(port, auth.enable, {});
  return `${name}:${password}`;
}

/** A load that has written its objects, and waits. */
interface FilledLoad {
  readonly name: string;
  readonly cluster: Cluster;
  readonly begin: () => void;
  readonly nextLine: () => Promise<string>;
}

async function fill(
  program: string,
  args: readonly string[],
  cluster: Cluster,
  name: string,
): Promise<FilledLoad> {
  const load = spawn(program, args, { stdio: ['pipe', 'pipe', 'inherit'] });
  const ended = once(load, 'close');
  cluster.onDestroy(async () => {
    load.kill();
    await ended;
  });
  const lines = createInterface(load.stdout)[Symbol.asyncIterator]();
  const nextLine = async (): Promise<string> => {
    const line = await lines.next();
    if (line.done === true) throw new Error(`the load on ${name} has failed`);
    return line.value;
  };
  await nextLine();
  return { name, cluster, begin: () => load.stdin.end('\n'), nextLine };
}

async function runLoad({ name, cluster, begin, nextLine }: FilledLoad) {
  const cpuMs = () => usageOfAll(cluster.members.map(({ pid }) => pid)).cpuMs;
  begin();
  await nextLine(); // the measurement begins
  const cpuMsBefore = cpuMs();
  let minute = 0;
  const timer = setInterval(() => printUsage(`${name}, minute ${++minute}`, cluster), MINUTE_MS);
  const result = await nextLine().finally(() => clearInterval(timer));
  const cpuSeconds = (cpuMs() - cpuMsBefore) / 1000;
  return new Map([
    ...latencyFigures(JSON.parse(result) as Latencies),
    ['CPU of all members, s', cpuSeconds],
    ['memory of the largest member, MiB', Math.max(...residentMebibytes(cluster))],
  ]);
}

/** In ms. */
type Latencies = Record<keyof typeof KINDS, number[]>;

function* latencyFigures(latencies: Latencies): Iterable<[string, number]> {
  for (const [kind, row] of Object.entries(KINDS)) {
    const sorted = Float64Array.from(latencies[kind as keyof Latencies]).sort();
    for (const [label, part] of Object.entries(PERCENTILES)) {
      yield [`${row}, ${label} ms`, percentile(sorted, part)];
    }
  }
}

function residentMebibytes({ members }: Cluster): number[] {
  return members.map(({ pid }) => usageOf(pid).residentBytes / MEBIBYTE);
}

function printUsage(title: string, cluster: Cluster): void {
  const list = (values: number[]) => values.map((value) => value.toFixed(0)).join(', ');
  const disk = cluster.members.map(({ dataDir }) => bytesIn(dataDir) / MEBIBYTE);
  console.error(`${title}: memory ${list(residentMebibytes(cluster))} MiB; disk ${list(disk)} MiB`);
}

function bytesIn(directory: string): number {
  return readdirSync(directory, { recursive: true, encoding: 'utf8' })
    .map((file) => statSync(join(directory, file), { throwIfNoEntry: false })?.size ?? 0)
    .reduce((sum, size) => sum + size, 0);
}
