import assert from 'node:assert/strict';
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { createPeerSecret } from '../../../src/config/peer-secret.js';
import { ETCD_VERSION, withoutPatch } from '../../../src/lib/version.js';
import { isWindows } from '../../support/systems.js';
import { until } from '../../support/until.js';
import { type Method, methods } from '../../support/wire/etcd-messages.js';
import { GrpcConnection, messagesOf, type Metadata } from '../../support/wire/grpc-connection.js';
import { decode, type Decoded, encode, type Fields } from '../../support/wire/protobuf.js';
import { type Ending, Running } from '../../unit/cli/processes.js';
import { executable, isBuilt } from '../../unit/cli/raftkv.js';
import { etcdReleases } from './etcd-releases.js';
import { freePort } from './ports.js';

/** `join`: with `--join` and a peer secret. `static`: with `--initial-cluster`. */
export type Bootstrap = 'join' | 'static';

export interface ClusterOptions {
  readonly program: Program;
  readonly members: number;
  /** Default: static, which is all that etcd has. */
  readonly bootstrap?: Bootstrap;
  /** Milliseconds; the heartbeat interval is a tenth of it. Default: the default of the program. */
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

export const peerUrlOf = ({ peer }: Place, scheme = 'http') => `${scheme}://127.0.0.1:${peer}`;

/** Much longer than any call takes. */
const CALL_TIMEOUT_MS = 60_000;
/**
 * The pause after checking a condition that queries a member. Without it, polling takes CPU time
 * from the members.
 */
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
  return call(connection, method, fields, timeoutMs, metadata).finally(() => connection.close());
}

/** What the tests read of a member in MemberList and MemberAdd. */
export interface ListedMember extends Decoded {
  readonly ID: bigint;
  readonly name?: string;
  readonly peerURLs: string[];
  readonly isLearner?: boolean;
}

/** A cluster of real processes on this machine, with unused ports and a temporary directory. */
export class Cluster {
  /** The current members. */
  members: readonly MemberProcess[] = [];
  readonly directory = mkdtempSync(join(tmpdir(), 'raftkv-cluster-'));
  readonly #onDestroy: (() => Promise<void>)[] = [];

  private constructor(private readonly options: ClusterOptions) {}

  /** Prepares a cluster of new members without starting them. */
  static async prepare(options: ClusterOptions): Promise<Cluster> {
    const isJoining = options.bootstrap === 'join' && options.program === 'raftkv';
    const cluster = new Cluster(isJoining ? { ...options, hasSecret: true } : options);
    if (cluster.options.hasSecret) createPeerSecret(join(cluster.directory, 'secret'));
    const places: Place[] = [];
    while (places.length < options.members) places.push(await freePlace(`m${places.length + 1}`));
    const addresses = places.map(({ peer }) => `127.0.0.1:${peer}`);
    const entries = places.map((place) => `${place.name}=${peerUrlOf(place, options.peerScheme)}`);
    const bootstrapFlags = isJoining
      ? { '--join': addresses.join(), '--voters': options.members }
      : cluster.#staticFlags(entries, 'new');
    for (const place of places) cluster.#prepare(place, bootstrapFlags);
    return cluster;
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

  /** Adds a member with a call to `by`, and prepares it without starting it. */
  async add(name: string, by: MemberProcess, isLearner = false): Promise<MemberProcess> {
    const place = await freePlace(name);
    const { members } = await by.call(methods.memberAdd, {
      peerURLs: [peerUrlOf(place)],
      isLearner,
    });
    return this.prepareMember(place, members as Decoded[]);
  }

  /**
   * Prepares a member that was added to the cluster. `all` are the members in the response to
   * MemberAdd.
   */
  prepareMember(place: Place, all: readonly Decoded[]): MemberProcess {
    const entries = (all as ListedMember[]).flatMap(({ ID, name, peerURLs }) => {
      const isIt = peerURLs.includes(peerUrlOf(place));
      return peerURLs.map((url) => `${isIt ? place.name : name || `not-started-${ID}`}=${url}`);
    });
    return this.#prepare(place, this.#staticFlags(entries, 'existing'));
  }

  #staticFlags(entries: readonly string[], state: 'new' | 'existing') {
    return {
      '--initial-cluster': entries.join(),
      '--initial-cluster-token': this.directory,
      '--initial-cluster-state': state,
    };
  }

