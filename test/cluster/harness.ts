import { type ChildProcess, spawn, spawnSync } from 'node:child_process';
import { existsSync, mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { dirname, join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { fileURLToPath } from 'node:url';
import { createPeerSecret } from '../../src/config/peer-secret.js';
import { ETCD_VERSION, withoutPatch } from '../../src/lib/version.js';
import { isWindows } from '../systems.js';
import { until } from '../until.js';
import { type Method, methods } from '../wire/etcd-messages.js';
import { GrpcConnection, messagesOf, type Metadata } from '../wire/grpc-connection.js';
import { decode, type Decoded, encode, type Fields } from '../wire/protobuf.js';
import { freePort } from './ports.js';

/** `join`: with `--join` and a peer secret. `static`: with `--initial-cluster`. */
export type Bootstrap = 'join' | 'static';

export interface ClusterOptions {
  readonly program: Program;
  readonly members: number;
  /** Default: static, which is all that etcd has. */
  readonly bootstrap?: Bootstrap;
  /** Milliseconds; the heartbeat interval is a tenth of it. Default: that of the program. */
  readonly electionTimeoutMs?: number;
  readonly extraArgs?: readonly string[];
  /** Additional flags for one member. They override all others. */
  readonly argsOf?: (place: Place) => readonly string[];
  /** The members share a peer secret. */
  readonly hasSecret?: boolean;
  /** Default: http. */
  readonly peerScheme?: 'http' | 'https';
}

/** Name and ports of a member. */
export interface Place {
  readonly name: string;
  readonly client: number;
  readonly peer: number;
}

/** Reserves unused ports for a member. */
export async function freePlace(name: string): Promise<Place> {
  return { name, client: await freePort(), peer: await freePort() };
}

export const peerUrlOf = ({ peer }: Place): string => `http://127.0.0.1:${peer}`;

/** Much longer than any call takes. */
const CALL_TIMEOUT_MS = 60_000;
/** After a condition that asks a member. Without it, waiting takes CPU time from the members. */
const PROBE_PAUSE_MS = 60;

/** A failed call with its gRPC status. */
export class CallError extends Error {
  constructor(
    readonly status: number,
    message: string,
  ) {
    super(message);
  }
}

/** Calls `method` once, without retries, and decodes the reply. @throws CallError */
export async function call(
  connection: GrpcConnection,
  method: Method,
  fields: Fields,
  timeoutMs = CALL_TIMEOUT_MS,
  metadata?: Metadata,
): Promise<Decoded> {
  const request = encode(method.request, fields);
  const reply = await connection.call(method.path, request, timeoutMs, metadata);
  const [message] = messagesOf(reply.body);
  if (reply.status !== 0) throw new CallError(reply.status, reply.message);
  if (message === undefined) throw new CallError(reply.status, 'reply without a message');
  return decode(method.response, message);
}

/** Makes one call on a new connection. @throws CallError */
export async function callOnce(
  port: number,
  method: Method,
  fields: Fields,
  timeoutMs?: number,
  metadata?: Metadata,
): Promise<Decoded> {
  const connection = await GrpcConnection.open('127.0.0.1', port);
  try {
    return await call(connection, method, fields, timeoutMs, metadata);
  } finally {
    connection.close();
  }
}

/** A cluster of real processes on this machine, with unused ports and a temporary directory. */
export class Cluster {
  #members: readonly MemberProcess[];
  readonly #options: ClusterOptions;
  readonly #onDestroy: (() => Promise<void>)[] = [];

  private constructor(
    members: readonly MemberProcess[],
    readonly directory: string,
    options: ClusterOptions,
  ) {
    this.#members = members;
    this.#options = options;
  }

  /** The current members. */
  get members(): readonly MemberProcess[] {
    return this.#members;
  }

  /** Prepares a cluster of new members without starting them. */
  static async prepare(given: ClusterOptions): Promise<Cluster> {
    const isJoining = given.bootstrap === 'join' && given.program === 'raftkv';
    const options = isJoining ? { ...given, hasSecret: true } : given;
    const directory = mkdtempSync(join(tmpdir(), `${options.program}-cluster-`));
    if (options.hasSecret) createPeerSecret(join(directory, 'secret'));
    const names = Array.from({ length: options.members }, (_, i) => `m${i + 1}`);
    const places: Place[] = [];
    const { peerScheme = 'http' } = options;
    for (const name of names) places.push(await freePlace(name));
    const initialCluster = places
      .map(({ name, peer }) => `${name}=${peerScheme}://127.0.0.1:${peer}`)
      .join(',');
    const addresses = places.map(({ peer }) => `127.0.0.1:${peer}`).join();
    const bootstrapFlags = isJoining
      ? ['--join', addresses, '--voters', String(options.members)]
      : staticFlags(directory, initialCluster, 'new');
    const members = places.map((place) => memberOf(place, directory, options, bootstrapFlags));
    return new Cluster(members, directory, options);
  }

  /** Adds a member with a call to `by`, and prepares it without starting it. */
  async add(name: string, by: MemberProcess, isLearner = false): Promise<MemberProcess> {
    const place = await freePlace(name);
    const reply = await callOnce(by.clientPort, methods.memberAdd, {
      peerURLs: [peerUrlOf(place)],
      isLearner,
    });
    return this.prepareMember(place, reply['members'] as Decoded[]);
  }

  /**
   * Prepares a member that was added to the cluster. `all` are the members in the response to
   * MemberAdd.
   */
  prepareMember(place: Place, all: readonly Decoded[]): MemberProcess {
    const entries = (
      all as readonly { readonly ID: bigint; readonly name?: string; readonly peerURLs: string[] }[]
    ).map(({ ID, name, peerURLs }) => {
      const isIt = peerURLs.includes(peerUrlOf(place));
      return peerURLs
        .map((url) => `${isIt ? place.name : name || `not-started-${ID}`}=${url}`)
        .join(',');
    });
    const bootstrapFlags = staticFlags(this.directory, entries.join(','), 'existing');
    const added = memberOf(place, this.directory, this.#options, bootstrapFlags);
    this.#members = [...this.#members, added];
    return added;
  }

  /** Called after the member was removed. `ready`, `leader` and others ignore it from now on. */
  forget(member: MemberProcess): void {
    this.#members = this.#members.filter((one) => one !== member);
  }

  /** Starts a cluster and waits until it serves. */
  static async start(options: ClusterOptions): Promise<Cluster> {
    const cluster = await Cluster.prepare(options);
    try {
      for (const member of cluster.members) member.start();
      await cluster.ready();
    } catch (error) {
      await cluster.destroy();
      throw error;
    }
    return cluster;
  }

  get endpoints(): string[] {
    return this.members.map((member) => `127.0.0.1:${member.clientPort}`);
  }

  member(name: string): MemberProcess {
    const member = this.members.find((one) => one.name === name);
    if (member === undefined) throw new Error(`no member is called ${name}`);
    return member;
  }

  /** Resolves when each running member answers a linearizable read. */
  async ready(): Promise<void> {
    const running = this.members.filter((member) => member.isRunning);
    await Promise.all(running.map((member) => this.memberReady(member)));
  }

  async memberReady(member: MemberProcess): Promise<void> {
    await member.until('answers a linearizable read', () => answersReads(member));
  }

  /** Waits for a leader and returns it. */
  async leader(): Promise<MemberProcess> {
    let leader: MemberProcess | undefined;
    await until('a member leads', async () => {
      for (leader of this.members) if (leader.isRunning && (await isLeader(leader))) return true;
      await sleep(PROBE_PAUSE_MS);
      return false;
    });
    return leader as unknown as MemberProcess;
  }

  async followers(): Promise<MemberProcess[]> {
    const leader = await this.leader();
    return this.members.filter((member) => member !== leader);
  }

  /**
   * `stop` is called when the cluster is destroyed, so that a failed test leaves nothing running.
   */
  onDestroy(stop: () => Promise<void>): void {
    this.#onDestroy.push(stop);
  }

  /** Stops all clients, kills all members and removes their data. */
  async destroy(): Promise<void> {
    const stopping = this.#onDestroy.splice(0).map((stop) => stop());
    await Promise.all(this.members.map((member) => member.kill()));
    await Promise.all(stopping);
    rmSync(this.directory, { recursive: true, force: true });
  }
}

function staticFlags(token: string, initialCluster: string, state: 'new' | 'existing'): string[] {
  return [
    '--initial-cluster',
    initialCluster,
    '--initial-cluster-token',
    token,
    '--initial-cluster-state',
    state,
  ];
}

function memberOf(
  place: Place,
  directory: string,
  options: ClusterOptions,
  bootstrapFlags: readonly string[],
): MemberProcess {
  const { name, client, peer } = place;
  const { peerScheme = 'http', electionTimeoutMs } = options;
  const dataDir = join(directory, name);
  const timing =
    electionTimeoutMs === undefined
      ? []
      : [
          '--heartbeat-interval',
          String(Math.ceil(electionTimeoutMs / 10)),
          '--election-timeout',
          String(electionTimeoutMs),
        ];
  return new MemberProcess(name, client, dataDir, options.program, [
    '--name',
    name,
    '--data-dir',
    dataDir,
    '--listen-client-urls',
    `http://127.0.0.1:${client}`,
    '--advertise-client-urls',
    `http://127.0.0.1:${client}`,
    '--listen-peer-urls',
    `${peerScheme}://127.0.0.1:${peer}`,
    '--initial-advertise-peer-urls',
    `${peerScheme}://127.0.0.1:${peer}`,
    ...bootstrapFlags,
    ...timing,
    ...(options.hasSecret ? ['--peer-secret-file', join(directory, 'secret')] : []),
    ...(options.extraArgs ?? []),
    ...(options.argsOf?.(place) ?? []),
  ]);
}

async function answersReads({ clientPort }: MemberProcess): Promise<boolean> {
  try {
    await callOnce(clientPort, methods.range, { key: 'ready' }, 2_000);
    return true;
  } catch (error) {
    // With auth enabled, this error shows that the member has confirmed a read.
    return error instanceof CallError && error.message === 'etcdserver: user name is empty';
  }
}

async function isLeader({ clientPort }: MemberProcess): Promise<boolean> {
  try {
    const status = await callOnce(clientPort, methods.status, {}, 1_000);
    return (status['header'] as Decoded)['member_id'] === status['leader'];
  } catch (error) {
    if (error instanceof CallError || (error as NodeJS.ErrnoException).code === 'ECONNREFUSED') {
      return false;
    }
    throw error;
  }
}

/** The program that runs a member. etcd is used to check the tests themselves. */
export type Program = 'raftkv' | 'etcd';

const root = join(dirname(fileURLToPath(import.meta.url)), '..', '..');
const RAFTKV = join(root, 'bin', 'raftkv');
/** The last part of a member's output is kept for the message of a failed test. */
const MAX_LOG_CHARACTERS = 64_000;

export function isInstalled(program: Program): boolean {
  if (program === 'raftkv') return existsSync(RAFTKV) && existsSync(join(root, 'dist'));
  return etcdRelease() !== '';
}

let release: string | null = null;

/** The release of the etcd in the PATH, such as `3.4.23`. Empty if there is none. */
export function etcdRelease(): string {
  const versionOf = () =>
    spawnSync('etcd', ['--version'], { encoding: 'utf8' }).stdout as string | null;
  return (release ??= /^etcd Version: (\S+)/.exec(versionOf() ?? '')?.[1] ?? '');
}

/**
 * Why nothing can be compared with etcd; false if the etcd in the PATH has the behaviour that
 * raftkv has.
 */
export function cannotCompare(): string | false {
  const wanted = withoutPatch(ETCD_VERSION);
  return withoutPatch(etcdRelease()) !== wanted && `needs etcd ${wanted}: node test/etcd.js`;
}

const running = new Set<ChildProcess>();

// A test that fails or is interrupted must leave no process behind.
process.on('exit', () => {
  for (const child of running) child.kill('SIGKILL');
});
for (const signal of ['SIGINT', 'SIGTERM', 'SIGHUP'] as const) {
  process.once(signal, () => process.exit(1));
}

/** Exit code of a process, or the signal that ended it. */
type Ending = number | NodeJS.Signals;

/** A member of a cluster: its ports, its data directory, and its process while it runs. */
export class MemberProcess {
  /** The program for the next start: a release of raftkv or etcd. */
  executable: string;
  #child: ChildProcess | null = null;
  #ended: Promise<Ending> = Promise.resolve(0);
  #log = '';

  constructor(
    readonly name: string,
    readonly clientPort: number,
    readonly dataDir: string,
    readonly program: Program,
    readonly args: readonly string[],
  ) {
    this.executable = program === 'etcd' ? 'etcd' : RAFTKV;
  }

  get pid(): number {
    if (this.#child?.pid === undefined) throw new Error(`member ${this.name} is not running`);
    return this.#child.pid;
  }

  get isRunning(): boolean {
    return this.#child !== null;
  }

  /** The last output of the member on stdout and stderr, over all its incarnations. */
  get log(): string {
    return this.#log;
  }

  /**
   * Resolves when `condition` holds. Rejects with the output of the member if it ends before, or if
   * that takes too long.
   */
  async until(what: string, condition: () => boolean | Promise<boolean>): Promise<void> {
    try {
      await until(`${this.name} ${what}`, async () => {
        const isRunning = this.isRunning; // its last output arrives before its end
        const holds = condition();
        if (await holds) return true;
        if (!isRunning) throw new Error(`${this.name} ended before it ${what}`);
        if (holds instanceof Promise) await sleep(PROBE_PAUSE_MS);
        return false;
      });
    } catch (error) {
      throw new Error(`${String(error)}; its output:\n${this.#log}`, { cause: error });
    }
  }

  /** Resolves when its output contains `expected`. */
  async logs(expected: RegExp): Promise<void> {
    await this.until(`logs ${String(expected)}`, () => expected.test(this.#log));
  }

  /**
   * Starts the process, with `under` as a wrapper command such as strace. Does not wait until it
   * serves.
   */
  start(extraArgs: readonly string[] = [], under: readonly string[] = []): void {
    if (this.#child !== null) throw new Error(`member ${this.name} is running already`);
    const script = isWindows ? [process.execPath, this.executable] : [this.executable];
    const command = this.program === 'etcd' ? [this.executable] : [...script, 'server'];
    // The process stays in the session of its client. Linux distributes CPU time by session, and on
    // a busy machine a session of its own would wake up late. Both programs are started the same
    // way.
    const [program, ...words] = [...under, ...command, ...this.args, ...extraArgs] as [
      string,
      ...string[],
    ];
    const child = spawn(program, words, { stdio: ['ignore', 'pipe', 'pipe'] });
    this.#child = child;
    running.add(child);
    const keep = (chunk: Buffer) => {
      this.#log = (this.#log + chunk.toString()).slice(-MAX_LOG_CHARACTERS);
    };
    child.stdout.on('data', keep);
    child.stderr.on('data', keep);
    this.#ended = new Promise((resolve) => {
      child.once('error', (error) => keep(Buffer.from(`could not start: ${error.message}\n`)));
      child.once('close', (code, signal) => {
        running.delete(child);
        if (this.#child === child) this.#child = null;
        resolve(code ?? signal ?? -1);
      });
    });
  }

  /** Resolves when the process has ended. */
  async ended(): Promise<Ending> {
    await this.until('ends', () => !this.isRunning);
    return this.#ended;
  }

  /** Sends SIGKILL. */
  kill(): Promise<Ending> {
    return this.signal('SIGKILL');
  }

  /** Sends SIGTERM. */
  terminate(): Promise<Ending> {
    return this.signal('SIGTERM');
  }

  pause(): void {
    this.#child?.kill('SIGSTOP');
  }

  resume(): void {
    this.#child?.kill('SIGCONT');
  }

  /** Sends `signal` and waits for the end of the process. */
  signal(signal: NodeJS.Signals): Promise<Ending> {
    this.#child?.kill(signal);
    return this.#ended;
  }
}

/** CLUSTER_PROGRAM=etcd runs the tests against etcd, to check the tests themselves. */
export const program: Program = process.env['CLUSTER_PROGRAM'] === 'etcd' ? 'etcd' : 'raftkv';

/**
 * For the tests with other people's programs: the way in which the Compose file, the chart and the
 * systemd unit start a cluster, unless CLUSTER_BOOTSTRAP=static is set.
 */
export const bootstrap: Bootstrap =
  process.env['CLUSTER_BOOTSTRAP'] === 'static' ? 'static' : 'join';

/** The default of both programs. */
export const electionTimeoutMs = 1_000;

/** Much longer than any test needs, so that a test that hangs is reported by name. */
export const TEST_TIMEOUT_MS = 300_000;
