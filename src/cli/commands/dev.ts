import { type ChildProcess, spawn } from 'node:child_process';
import * as fs from 'node:fs';
import { join, relative, resolve } from 'node:path';
import { text as readText } from 'node:stream/consumers';
import { setTimeout as sleep } from 'node:timers/promises';
import { initialClusterText, type InitialMember } from '../../config/initial-cluster.js';
import { createPeerSecret } from '../../config/peer-secret.js';
import { IS_WINDOWS } from '../../lib/files.js';
import { sendRequest } from '../../lib/http.js';
import { defineCommand } from '../command.js';
import { badArguments, commandError } from '../failure.js';
import { integer, toggle, value } from '../flags.js';
import { interruption, requireFreePort } from '../processes.js';
import { note, writeOut } from '../stdio.js';

const READY_TIMEOUT_MS = 60_000;
const POLL_MS = 200;
const CLUSTER_TOKEN = 'raftkv-dev';
/** Shell syntax for the commands that we print for the user to copy. Windows uses PowerShell. */
const SHELL = IS_WINDOWS
  ? { run: 'node ', set: '$env:', quote: '"', kill: 'taskkill /f /pid' }
  : { run: '', set: 'export ', quote: '', kill: 'kill -9' };

/** The ports and files of a member. */
export interface Layout {
  readonly name: string;
  readonly clientPort: number;
  readonly peerPort: number;
  readonly dataDir: string;
  readonly logFile: string;
}

/**
 * Plans the members n1, n2, and so on.
 * @param basePort 0 selects the ports that etcd's examples use
 */
export function planLayouts(members: number, directory: string, basePort: number): Layout[] {
  return Array.from({ length: members }, (_, position) => {
    const etcdPort = position === 0 ? 2379 : 12_379 + position * 10_000;
    const clientPort = basePort === 0 ? etcdPort : basePort + position * 10;
    const name = `n${position + 1}`;
    const files = { dataDir: join(directory, name), logFile: join(directory, `${name}.log`) };
    return { name, clientPort, peerPort: clientPort + 1, ...files };
  });
}

const initialMembers = (layouts: readonly Layout[]): InitialMember[] =>
  layouts.map(({ name, peerPort }) => ({ name, peerURLs: [`http://127.0.0.1:${peerPort}`] }));

/** The arguments of `raftkv` to start the member. */
export function serverArguments(
  { name, dataDir, clientPort, peerPort }: Layout,
  all: readonly Layout[],
): string[] {
  return [
    'server',
    `--name=${name}`,
    `--data-dir=${dataDir}`,
    `--listen-client-urls=http://127.0.0.1:${clientPort}`,
    `--listen-peer-urls=http://127.0.0.1:${peerPort}`,
    `--initial-cluster=${initialClusterText(initialMembers(all))}`,
    `--initial-cluster-token=${CLUSTER_TOKEN}`,
    `--peer-secret-file=${join(dataDir, '..', 'peer-secret')}`,
  ];
}

/** Fails unless the directory and the ports are free. @throws Failure */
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
          `port ${port} is in use, perhaps by another raftkv dev; for a second cluster: ${other}`,
        );
      });
    }
  }
  const { inspectBackup, restoreBackup } = await import('../../backup/restore/manual.js');
  if (backup !== '') await inspectBackup(backup); // before any data is deleted
  if (fresh) {
    const { requireUnused } = await import('../../storage/data-directory.js');
    for (const { dataDir } of layouts) if (fs.existsSync(dataDir)) await requireUnused(dataDir);
    for (const { dataDir, logFile } of layouts) {
      for (const path of [dataDir, logFile]) fs.rmSync(path, { recursive: true, force: true });
    }
  }
  fs.mkdirSync(directory, { recursive: true });
  if (!fs.existsSync(join(directory, 'peer-secret'))) {
    createPeerSecret(join(directory, 'peer-secret'));
  }
  if (backup === '') return;
  const existing = layouts.find(({ dataDir }) => fs.existsSync(dataDir));
  if (existing) {
    throw commandError(`${existing.dataDir} already contains data; to replace it, add --fresh`);
  }
  const restore = { backup, members: initialMembers(layouts), clusterToken: CLUSTER_TOKEN };
  for (const { name, dataDir } of layouts) await restoreBackup({ ...restore, dataDir, name });
}

/** A server process. Its output goes to its log file. */
class Child {
  readonly process: ChildProcess;
  readonly #logStart: number;
  hasEnded = false;
  /** Resolves to how the process ended, such as `exit code 1` or `SIGKILL`. */
  readonly ended: Promise<string>;

  constructor(
    readonly layout: Layout,
    command: readonly string[],
  ) {
    const log = fs.openSync(layout.logFile, 'a');
    this.#logStart = fs.fstatSync(log).size;
    // With a process group of its own, the server does not receive Ctrl-C.
    this.process = spawn(process.execPath, command, {
      stdio: ['ignore', log, log],
      detached: true,
    });
    fs.closeSync(log);
    this.ended = new Promise((done) => {
      this.process.once('close', (code, signal) => {
        this.hasEnded = true;
        done(signal ?? `exit code ${code}`);
      });
    });
  }