  #prepare(place: Place, bootstrapFlags: object): MemberProcess {
    const { program, peerScheme, electionTimeoutMs, hasSecret, extraArgs, argsOf } = this.options;
    const dataDir = join(this.directory, place.name);
    const clientUrl = `http://127.0.0.1:${place.client}`;
    const peerUrl = peerUrlOf(place, peerScheme);
    const flags = {
      '--name': place.name,
      '--data-dir': dataDir,
      '--listen-client-urls': clientUrl,
      '--advertise-client-urls': clientUrl,
      '--listen-peer-urls': peerUrl,
      '--initial-advertise-peer-urls': peerUrl,
      ...bootstrapFlags,
      ...(electionTimeoutMs && {
        '--heartbeat-interval': Math.ceil(electionTimeoutMs / 10),
        '--election-timeout': electionTimeoutMs,
      }),
      ...(hasSecret && { '--peer-secret-file': join(this.directory, 'secret') }),
    };
    const words = Object.entries(flags).flat().map(String);
    const args = words.concat(extraArgs ?? [], argsOf?.(place) ?? []);
    const member = new MemberProcess(place.name, place.client, dataDir, program, args);
    this.members = [...this.members, member];
    return member;
  }

  /** Called after the member was removed. `ready`, `leader` and others ignore it from now on. */
  forget(member: MemberProcess): void {
    this.members = this.members.filter((other) => other !== member);
  }

  get endpoints(): string[] {
    return this.members.map((member) => member.endpoint);
  }

  member(name: string): MemberProcess {
    return this.members.find((member) => member.name === name) ?? assert.fail(`no member ${name}`);
  }

  /** Resolves when each running member answers a linearizable read. */
  async ready(): Promise<void> {
    const running = this.members.filter((member) => member.isRunning);
    await Promise.all(running.map((member) => this.memberReady(member)));
  }

  memberReady(member: MemberProcess): Promise<void> {
    return member.until('answers a linearizable read', () =>
      member.call(methods.range, { key: 'ready' }, 2_000).then(
        () => true,
        // With auth enabled, this error shows that the member has confirmed a read.
        ({ message }: Error) => message === 'etcdserver: user name is empty',
      ),
    );
  }

  leader(): Promise<MemberProcess> {
    return findLeader(this.members);
  }

  /** Like `leader`, but needs no login. */
  async leaderByMetrics(): Promise<MemberProcess> {
    let leader!: MemberProcess;
    await until('a member leads', async () => {
      for (leader of this.members) {
        if (/^etcd_server_is_leader 1$/m.test((await leader.probe('/metrics')).text)) return true;
      }
      return sleep(PROBE_PAUSE_MS, false);
    });
    return leader;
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
    await Promise.all([...stopping, ...this.members.map((member) => member.kill())]);
    rmSync(this.directory, { recursive: true, force: true });
  }
}

/** Ignores the error of a call to a member that is down, paused or not ready. */
export function ignoreOutage(error: NodeJS.ErrnoException): undefined {
  if (!(error instanceof CallError) && error.syscall !== 'connect') throw error;
}

/** Waits for a leader and returns it. */
export async function findLeader<T extends MemberProcess>(members: readonly T[]): Promise<T> {
  let leader!: T;
  await until('a member leads', async () => {
    for (leader of members.filter((member) => member.isRunning)) {
      if ((await leader.status(1_000).catch(ignoreOutage))?.isLeader) return true;
    }
    return sleep(PROBE_PAUSE_MS, false);
  });
  return leader;
}

/** The program that runs a member. etcd is used to check the tests themselves. */
export type Program = 'raftkv' | 'etcd';

/** The last part of a member's output is kept for the message of a failed test. */
const MAX_LOG_CHARACTERS = 64_000;

export function isInstalled(program: Program): boolean {
  return program === 'raftkv' ? isBuilt : etcdRelease() !== '';
}

/** The release of the first etcd in the PATH, such as `3.4.23`. Empty if there is none. */
export function etcdRelease(): string {
  const [release = ''] = etcdReleases().keys();
  return release;
}

/**
 * Why nothing can be compared with etcd; false if the etcd in the PATH has the behaviour that
 * raftkv has.
 */
export function cannotCompare(): string | false {
  const wanted = withoutPatch(ETCD_VERSION);
  return withoutPatch(etcdRelease()) !== wanted && `needs etcd ${wanted}: node scripts/etcd.js`;
}

// The processes of an interrupted test are killed at its exit.
for (const signal of ['SIGINT', 'SIGTERM', 'SIGHUP']) process.once(signal, () => process.exit(1));

/** A member of a cluster: its ports, its data directory, and its process while it runs. */
export class MemberProcess {
  /** The program for the next start: a release of raftkv or etcd. */
  executable: string;
  #process?: Running;
  #earlierLog = '';

