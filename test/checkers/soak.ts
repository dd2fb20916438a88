import assert from 'node:assert/strict';
import { randomUUID } from 'node:crypto';
import { mkdirSync, readdirSync, statSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { dirname, join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { MEBIBYTE, readProc, sum } from '../../bench/contestants.js';
import { median, percentile } from '../../bench/load.js';
import { connect, type Coordinator } from '../../src/client.js';
import { MANIFEST_GROWTH_BYTES } from '../../src/member/space/space-reclaimer.js';
import { makeCertificate } from '../../src/tls/make-certificate.js';
import { eventually, run } from '../support/programs.js';
import type { Place } from '../system/cluster/harness.js';
import { freePort } from '../system/cluster/ports.js';
import { Running } from '../unit/cli/processes.js';
import { executable } from '../unit/cli/raftkv.js';
import { Charts, SHORT_RUN_MINUTES } from './soak-charts.js';
import { SteadyLoad } from './soak-load.js';
import { type Faults, pick, Testbed } from './testbed.js';

const MINUTE_MS = 60_000;
const DAY_MS = 86_400_000;
const FAULT_INTERVAL_MINUTES = 3;
/** A short run has its faults closer together, so that each kind happens if there is time. */
const FAULT_KINDS = 6;
const MIN_FAULT_INTERVAL_MINUTES = 1;
const SAMPLES = 300;
const MIN_SAMPLE_INTERVAL_MS = 2_000;
/** The jobs and the lock of soak-child.ts. */
const APPLICATION_KEYS = 6;
const KEPT_BACKUPS = 3;
/** LevelDB's manifests grow too slowly to show in the trend of the whole data directory. */
const MAX_MANIFEST_BYTES = 3 * MANIFEST_GROWTH_BYTES;
const MEMBERS = ['m1', 'm2', 'm3'];
/**
 * This member and the application are never restarted, because that would hide a leak. The member
 * leads between the faults, so that it also reveals a leak in the state of a leader.
 */
const LONG_RUNNING = 'm1';
const RESTARTED = ['m2', 'm3'];

interface SoakOptions {
  readonly minutes: number;
  readonly objects: number;
  readonly picture: string | undefined;
}

type MoveLeader = (name: string) => Promise<unknown>;

const faultInterval = (minutes: number) =>
  Math.min(
    FAULT_INTERVAL_MINUTES,
    Math.max(MIN_FAULT_INTERVAL_MINUTES, minutes / (FAULT_KINDS + 1)),
  );

/** Rejects if a write is lost, if anything stops working, or if a measurement keeps growing. */
export async function soak(options: SoakOptions, folder: string): Promise<void> {
  const { minutes, objects, picture = join(tmpdir(), `raftkv-soak-${process.pid}.svg`) } = options;
  const { argsOf, endpoints, caFile, password, backups } = await prepare(minutes, folder);
  const login = (username: string) => ({
    tls: { caFile },
    auth: { username, password },
    defaultTimeoutMs: MINUTE_MS / 2,
  });
  const asRoot = [
    `--endpoints=${endpoints.join()}`,
    `--cacert=${caFile}`,
    `--user=root:${password}`,
  ];
  const raftkv = (...args: string[]) => run(executable, [...args, ...asRoot]);
  const charts = new Charts(minutes);
  const caption = `Node.js ${process.versions.node}. Vertical lines are faults. Only m2 and m3 restart.`;
  const draw = () => writeFileSync(picture, charts.draw(caption));
  draw();
  console.log(`The picture is ${picture}. It is updated during the run.`);
  if (minutes < SHORT_RUN_MINUTES) {
    console.log(`A run of less than ${SHORT_RUN_MINUTES} minutes finds only fast leaks.`);
  }

  const shape = { bootstrap: 'join', members: MEMBERS.length, delayMs: 0 } as const;
  const moveLeader = (name: string) => eventually(() => raftkv('move-leader', name));
  const shortfalls = await Testbed.run({ ...shape, folder, argsOf }, async (testbed) => {
    await moveLeader(LONG_RUNNING);
    await raftkv('user', 'add', `app:${password}`);
    await raftkv('role', 'add', 'app');
    await raftkv('role', 'grant-permission', 'app', 'readwrite', 'app/', '--prefix');
    await raftkv('user', 'grant-role', 'app', 'app');
    const program = [process.execPath, join(dirname(process.argv[1]!), 'soak-child.js')];
    const settings = JSON.stringify({ endpoints, ...login('app') });
    const application = new Running([settings], {}, { program });
    testbed.cluster.onDestroy(() => application.kill());
    const clients = await Promise.all(
      endpoints.map((endpoint) => connect({ endpoints: [endpoint], ...login('root') })),
    );
    const load = new SteadyLoad(clients, objects);
    await load.start();

    const test = new Soak(testbed, application, load, charts, minutes);
    await Promise.all([test.measure(draw), test.causeFaults(clients, moveLeader)]);
    await load.finish();
    await checkBackups(backups, 2 * faultInterval(minutes) * MINUTE_MS);
    const { outcomes, watches } = load;
    console.log(`No write was lost in ${charts.faultMinutes.length} faults:`, outcomes, watches);
    return load.shortfalls();
  });
  const violations = [...findGrowth(charts), ...shortfalls];
  if (violations.length > 0) throw new Error(violations.join('\n'));
}

/** Writes the files that the members need. Each keeps a port without TLS for the probes. */
async function prepare(minutes: number, folder: string) {
  const write = (name: string, content: string) => {
    writeFileSync(join(folder, name), content, { mode: 0o600 });
    return join(folder, name);
  };
  const { cert, keyPem } = makeCertificate({
    name: { commonName: 'soak' },
    hosts: ['127.0.0.1'],
    from: Date.now() - DAY_MS,
    until: Date.now() + minutes * MINUTE_MS + 365 * DAY_MS,
  });
  const caFile = write('cert.pem', cert);
  const password = randomUUID();
  const backups = join(folder, 'backups');
  mkdirSync(backups);
  const flags = [
    `--cert-file=${caFile}`,
    `--key-file=${write('key.pem', keyPem)}`,
    `--initial-root-password-file=${write('password', password)}`,
    '--auto-compaction-retention=30s',
    `--backup-dir=${backups}`,
    // Not the interval of the faults, so that some faults interrupt a backup.
    `--backup-interval=${Math.ceil(faultInterval(minutes) * 53)}s`,
    `--backup-retention=${KEPT_BACKUPS}`,
  ];
  const endpoints: string[] = [];
  while (endpoints.length < MEMBERS.length) endpoints.push(`https://127.0.0.1:${await freePort()}`);
  const argsOf = ({ name, client }: Place) => [
    `--listen-client-urls=http://127.0.0.1:${client},${endpoints[MEMBERS.indexOf(name)]}`,
    ...flags,
  ];
  return { argsOf, endpoints, caFile, password, backups };
}

class Soak {
  readonly #startedAt = performance.now();
  #isInFault = false;

  constructor(
    private readonly testbed: Testbed,
    private readonly application: Running,
    private readonly load: SteadyLoad,
    private readonly charts: Charts,
    private readonly minutes: number,
  ) {}

  get #minute(): number {
    return (performance.now() - this.#startedAt) / MINUTE_MS;
  }

  async measure(onSample: () => void): Promise<void> {
    const { application, charts, load, minutes, testbed } = this;
    while (this.#minute < minutes) {
      await sleep(Math.max(MIN_SAMPLE_INTERVAL_MS, (minutes * MINUTE_MS) / SAMPLES));
      if (load.failure) throw load.failure;
      assert.ok(application.isRunning, `the application has ended:\n${application.output}`);
      if (this.#isInFault) continue;
      for (const { name, pid, dataDir } of testbed.cluster.members) {
        this.#measureProcess(name, pid);
        charts.add('disk', name, this.#minute, sizeOf(dataDir) / MEBIBYTE);
        const manifestBytes = sizeOf(dataDir, /MANIFEST-\d+$/);
        const problem = `VIOLATED the manifests of ${name} have grown to ${manifestBytes} bytes`;
        assert.ok(manifestBytes < MAX_MANIFEST_BYTES, problem);
      }
      this.#measureProcess('application', application.pid);
      const latencies = load.latencies.splice(0);
      if (latencies.length > 0) {
        charts.add('latency', 'median', this.#minute, median(latencies));
        charts.add('latency', '99th percentile', this.#minute, percentile(latencies, 0.99));
      }
      onSample();
    }
  }

  #measureProcess(name: string, pid: number): void {
    const kibibytes = Number(/^RssAnon:\s+(\d+)/m.exec(readProc(`${pid}/status`))![1]);
    this.charts.add('memory', name, this.#minute, kibibytes / 1024);
    this.charts.add('descriptors', name, this.#minute, readdirSync(`/proc/${pid}/fd`).length);
  }

  async causeFaults(clients: readonly Coordinator[], moveLeader: MoveLeader): Promise<void> {
    const faults = Object.entries(faultsOf(this.testbed, moveLeader));
    const interval = faultInterval(this.minutes);
    for (let count = 1; count * interval < this.minutes; count++) {
      await sleep(Math.max(0, count * interval - this.#minute) * MINUTE_MS);
      const [name, cause] = faults[(count - 1) % faults.length]!;
      console.log(`  minute ${this.#minute.toFixed(1)}: ${name}`);
      this.charts.faultMinutes.push(this.#minute);
      this.#isInFault = true;
      await cause();
      await this.testbed.recovered();
      await moveLeader(LONG_RUNNING);
      for (const c of clients) await eventually(() => c.put('probe', ''));
      this.load.latencies.length = 0;
      this.#isInFault = false;
      await this.#progress(clients[0]!);
    }
  }

  /** Resolves when the watches, each job and the locks have worked again. */
  async #progress(c: Coordinator): Promise<void> {
    const { watches } = this.load;
    const before = watches.map(({ events }) => events);
    await eventually(() => c.delete({ prefix: 'app/done/' }));
    await eventually(async () => {
      const done = await c.keys('app/done/');
      const problem = `VIOLATED the application has stopped working:\n${this.application.output}`;
      assert.ok(done.length === APPLICATION_KEYS, problem);
      const haveEvents = watches.every(({ events }, index) => events > before[index]!);
      assert.ok(haveEvents, 'VIOLATED a watch has stopped');
    });
  }
}

function faultsOf(testbed: Testbed, moveLeader: MoveLeader): Faults {
  const restarted = RESTARTED.map((name) => testbed.cluster.member(name));
  const restartLeader = async (signal: NodeJS.Signals) => {
    const leader = pick(restarted);
    await moveLeader(leader.name);
    await testbed.restart([leader], signal);
  };
  return {
    'cut off the leader': async () => testbed.cutOff(await testbed.leader()),
    'kill the leader': () => restartLeader('SIGKILL'),
    'pause the leader': async () => testbed.pause(await testbed.leader()),
    'cut off a follower': async () => testbed.cutOff(await testbed.follower()),
    'stop the leader': () => restartLeader('SIGTERM'),
    'kill two members': () => testbed.restart(restarted, 'SIGKILL'),
  };
}

/** Requires a recent backup that can be restored, and that old ones were removed. */
function checkBackups(folder: string, maxAgeMs: number): Promise<void> {
  return eventually(async () => {
    const names = readdirSync(folder).filter((name) => name.endsWith('.db'));
    assert.ok(names.length <= KEPT_BACKUPS, `VIOLATED too many backups: ${names.join(', ')}`);
    const files = names.map((name) => join(folder, name));
    const recent = files.find((file) => statSync(file).mtimeMs > Date.now() - maxAgeMs);
    assert.ok(recent, `VIOLATED no backup is recent: ${names.join(', ')}`);
    await run(executable, ['snapshot', 'restore', recent, `--data-dir=${folder}-${randomUUID()}`]);
  });
}

function findGrowth(charts: Charts): string[] {
  console.log('The medians of the second, third and fourth quarter:');
  const violations: string[] = [];
  for (const { quantity, name, medians, isGrowing } of charts.trends()) {
    console.log(`  ${quantity}, ${name}: ${medians}`);
    // What a restarted process holds depends on the time since its start.
    const isJudged = quantity === 'disk' || !RESTARTED.includes(name);
    if (isGrowing && isJudged) violations.push(`VIOLATED ${quantity} (${name}) grows: ${medians}`);
  }
  return violations;
}

/** The member can remove files and folders meanwhile. */
function sizeOf(path: string, counted = /./): number {
  try {
    const found = statSync(path);
    if (!found.isDirectory()) return counted.test(path) ? found.size : 0;
    return sum(readdirSync(path).map((name) => sizeOf(join(path, name), counted)));
  } catch (error) {
    if ((error as NodeJS.ErrnoException).code === 'ENOENT') return 0;
    throw error;
  }
}
