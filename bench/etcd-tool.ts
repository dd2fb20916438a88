import assert from 'node:assert/strict';
import { randomBytes } from 'node:crypto';
import { setTimeout as sleep } from 'node:timers/promises';
import { run } from '../test/support/programs.js';
import { methods } from '../test/support/wire/etcd-messages.js';
import { call, type Cluster } from '../test/system/cluster/harness.js';
import { connectTo, type Contestant, cpuMs, startCluster, withClusters } from './contestants.js';
import { repeat } from './load.js';
import { formatNumber } from './report.js';
import type { Measurement } from './rounds.js';
import { enableUsers, startWithTls } from './secure.js';

/** A command of `tools/benchmark`, a program in etcd's repository. */
interface Command {
  /** What the figure counts. It is a rate per second, unless `isLatency` is set. */
  readonly label: string;
  readonly args: string;
  /** The flag that sets the amount of work, and its value. */
  readonly total: readonly [flag: string, count: number];
  readonly conns: number;
  readonly clients: number;
  /** Otherwise, each connection of the tool spreads its requests over all members. */
  readonly isAtLeader?: true;
  /** The figure is the 99th percentile of the latency, in ms. */
  readonly isLatency?: true;
  /** The keys that are written first, because the tool also succeeds in reading nothing. */
  readonly stored?: { readonly keys: readonly string[]; readonly valueBytes: number };
}

const PUT = 'put --key-size=8 --sequential-keys --key-space-size=1000000 --val-size=256';
const GET = { args: 'range foo', stored: { keys: ['foo'], valueBytes: 256 } };
const list = (length: number) => ({
  args: 'range /o/ --prefix',
  stored: { keys: Array.from({ length }, (_, index) => `/o/${index}`), valueBytes: 1024 },
});

const COMMANDS = {
  'put-single': {
    label: 'puts, at the leader',
    args: PUT,
    total: ['total', 5000],
    conns: 1,
    clients: 1,
    isAtLeader: true,
  },
  'put-many': { label: 'puts', args: PUT, total: ['total', 100_000], conns: 100, clients: 1000 },
  'put-connections': {
    label: 'puts',
    args: PUT,
    total: ['total', 50_000],
    conns: 1000,
    clients: 1000,
  },
  'put-16kb': {
    label: 'puts of 16 kB',
    args: 'put --key-space-size=10000 --val-size=16384',
    total: ['total', 10_000],
    conns: 10,
    clients: 100,
  },
  'put-1mb': {
    label: 'puts of 1 MB',
    args: 'put --key-space-size=100 --val-size=1000000',
    total: ['total', 200],
    conns: 4,
    clients: 8,
  },
  'get-single': {
    ...GET,
    label: 'gets of one key',
    total: ['total', 10_000],
    conns: 1,
    clients: 1,
  },
  'get-many': {
    ...GET,
    label: 'gets of one key',
    total: ['total', 100_000],
    conns: 100,
    clients: 1000,
  },
  'list-small': {
    ...list(100),
    label: 'lists of 100 × 1 kB',
    total: ['total', 10_000],
    conns: 10,
    clients: 100,
  },
  'list-large': {
    ...list(10_000),
    label: 'lists of 10,000 × 1 kB',
    total: ['total', 100],
    conns: 5,
    clients: 10,
  },
  'stm-keys': {
    label: 'transactions',
    args: 'stm --keys=1000 --keys-per-txn=4',
    total: ['total', 5000],
    conns: 10,
    clients: 100,
  },
  'stm-lock': {
    label: 'transactions under one lock',
    args: 'stm --stm-locker=lock-client',
    total: ['total', 1000],
    conns: 10,
    clients: 50,
  },
  lease: {
    label: 'lease renewals',
    args: 'lease-keepalive',
    total: ['total', 50_000],
    conns: 10,
    clients: 100,
  },
  'watch-events': {
    label: 'events of one key',
    args: 'watch --streams=100 --watch-per-stream=10',
    total: ['put-total', 1000],
    conns: 100,
    clients: 100,
  },
  'watch-get': {
    label: 'gets while watches catch up',
    args: 'watch-get --streams=10',
    total: ['watchers', 10_000],
    conns: 1,
    clients: 1,
  },
  'watch-latency': {
    label: 'delay of events, p99 ms',
    args: 'watch-latency --streams=100 --watchers-per-stream=2',
    total: ['put-total', 500],
    conns: 100,
    clients: 100,
    isLatency: true,
  },
} satisfies Record<string, Command>;

export type CommandName = keyof typeof COMMANDS;
export const COMMAND_NAMES = Object.keys(COMMANDS) as CommandName[];

export interface ToolOptions {
  /** The path of the program. */
  readonly tool: string;
  /** Whether to repeat each command until the cluster is warm. */
  readonly hasWarmUp: boolean;
  /** Multiplies the amount of work of each command. */
  readonly scale: number;
  /** With TLS between all processes, and a user who is not root. */
  readonly isSecure: boolean;
}

