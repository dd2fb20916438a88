import { spawn } from 'node:child_process';
import { once } from 'node:events';
import * as fs from 'node:fs';
import { join, relative, resolve, sep } from 'node:path';
import { text as readText } from 'node:stream/consumers';
import { setTimeout as sleep } from 'node:timers/promises';
import { initialClusterText, type InitialMember } from '../../config/initial-cluster.js';
import { createPeerSecret } from '../../config/peer-secret.js';
import { IS_WINDOWS } from '../../lib/files.js';
import { sendRequest } from '../../lib/http.js';
import { shellExport, shellWord } from '../../lib/shell.js';
import { pluralize } from '../../lib/text.js';
import { defineCommand } from '../command.js';
import { badArguments, commandError } from '../failure.js';
import { integer, pathFlag, toggle } from '../flags.js';
import { note, writeLine } from '../output.js';
import { interruption, requireFreePort, STOP_WITH_STDIN, UNUSABLE_DATA } from '../processes.js';

const READY_TIMEOUT_MS = 60_000;
const POLL_MS = 200;
const CLUSTER_TOKEN = 'raftkv-dev';
/** Shell syntax for the commands that we print for the user to copy. Windows uses PowerShell. */
const SHELL = IS_WINDOWS
  ? { run: 'node ', kill: 'taskkill /f /pid' }
  : { run: '', kill: 'kill -9' };

/** The ports and files of a member. */
export interface Layout extends InitialMember {
  readonly clientPort: number;
  readonly peerPort: number;
  readonly dataDir: string;
  readonly logFile: string;
}

/**
 * Chooses the ports and file paths for the members n1, n2, and so on.
 * @param basePort the client port of n1, or 0 to use the same ports as etcd's examples
 */
export function planLayouts(members: number, directory: string, basePort: number): Layout[] {
  return Array.from({ length: members }, (_, position) => {
    const etcdPort = position === 0 ? 2379 : 12_379 + position * 10_000;
    const clientPort = basePort === 0 ? etcdPort : basePort + position * 10;
    const name = `n${position + 1}`;
    const peerPort = clientPort + 1;
    const peerURLs = [`http://127.0.0.1:${peerPort}`];
    const dataDir = join(directory, name);
    return { name, clientPort, peerPort, peerURLs, dataDir, logFile: `${dataDir}.log` };
  });
}

/** Returns the command-line arguments that make `raftkv` start the member. */
export function serverArguments(
  { name, dataDir, clientPort, peerURLs }: Layout,
  all: readonly Layout[],
): string[] {
  return [
    'server',
    `--name=${name}`,
    `--data-dir=${dataDir}`,
    `--listen-client-urls=http://127.0.0.1:${clientPort}`,
    `--listen-peer-urls=${peerURLs.join()}`,
    `--initial-cluster=${initialClusterText(all)}`,
    `--initial-cluster-token=${CLUSTER_TOKEN}`,
    `--peer-secret-file=${join(dataDir, '..', 'peer-secret')}`,
  ];
}

/** Checks that the ports are free, and prepares the data directory. @throws Failure */
async function prepare(
  directory: string,
  layouts: readonly Layout[],
  { fresh, restore: backup }: { readonly fresh: boolean; readonly restore: string },
): Promise<void> {
  for (const { clientPort, peerPort } of layouts) {
    for (const port of [clientPort, peerPort]) {
      await requireFreePort('127.0.0.1', port).catch(() => {
        const other = 'raftkv dev --base-port 23790 --data-dir .raftkv-dev2';
        throw commandError(
          `port ${port} is in use, perhaps by another raftkv dev process; ` +
            `to run another cluster, use: ${other}`,
        );
      });
    }
  }
  const { inspectBackup, restoreBackup } = await import('../../backup/restore/manual.js');
  // The backup is verified before any data is deleted.
  if (backup !== '') {
    await inspectBackup(backup).catch(async (thrown: unknown) => {
      // Check whether the file is encrypted. If the file cannot be read, ignore that error, because
      // `thrown` already describes the problem.
      const start = await readText(fs.createReadStream(backup, { end: 63 })).catch(() => '');
      if (!start.startsWith('age-encryption.org/')) throw thrown;
      throw commandError(
        `${backup} is encrypted; decrypt it first: ` +
          `age --decrypt -i KEY_FILE -o plain.db ${shellWord(backup)}`,
      );
    });
  }
  if (fresh) {
    const { requireUnused } = await import('../../storage/data-directory.js');
    for (const { dataDir } of layouts) if (fs.existsSync(dataDir)) await requireUnused(dataDir);
    for (const { dataDir, logFile } of layouts) {
      for (const path of [dataDir, logFile]) fs.rmSync(path, { recursive: true, force: true });
    }
  }
  fs.mkdirSync(directory, { recursive: true });
  const secretFile = join(directory, 'peer-secret');
  if (!fs.existsSync(secretFile)) createPeerSecret(secretFile);
  if (backup === '') return;
  const existing = layouts.find(({ dataDir }) => fs.existsSync(dataDir));
  if (existing) {
    throw commandError(`${existing.dataDir} already contains data; to replace it, add --fresh`);
  }
  const restore = { backup, members: layouts, clusterToken: CLUSTER_TOKEN };
  for (const { name, dataDir } of layouts) await restoreBackup({ ...restore, dataDir, name });
}

