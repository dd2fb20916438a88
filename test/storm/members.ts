import { existsSync, readdirSync, readFileSync, rmSync, statSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { kvDatabase } from '../../src/storage/disk.js';
import { Cluster, type MemberProcess } from '../cluster/harness.js';
import { SmallDisk } from '../cluster/small-disk.js';
import { anonymousMemoryOf, RunTime } from './processes.js';
import { httpAt, MIB, mib } from './requests.js';
import type { Verdict } from './verdict.js';

/** Whether the cluster has users, and their kind of tokens. */
export type Tokens = 'none' | 'simple' | 'jwt';

export const MAX_TXN_OPS = 1_000;
const HEAP_MIB = 128;
const DISK_MIB = 768;
const QUOTA_BYTES = 300 * MIB;
/** The heap, the caches, the log and the memory budget at their limits, and garbage. */
const MAX_MEMORY_BYTES = 1024 * MIB;
/** So long that a busy machine causes no election. The probe finds the turns that would. */
export const ELECTION_TIMEOUT_MS = 10_000;
const PROBE = fileURLToPath(new URL('turn-probe.cjs', import.meta.url));
const SAMPLE_MS = 50;
const NATIVE_FRAMES = /^ ?\d+: 0x.*\n/gm;
const SHOWN_LOG_CHARACTERS = 2_500;

/** A member of a storm, and what can be measured from outside. */
export class Member {
  /** Whether it has to serve: it has started, and no fault keeps it away. */
  isOnDuty = false;
  longestTurnMs = 0;
  /** The real time of the slowest turn. */
  longestPauseMs = 0;
  peakMemoryBytes = 0;
  /** Null without the privilege to mount one. */
  readonly disk: SmallDisk | null;
  #isStarted = false;
  readonly #turnsFile: string;

  constructor(
    readonly process: MemberProcess,
    readonly peerPort: number,
    private readonly verdict: Verdict,
  ) {
    this.disk = SmallDisk.mount(process.dataDir, DISK_MIB);
    this.#turnsFile = `${process.dataDir}.turns`;
  }

  get name(): string {
    return this.process.name;
  }

  get port(): number {
    return this.process.clientPort;
  }

  /** The size of the files of the key space. */
  get fileBytes(): number {
    const folders = [0, 1].map((generation) => join(this.process.dataDir, kvDatabase(generation)));
    const files = folders
      .filter((folder) => existsSync(folder))
      .flatMap((folder) => readdirSync(folder).map((file) => join(folder, file)));
    if (files.length === 0) throw new Error(`found no files in ${folders.join(' or ')}`);
    return files.reduce(
      (sum, file) => sum + (statSync(file, { throwIfNoEntry: false })?.size ?? 0),
      0,
    );
  }

  async start(extraArgs: readonly string[] = []): Promise<void> {
    // As in the image and the systemd unit, but with a small heap.
    const heap = `--max-old-space-size=${HEAP_MIB} --max-semi-space-size=8`;
    const nodeOptions = `NODE_OPTIONS=${heap} --require ${JSON.stringify(PROBE)}`;
    this.process.start(extraArgs, [
      'env',
      'MALLOC_ARENA_MAX=1',
      nodeOptions,
      `STORM_TURNS=${this.#turnsFile}`,
    ]);
    this.#isStarted = true;
    await this.#becomeReady();
  }

  async kill(): Promise<void> {
    this.sample();
    this.isOnDuty = false;
    this.#isStarted = false;
    await this.process.kill();
  }

  freeze(): void {
    this.isOnDuty = false;
    this.process.pause();
  }

  async thaw(): Promise<void> {
    this.process.resume();
    await this.#becomeReady();
  }

  /** The metrics without labels. */
  async metrics(): Promise<ReadonlyMap<string, number>> {
    const lines = (await httpAt(this.port, '/metrics')).matchAll(/^(\w+) (\S+)$/gm);
    return new Map([...lines].map(([, name = '', value]) => [name, Number(value)]));
  }

  /** Checks that the process runs, and measures its memory and its turns. */
  sample(): void {
    if (!this.#isStarted) return;
    if (!this.process.isRunning) {
      const output = this.process.log.replace(NATIVE_FRAMES, '').slice(-SHOWN_LOG_CHARACTERS);
      this.verdict.abort('no member exits', `${this.name} has ended. Its last output:\n${output}`);
      return;
    }
    const bytes = anonymousMemoryOf(this.process.pid);
    this.peakMemoryBytes = Math.max(this.peakMemoryBytes, bytes);
    if (bytes > MAX_MEMORY_BYTES) {
      const evidence = `${this.name} uses ${mib(bytes)}, more than ${mib(MAX_MEMORY_BYTES)}`;
      this.verdict.abort('memory stays within its limit', evidence);
    }
    if (!this.isOnDuty) return;
    for (const [, cpuMs, realMs] of readFileSync(this.#turnsFile, 'latin1').matchAll(
      /(\d+) (\d+)\n/g,
    )) {
      this.longestTurnMs = Math.max(this.longestTurnMs, Number(cpuMs));
      this.longestPauseMs = Math.max(this.longestPauseMs, Number(realMs));
    }
  }

  async #becomeReady(): Promise<void> {
    const what = `${this.name} becomes ready`;
    await this.verdict.eventually('the honest client is served', what, () =>
      httpAt(this.port, '/readyz'),
    );
    // Loading the program and being frozen are long turns, which no client causes.
    writeFileSync(this.#turnsFile, '');
    this.isOnDuty = true;
  }
}

/** Starts a new cluster without waiting a whole election timeout for its first leader. */
export async function startAll(members: readonly Member[]): Promise<void> {
  const [first, ...others] = members as [Member, ...Member[]];
  await Promise.all([
    first.start(['--election-timeout=1000']),
    ...others.map((member) => member.start()),
  ]);
  // The others replace a leader at once if its port refuses connections.
  await first.kill();
  await first.start();
}

export interface Members {
  readonly members: readonly Member[];
  readonly destroy: () => Promise<void>;
}

/** Prepares three members without starting them. @param program the folder of a built raftkv */
export async function prepareMembers(
  program: string,
  tokens: Tokens,
  verdict: Verdict,
): Promise<Members> {
  const peerPorts: number[] = [];
  const cluster = await Cluster.prepare({
    program: 'raftkv',
    members: 3,
    extraArgs: [
      `--election-timeout=${ELECTION_TIMEOUT_MS}`,
      `--max-txn-ops=${MAX_TXN_OPS}`,
      `--quota-backend-bytes=${QUOTA_BYTES}`,
    ],
    argsOf: ({ peer }) => {
      peerPorts.push(peer);
      // Any file can be the secret.
      return tokens === 'jwt' ? [`--auth-token=jwt,sign-method=HS256,priv-key=${PROBE}`] : [];
    },
  });
  const members = cluster.members.map((one, index) => {
    one.executable = join(program, 'bin', 'raftkv');
    return new Member(one, peerPorts[index] as number, verdict);
  });
  const runTime = new RunTime();
  const sampling = setInterval(() => {
    for (const member of members) member.sample();
    const pids = cluster.members.filter(({ isRunning }) => isRunning).map(({ pid }) => pid);
    verdict.advanceClock(runTime.sinceLastCall([process.pid, ...pids]));
  }, SAMPLE_MS);
  const removeData = (): void => {
    for (const { disk } of members) disk?.unmount();
    rmSync(cluster.directory, { recursive: true, force: true });
  };
  // For a storm that is interrupted.
  process.once('exit', removeData);
  const destroy = async (): Promise<void> => {
    clearInterval(sampling);
    await Promise.all(members.map((member) => member.kill()));
    process.off('exit', removeData);
    removeData();
  };
  return { members, destroy };
}