/** What each run of a command on one cluster is reported as. The second run only warms it up. */
const RUNS = ['new', undefined, 'warm'] as const;
/** Before each run, so that the members can finish their background work. */
const SETTLE_MS = 1000;
/** The watch commands wait forever for an event that is missing. */
const TIMEOUT_MS = 600_000;

/** The name under which the figure of a command is reported. */
function rowOf(name: CommandName, state: NonNullable<(typeof RUNS)[number]>): string {
  const { isLatency }: Command = COMMANDS[name];
  return `${name}, ${state}, ${isLatency ? 'p99 ms' : 'per second'}`;
}

function argumentsOf({ args, total, conns, clients }: Command, scale: number): string {
  const [flag, count] = total;
  return `${args} --${flag}=${Math.ceil(count * scale)} --conns=${conns} --clients=${clients}`;
}

/**
 * Runs a command against a new cluster of each contestant. Only one cluster exists at a time,
 * because its background work after a large load would slow down the other.
 */
export function toolMeasurement(name: CommandName, options: ToolOptions): Measurement {
  const command: Command = COMMANDS[name];
  let tlsUrls: readonly string[] = [];
  const startSecurely = async (contestant: Contestant): Promise<Cluster> => {
    const cluster = await contestant.prepareCluster({ peerScheme: 'https' });
    tlsUrls = await startWithTls(cluster);
    return cluster;
  };
  const measureCluster = async (contestant: Contestant, cluster: Cluster) => {
    await storeKeys(cluster, command);
    const urls = options.isSecure ? tlsUrls : cluster.endpoints;
    const login = options.isSecure ? await enableUsers(cluster, 'app') : [];
    for (const state of options.hasWarmUp ? RUNS : RUNS.slice(0, 1)) {
      await sleep(SETTLE_MS);
      const endpoints = command.isAtLeader ? [urls[await leaderIndex(cluster)]] : urls;
      const usedBefore = cpuMs(cluster);
      const result = await runTool(command, [`--endpoints=${endpoints.join()}`, ...login], options);
      console.error(`${contestant.name}: ${state ?? 'warm-up'}: ${formatNumber(result)}`);
      if (state === undefined) continue;
      const usedSeconds = (cpuMs(cluster) - usedBefore) / 1000;
      contestant.report(rowOf(name, state), result);
      contestant.report(`${name}, ${state}, CPU of all members, s`, usedSeconds);
    }
  };
  return {
    name: options.hasWarmUp ? name : `${name}, new`,
    async measure(inTurn) {
      console.error(`${name}: benchmark ${argumentsOf(command, options.scale)}`);
      for (const contestant of inTurn) {
        await withClusters(
          [contestant],
          ([runner]) => measureCluster(contestant, runner!.cluster),
          options.isSecure ? startSecurely : startCluster,
        );
      }
    },
  };
}

async function storeKeys(cluster: Cluster, { stored }: Command): Promise<void> {
  if (!stored) return;
  const connection = await connectTo(await cluster.leader());
  let next = 0;
  await repeat({ concurrency: 100, calls: stored.keys.length }, () =>
    call(connection, methods.put, {
      key: stored.keys[next++]!,
      value: randomBytes(stored.valueBytes),
    }),
  ).finally(() => connection.close());
}

async function leaderIndex(cluster: Cluster): Promise<number> {
  return cluster.members.indexOf(await cluster.leaderByMetrics());
}

async function runTool(command: Command, flags: readonly string[], { tool, scale }: ToolOptions) {
  const args = argumentsOf(command, scale).split(' ');
  const exiting = new AbortController();
  const stop = () => exiting.abort();
  process.once('exit', stop);
  const output = await run(tool, [...args, ...flags, '--precise'], {
    timeout: TIMEOUT_MS,
    signal: exiting.signal,
  }).finally(() => process.off('exit', stop));
  return readResult(output, command);
}

/**
 * Reads the last summary in the tool's output. Earlier ones describe the set-up of watches, or the
 * puts that cause their events. Throws if a request has failed, although the tool exits with 0.
 */
export function readResult(output: string, { isLatency }: Pick<Command, 'isLatency'>): number {
  const errors = /^Error distribution:[^]*/m.exec(output)?.[0];
  assert.ok(errors === undefined, `requests of etcd's tool have failed. ${errors}`);
  const summary = output.split(/summary:/i).at(-1)!;
  const pattern = isLatency ? /^ *99% in (\S+) secs/m : /^ *Requests\/sec:\s+(\S+)/m;
  const value = Number(pattern.exec(summary)?.[1]);
  assert.ok(value > 0, `the output of etcd's tool has no match for ${pattern}:\n${output}`);
  return isLatency ? 1000 * value : value;
}

/** A Markdown list that explains each command of which the contestant has results. */
export function describeCommands({ rows }: Contestant, scale: number): string {
  return COMMAND_NAMES.filter((name) => rows.has(rowOf(name, 'new')))
    .map((name) => `- ${name}: ${COMMANDS[name].label}, \`${argumentsOf(COMMANDS[name], scale)}\``)
    .join('\n');
}