  constructor(
    readonly name: string,
    readonly clientPort: number,
    readonly dataDir: string,
    readonly program: Program,
    public args: readonly string[],
  ) {
    this.executable = program === 'etcd' ? 'etcd' : executable;
  }

  get endpoint(): string {
    return `127.0.0.1:${this.clientPort}`;
  }

  get pid(): number {
    assert.ok(this.#process?.isRunning, `member ${this.name} is not running`);
    return this.#process.pid;
  }

  get isRunning(): boolean {
    return this.#process?.isRunning ?? false;
  }

  /** The last output of the member on stdout and stderr, over all its incarnations. */
  get log(): string {
    return (this.#earlierLog + (this.#process?.output ?? '')).slice(-MAX_LOG_CHARACTERS);
  }

  /** Makes one call on a new connection. @throws CallError */
  call(method: Method, fields: Fields = {}, timeoutMs?: number): Promise<Decoded> {
    return callOnce(this.clientPort, method, fields, timeoutMs);
  }

  async status(timeoutMs?: number) {
    const { header, leader } = await this.call(methods.status, {}, timeoutMs);
    const { member_id: id, cluster_id: clusterId } = header as Record<
      'member_id' | 'cluster_id',
      bigint
    >;
    return { id, clusterId, isLeader: id === leader };
  }

  /** Requests a page over HTTP. The status is 0 if nothing answers. */
  probe(path: string) {
    return probe(`http://${this.endpoint}${path}`);
  }

  /** Asks this member, which must be the leader, to make another one the leader. */
  async moveLeaderTo(successor: MemberProcess): Promise<void> {
    await this.call(methods.moveLeader, { targetID: (await successor.status()).id });
  }

  /**
   * Resolves when `condition` holds. Rejects with the output of the member if it ends before, or if
   * that takes too long.
   */
  async until(what: string, condition: () => boolean | Promise<boolean>): Promise<void> {
    try {
      await until(`${this.name} ${what}`, async () => {
        const { isRunning } = this; // its last output arrives before its end
        const holds = condition();
        if (await holds) return true;
        assert.ok(isRunning, `${this.name} ended before it ${what}`);
        if (holds instanceof Promise) await sleep(PROBE_PAUSE_MS);
        return false;
      });
    } catch (cause) {
      throw new Error(`${String(cause)}; its output:\n${this.log}`, { cause });
    }
  }

  /** Resolves when the member itself has noticed that it has no leader, which takes a timeout. */
  hasNoLeader(): Promise<void> {
    return this.until('has no leader', async () => {
      const { leader = 0n } = await this.call(methods.status);
      return leader === 0n;
    });
  }

  /** Resolves when its output contains `expected`. */
  logs(expected: RegExp): Promise<void> {
    return this.until(`logs ${String(expected)}`, () => expected.test(this.log));
  }

  /**
   * Starts the process, with `under` as a wrapper command such as strace. Does not wait until it
   * serves.
   */
  start(extraArgs: readonly string[] = [], under: readonly string[] = []): void {
    assert.ok(!this.isRunning, `member ${this.name} is running already`);
    const node = isWindows ? [process.execPath] : [];
    const command =
      this.program === 'etcd' ? [this.executable] : [...node, this.executable, 'server'];
    this.#earlierLog = this.log;
    // The process stays in the session of its client. Linux distributes CPU time by session, and on
    // a busy machine a session of its own would wake up late. Both programs are started the same
    // way.
    this.#process = new Running(
      [...this.args, ...extraArgs],
      {},
      { program: [...under, ...command] },
    );
  }

  /** Resolves when the process has ended. */
  async ended(): Promise<Ending> {
    await this.until('ends', () => !this.isRunning);
    return this.#process?.ended ?? 0;
  }

  kill(): Promise<Ending> {
    return this.signal('SIGKILL');
  }

  terminate(): Promise<Ending> {
    return this.signal('SIGTERM');
  }

  pause(): void {
    this.#process?.signal('SIGSTOP');
  }

  resume(): void {
    this.#process?.signal('SIGCONT');
  }

  /** Sends `signal` and waits for the end of the process. */
  async signal(signal: NodeJS.Signals): Promise<Ending> {
    this.#process?.signal(signal);
    return this.#process?.ended ?? 0;
  }
}

/** Requests a page. The status is 0 if nothing answers. */
export async function probe(url: string, options?: RequestInit) {
  try {
    const response = await fetch(url, options);
    return { status: response.status, text: await response.text() };
  } catch (thrown) {
    return { status: 0, text: String(thrown) };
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