/** Starts a server process. Its output goes to its log file. */
function startChild(layout: Layout, command: readonly string[]) {
  const log = fs.openSync(layout.logFile, 'a');
  const logStart = fs.fstatSync(log).size;
  // Start the server in its own process group (`detached`), so that it does not receive Ctrl-C.
  const server = spawn(process.execPath, command, {
    stdio: ['pipe', log, log],
    env: { ...process.env, [STOP_WITH_STDIN]: 'true' },
    detached: true,
  });
  fs.closeSync(log);
  return { ...layout, server, logStart, ended: once(server, 'close') };
}

type Child = ReturnType<typeof startChild>;

/**
 * Describes how the process ended, such as `exit code 1` or `SIGKILL`. Returns null if the process
 * is still running.
 */
function describeExit({ server: { signalCode, exitCode } }: Child): string | null {
  return exitCode === null ? signalCode : `exit code ${exitCode}`;
}

/**
 * Returns the startup error from the server's log. If there is none, returns the log's last line.
 */
function readStartError({ logFile, logStart }: Child): string | undefined {
  const log = fs.readFileSync(logFile).subarray(logStart).toString().trim();
  return /^raftkv: (.*)/m.exec(log)?.[1] ?? log.split('\n').at(-1);
}

/**
 * Fetches the member's metrics, and returns a function that looks one up by name. All values are
 * NaN if the member does not respond. The /metrics page is used because it needs no login, unlike a
 * gRPC call.
 */
async function readMetrics({ clientPort }: Layout): Promise<(name: string) => number> {
  const url = new URL(`http://127.0.0.1:${clientPort}/metrics`);
  const page = await sendRequest(url, { signal: AbortSignal.timeout(1_000) })
    .then(readText)
    .catch(() => '');
  return (name) => Number(new RegExp(`^${name} (\\S+)$`, 'm').exec(page)?.[1]);
}

/**
 * Resolves when all members have a leader, or when `interrupted` is aborted.
 *
 * @throws Failure when a member has exited
 */
async function untilReady(children: readonly Child[], interrupted: AbortSignal): Promise<void> {
  const timeout = AbortSignal.timeout(READY_TIMEOUT_MS);
  while (!interrupted.aborted) {
    const exited = children.find(describeExit);
    if (exited) {
      const error = readStartError(exited);
      // A member cannot join if the others have the data of a cluster with other members.
      const isDataCause =
        exited.server.exitCode === UNUSABLE_DATA || error?.includes('MEMBER_CANNOT_JOIN');
      const advice = isDataCause ? '; to delete the data of earlier runs, add --fresh' : '';
      throw commandError(`${exited.name} did not start: ${error}${advice}`);
    }
    const metrics = await Promise.all(children.map(readMetrics));
    if (metrics.every((metric) => metric('etcd_server_has_leader') === 1)) return;
    if (timeout.aborted) {
      throw commandError(
        'there is no leader after one minute; see the logs. ' +
          'If the data is from a cluster with other ports or members, add --fresh to delete it',
      );
    }
    await sleep(POLL_MS);
  }
}