  /**
   * Returns the member's leadership state and term, or null if it does not respond. It reads
   * /metrics, which unlike a gRPC call needs no login.
   */
  async state() {
    try {
      const url = new URL(`http://127.0.0.1:${this.layout.clientPort}/metrics`);
      const page = await readText(await sendRequest(url, { signal: AbortSignal.timeout(1_000) }));
      const metric = (name: string): number =>
        Number(new RegExp(`^${name} (\\S+)$`, 'm').exec(page)?.[1]);
      return {
        hasLeader: metric('etcd_server_has_leader') === 1,
        isLeader: metric('etcd_server_is_leader') === 1,
        term: metric('raftkv_raft_term'),
      };
    } catch {
      return null; // it does not listen yet
    }
  }

  /** The reason why the server did not start, or the last line of its log. */
  reason(): string {
    const log = fs
      .readFileSync(this.layout.logFile)
      .subarray(this.#logStart)
      .toString()
      .trim()
      .split('\n');
    return (
      log.find((line) => line.startsWith('raftkv: '))?.slice('raftkv: '.length) ?? log.at(-1) ?? ''
    );
  }
}

/**
 * Resolves when all members have a leader, or when it is interrupted.
 *
 * @throws Failure when a member has exited
 */
async function untilReady(children: readonly Child[], interrupted: AbortSignal): Promise<void> {
  const deadline = performance.now() + READY_TIMEOUT_MS;
  while (!interrupted.aborted) {
    const exited = children.find(({ hasEnded }) => hasEnded);
    if (exited) {
      throw commandError(
        `${exited.layout.name} did not start: ${exited.reason()}; --fresh deletes the old data`,
      );
    }
    const states = await Promise.all(children.map((child) => child.state()));
    if (states.every((state) => state?.hasLeader === true)) return;
    if (performance.now() > deadline) {
      throw commandError(
        'no leader after a minute. Data of a cluster with other ports or members needs --fresh; ' +
          'see also the logs',
      );
    }
    await sleep(POLL_MS);
  }
}

/** Prints each change of the leader until it is interrupted. */
async function watchLeader(
  children: readonly Child[],
  interrupted: AbortSignal,
  welcome: (leader: Child) => string,
): Promise<void> {
  for (let shown = ''; !interrupted.aborted;) {
    for (const child of children) {
      const state = await child.state();
      const line = `${child.layout.name} is the leader in term ${state?.term}\n`;
      if (state?.isLeader !== true || line === shown) continue;
      await writeOut([shown === '' ? welcome(child) : '', line]);
      shown = line;
    }
    await sleep(1_000, null, { signal: interrupted }).catch(() => null);
  }
}

export const dev = defineCommand({
  usage: 'dev',
  description:
    'Runs a cluster on this machine for development. Each member is a process of its own. ' +
    'Ctrl-C stops all members. ' +
    'After a kill -9 of this command the members continue to run: ' +
    'stop them by the process ids that it has printed.',
  flags: {
    members: integer('number of members', 3),
    'data-dir': value('directory for data and logs', '.raftkv-dev'),
    fresh: toggle('delete the data of earlier runs first'),
    restore: value('start with the data of this file of raftkv snapshot save'),
    'base-port': integer(
      'client port of n1; its peer port is one higher, the ports of n2 are 10 higher. 0: 2379, ' +
        '22379, 32379',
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
    if (layouts.length === 0) {
      throw badArguments('--members: expected 1 or more');
    }
    await prepare(directory, layouts, flags);
    const interrupted = interruption();
    const script = process.argv[1] ?? '';
    const raftkv = script.includes('node_modules')
      ? 'npx raftkv'
      : SHELL.run + relative(process.cwd(), fs.realpathSync(script));
    const children: Child[] = [];
    let isStopping = false;
    try {
      for (const layout of layouts) {
        children.push(new Child(layout, [script, ...serverArguments(layout, layouts)]));
      }
      await untilReady(children, interrupted);
      for (const { layout, ended } of children) {
        void ended.then((ending) => {
          const restart = `${raftkv} ${serverArguments(layout, layouts).join(' ')}`;
          if (!isStopping) {
            note(`${layout.name} has ended (${ending}); restart it with: ${restart}`);
          }
        });
      }
      await watchLeader(children, interrupted, (leader) =>
        welcome(children, leader, relative('', directory), raftkv),
      );
    } finally {
      isStopping = true;
      // Always stop the members, even if the terminal was closed and stdout fails.
      for (const child of children) child.process.kill('SIGTERM');
      await Promise.all(children.map(({ ended }) => ended));
    }
    await writeOut([`stopped; data is kept in ${relative('', directory)}\n`]);
  },
});

/** The text that is printed when the cluster is ready. @param raftkv the command to run raftkv */
function welcome(
  children: readonly Child[],
  leader: Child,
  directory: string,
  raftkv: string,
): string {
  const endpoints = children.map(({ layout }) => `127.0.0.1:${layout.clientPort}`);
  return [
    `${children.length} members in ${directory} (Ctrl-C stops them and keeps the data; ` +
      '--fresh deletes it)',
    ...children.map(
      ({ layout, process }, at) =>
        `  ${layout.name}  http://${endpoints[at]}  pid ${process.pid}  log ${layout.logFile}`,
    ),
    '',
    `Open http://${endpoints[0]}/console in a browser, or try in another terminal:`,
    `  ${SHELL.set}RAFTKV_ENDPOINTS=${SHELL.quote}${endpoints.join()}${SHELL.quote}`,
    `  ${raftkv} put greeting "hello, raft"`,
    `  ${raftkv} get greeting`,
    `  ${raftkv} status`,
    `  ${SHELL.kill} ${leader.process.pid}   # kills the leader; the other members elect a new one`,
    '',
    '',
  ].join('\n');
}
