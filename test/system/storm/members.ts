import assert from 'node:assert/strict';
import { existsSync, readdirSync, readFileSync, rmSync, statSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { kvDatabase } from '../../../src/storage/disk.js';
import { Cluster, type MemberProcess } from '../cluster/harness.js';
import { SmallDisk } from '../cluster/small-disk.js';
import { httpAt, KIB, MIB, mib } from './requests.js';
import type { Verdict } from './verdict.js';

export const MAX_TXN_OPS = 1_000;
const DISK_MIB = 768;
const QUOTA_BYTES = 300 * MIB;
/** The heap, the caches, the log and the memory budget at their limits, and garbage. */
const MAX_MEMORY_BYTES = 1024 * MIB;
/** The files of the key space may be this much larger than twice the data in use. */
const SPARE_FILE_BYTES = 64 * MIB;
/** Long enough that a busy machine causes no election. The probe finds the turns that would. */
export const ELECTION_TIMEOUT_MS = 10_000;
const PROBE = fileURLToPath(new URL('turn-probe.cjs', import.meta.url));
const SAMPLE_MS = 50;

const CLIENT_MEMORY = 'raftkv_client_memory_bytes';
export const WATCHERS = 'etcd_debugging_mvcc_watcher_total';
/** The highest value of each gauge without clients. The request for them is one connection. */
const AT_REST = {
  [CLIENT_MEMORY]: 0,
  [WATCHERS]: 0,
  raftkv_client_connections: 1,
  etcd_debugging_mvcc_watch_stream_total: 0,
  etcd_server_proposals_pending: 0,
};

/**
 * A process of the cluster, and what a storm checks from outside. The checks wait for the expected
 * state, so a slow member passes too.
 */
export class Member {
  /** Whether it has to serve: it has started, and no fault makes it unavailable. */
  isOnDuty = false;
  longestTurnMs = 0;
  /** The real time of the slowest turn. */
  longestPauseMs = 0;
  peakMemoryBytes = 0;
  readonly name;
  readonly port;
  /** Null without the privilege to mount one. */
  readonly disk;
  #isStarted = false;
  readonly #probeFile;

  constructor(
    private readonly process: MemberProcess,
    readonly peerPort: number,
    private readonly verdict: Verdict,
  ) {
    this.name = process.name;
    this.port = process.clientPort;
    this.disk = SmallDisk.mount(process.dataDir, DISK_MIB);
    this.#probeFile = `${process.dataDir}.turns`;
  }

  async start(...extraArgs: string[]): Promise<void> {
    // As in the image and the systemd unit, but with a small heap.
    this.process.start(extraArgs, [
      'env',
      'MALLOC_ARENA_MAX=1',
      `NODE_OPTIONS=--max-old-space-size=128 --max-semi-space-size=8 --require "${PROBE}"`,
      `STORM_TURNS=${this.#probeFile}`,
    ]);
    this.#isStarted = true;
    await this.#becomeReady();
  }

  async kill(): Promise<void> {
    this.sample();
    this.isOnDuty = this.#isStarted = false;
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

  /** Reads the metrics. The result looks up one without labels, and is NaN for a missing one. */
  async metrics() {
    const text = await httpAt(this.port, '/metrics');
    return (name: string) => numberAfter(name, text);
  }

  /** Checks that the process runs, and measures its memory and its turns. */
  sample(): void {
    const { name, process, verdict } = this;
    if (!this.#isStarted) return;
    if (!process.isRunning) {
      const output = process.log.replace(/^ ?\d+: 0x.*\n/gm, '').slice(-2_500); // no native frames
      return verdict.abort('no member exits', `${name} has ended. Its last output:\n${output}`);
    }
    // The file disappears before `isRunning` changes. RssAnon leaves out mapped files.
    const status = `/proc/${process.pid}/status`;
    if (!existsSync(status)) return;
    const bytes = numberAfter('RssAnon:', readFileSync(status, 'latin1')) * KIB;
    if (bytes > this.peakMemoryBytes) this.peakMemoryBytes = bytes;
    if (bytes > MAX_MEMORY_BYTES) {
      verdict.abort('memory stays within its limit', `${name} uses ${mib(bytes)}`);
    }
    if (!this.isOnDuty) return;
    const turns = readFileSync(this.#probeFile, 'latin1').matchAll(/(\d+) (\d+)\n/g);
    for (const [, cpuMs, realMs] of turns) {
      this.longestTurnMs = Math.max(this.longestTurnMs, Number(cpuMs));
      this.longestPauseMs = Math.max(this.longestPauseMs, Number(realMs));
    }
  }

  /** The space of compacted revisions is reclaimed without a defragmentation. */
  checkFiles(): Promise<void> {
    const check = async () => {
      if (!this.isOnDuty) return;
      const inUse = (await this.metrics())('etcd_mvcc_db_total_size_in_use_in_bytes');
      const bytes = [0, 1]
        .map((generation) => join(this.process.dataDir, kvDatabase(generation)))
        .filter(existsSync)
        .flatMap((folder) => readdirSync(folder).map((file) => statSync(join(folder, file)).size))
        .reduce((sum, size) => sum + size); // throws if there are no files
      assert.ok(bytes <= 2 * inUse + SPARE_FILE_BYTES, `${mib(bytes)} for ${mib(inUse)} in use`);
    };
    return this.verdict.eventually(this.name, check, 'files stay within their limit');
  }

  /** The clients that are connected hold no more than the budget allows. */
  checkBudget(): Promise<void> {
    const check = async () => {
      if (!this.isOnDuty) return;
      const metric = await this.metrics();
      const bytes = metric(CLIENT_MEMORY);
      assert.ok(bytes <= metric('raftkv_client_memory_limit_bytes'), `clients hold ${mib(bytes)}`);
    };
    return this.verdict.eventually(this.name, check, 'memory stays within its limit');
  }

  /** Called when no client is connected. */
  checkAtRest(): Promise<void> {
    const check = async () => {
      const metric = await this.metrics();
      for (const [name, highest] of Object.entries(AT_REST)) {
        const value = metric(name);
        assert.ok(value >= 0 && value <= highest, `${name} is ${value}`);
      }
    };
    return this.verdict.eventually(this.name, check, 'every gauge returns to zero');
  }

  async #becomeReady(): Promise<void> {
    await this.verdict.eventually(`${this.name} starts`, () => httpAt(this.port, '/readyz'));
    // Loading the program and being frozen are long turns, which no client causes.
    writeFileSync(this.#probeFile, '');
    this.isOnDuty = true;
  }
}

/** The number in the line of `text` that begins with `name`. */
const numberAfter = (name: string, text: string) =>
  Number(new RegExp(`^${name}\\s+(\\S+)`, 'm').exec(text)?.[1]);

/** Runs `storm` with three members. Ends it early if the verdict says so. */
export async function withMembers(
  usesJwt: boolean,
  verdict: Verdict,
  storm: (members: Member[]) => Promise<void>,
): Promise<void> {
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
      return usesJwt ? [`--auth-token=jwt,sign-method=HS256,priv-key=${PROBE}`] : [];
    },
  });
  const members = cluster.members.map(
    (member, index) => new Member(member, peerPorts[index]!, verdict),
  );
  const sampling = setInterval(() => members.forEach((member) => member.sample()), SAMPLE_MS);
  const removeData = () => {
    for (const { disk } of members) disk?.unmount();
    rmSync(cluster.directory, { recursive: true, force: true });
  };
  // For a storm that is interrupted.
  process.once('exit', removeData);
  try {
    await Promise.race([verdict.ended, startAll(members).then(() => storm(members))]);
  } finally {
    verdict.end.abort();
    clearInterval(sampling);
    for (const member of members) await member.kill();
    process.off('exit', removeData);
    removeData();
  }
}

/** Starts a new cluster without waiting a whole election timeout for its first leader. */
async function startAll([first, ...others]: Member[]): Promise<void> {
  await Promise.all([
    first!.start('--election-timeout=1000'),
    ...others.map((member) => member.start()),
  ]);
  // The others replace a leader at once if its port refuses connections.
  await first!.kill();
  await first!.start();
}