/** Prints each leader change until `interrupted` is aborted. */
async function watchLeader(
  children: readonly Child[],
  interrupted: AbortSignal,
  welcome: (leader: Child) => string,
): Promise<void> {
  for (let shown = ''; !interrupted.aborted;) {
    for (const child of children) {
      const metric = await readMetrics(child);
      const line = `${child.name} is the leader in term ${metric('raftkv_raft_term')}`;
      if (metric('etcd_server_is_leader') !== 1 || line === shown) continue;
      await writeLine(shown === '' ? `${welcome(child)}\n\n${line}` : line);
      shown = line;
    }
    await sleep(1_000, null, { signal: interrupted }).catch(() => null);
  }
}

export const dev = defineCommand({
  usage: 'dev',
  description:
    'Runs a cluster on this machine for development. Each member is a separate process. The ' +
    'members stop when this command ends, for example with Ctrl-C.',
  flags: {
    members: integer('number of members', 3),
    'data-dir': pathFlag('directory for data and logs', '.raftkv-dev'),
    fresh: toggle('delete the data of earlier runs first'),
    restore: pathFlag('start with the keys and users in this unencrypted backup file'),
    'base-port': integer(
      'client port of n1; the port increases by 10 for each additional member, and each peer ' +
        'port is the client port plus 1; 0 selects the client ports 2379, 22379 and 32379',
      0,
    ),
  },
  examples: [
    'raftkv dev  # three members on 2379, 22379 and 32379',
    'raftkv dev --members 1 --fresh  # a single member without data',
    'raftkv dev --fresh --restore backup.db  # deletes the data and restores a backup',
  ],
  async run({ flags }) {
    const directory = resolve(flags['data-dir']);
    const layouts = planLayouts(flags.members, directory, flags['base-port']);
    if (layouts.length === 0) throw badArguments('--members: expected 1 or more');
    await prepare(directory, layouts, flags);
    const interrupted = interruption();
    const script = process.argv[1] ?? '';
    const path = relative('', fs.realpathSync(script));
    // The commands that we print use `npx raftkv` only if the current project has installed raftkv.
    // Elsewhere, npx would download a package with that name.
    const raftkv = fs.existsSync('node_modules/raftkv')
      ? 'npx raftkv'
      : SHELL.run + shellWord(path.includes(sep) ? path : `.${sep}${path}`);
    const children: Child[] = [];
    try {
      for (const layout of layouts) {
        children.push(startChild(layout, [script, ...serverArguments(layout, layouts)]));
      }
      await untilReady(children, interrupted);
      for (const child of children) {
        child.server.once('close', () => {
          if (child.server.killed) return; // the `finally` block below has stopped it
          const restart = `${raftkv} ${serverArguments(child, layouts).map(shellWord).join(' ')}`;
          note(`${child.name} has ended (${describeExit(child)}); restart it with: ${restart}`);
        });
      }
      await watchLeader(children, interrupted, (leader) =>
        welcome(children, leader, relative('', directory), raftkv),
      );
    } finally {
      // Always stop the members, even if the terminal was closed and stdout fails.
      for (const { server } of children) {
        server.kill('SIGTERM');
        // A member that the user has paused would otherwise never end.
        if (process.platform !== 'win32') server.kill('SIGCONT');
      }
      await Promise.all(children.map(({ ended }) => ended));
    }
    await writeLine(`stopped; data is kept in ${relative('', directory)}`);
  },
});

/**
 * Returns the text that is printed when the cluster is ready.
 * @param raftkv what the user types to run raftkv, such as `npx raftkv`
 */
function welcome(
  children: readonly Child[],
  leader: Child,
  directory: string,
  raftkv: string,
): string {
  const endpoints = children.map(({ clientPort }) => `127.0.0.1:${clientPort}`);
  const kill = `${SHELL.kill} ${leader.server.pid}`;
  return [
    `${pluralize(children.length, 'member')} in ${directory} ` +
      '(Ctrl-C stops the cluster and keeps the data; to delete the data, start with --fresh)',
    ...children.map(
      ({ name, server, logFile }, at) =>
        `  ${name}  http://${endpoints[at]}  pid ${server.pid}  log ${logFile}`,
    ),
    '',
    `Open http://${endpoints[0]}/console in a browser, or try in another terminal:`,
    `  ${shellExport('RAFTKV_ENDPOINTS', endpoints.join())}`,
    `  ${raftkv} put greeting "hello, raft"`,
    `  ${raftkv} get greeting`,
    `  ${raftkv} status`,
    ...(children.length >= 3 ? [`  ${kill}   # kills the leader; the others elect a new one`] : []),
  ].join('\n');
}
