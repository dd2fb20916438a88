/* What locks, puts and gets cost an application. Each library has one server that syncs writes. */
import { type ChildProcess, fork } from 'node:child_process';
import { availableParallelism, loadavg } from 'node:os';
import { join } from 'node:path';
import { CACHE, missing, PROJECT, run, workFolder } from '../test/support/programs.js';
import { isInstalled } from '../test/system/cluster/harness.js';
import { freePort } from '../test/system/cluster/ports.js';
import { Running } from '../test/unit/cli/processes.js';
import { Contestant, startCluster } from './contestants.js';
import { chooseBuilds } from './distance.js';
import { renderTable, summarize } from './report.js';
import { type Rows, runRounds } from './rounds.js';

const REDIS_PACKAGES = ['ioredis@6.2.0', 'redlock@4.2.0'];
const CONCURRENCY = 100;
const LOADS = ['lock', 'put', 'get', 'add'].flatMap((call) => [
  { column: `${call}, ms`, call, concurrency: 1 },
  { column: `${call}s/s`, call, concurrency: CONCURRENCY },
]);
/** The results of these rounds are discarded, because V8 is still compiling. */
const WARM_UP_ROUNDS = 2;

const EMBEDDED = 'embedded';
const CLIENT = 'raftkv/client, with raftkv';
const BASELINE = ', baseline';
const CLIENT_WITH_ETCD = 'raftkv/client, with etcd';
const ETCD3 = 'etcd3, with etcd';

type Cleanups = (() => unknown)[];

/** A process of library-user.js. */
class Application {
  /** For each column, the value of each round. */
  readonly rows: Rows = new Map();

  constructor(private readonly child: ChildProcess) {}

  answer(): Promise<number> {
    return new Promise((resolve, reject) => {
      const onExit = () => reject(new Error(`${this.child.spawnargs.join(' ')} has ended`));
      this.child.once('exit', onExit).once('message', (value: number) => {
        this.child.off('exit', onExit);
        resolve(value);
      });
    });
  }

  /** Returns the mean time of a call in ms, or for concurrent calls their rate. */
  async measure(load: (typeof LOADS)[number], ms: number): Promise<number> {
    this.child.send({ ...load, ms });
    const msPerCall = await this.answer();
    return load.concurrency === 1 ? msPerCall : 1000 / msPerCall;
  }
}

/**
 * Returns the report. The libraries take turns of `turnMs`, in alternating order.
 *
 * @param baseline the working tree of another build, which takes the place of the other libraries
 */
export async function measureLibraries(
  rounds: number,
  turnMs: number,
  baseline?: string,
): Promise<string> {
  const [loadBefore] = loadavg();
  const cleanups: Cleanups = [];
  const applications = new Map<string, Application>();
  try {
    for (const [name, args] of await startServers(cleanups, baseline)) {
      const child = fork(join(PROJECT, 'bench/library-user.js'), args);
      cleanups.push(() => child.kill());
      const application = new Application(child);
      await application.answer();
      applications.set(name, application);
    }
    const all = [...applications.values()];
    const measure = async (inTurn: readonly Application[]): Promise<void> => {
      for (const load of LOADS) {
        for (const application of inTurn) {
          application.rows.set(load.column, [await application.measure(load, turnMs)]);
        }
      }
    };
    for (let round = 0; round < WARM_UP_ROUNDS; round++) await measure(all);
    const { caption } = await runRounds([{ name: 'calls', measure }], all, { count: rounds });
    return `Node.js ${process.versions.node}, ${availableParallelism()} cores, load ${loadBefore}.
One server each, every write synced. ${caption}
Times are means with one call at a time, and rates are with ${CONCURRENCY} names at once.
${render(applications)}`;
  } finally {
    for (const cleanup of cleanups.reverse()) await cleanup();
  }
}

/** Returns the arguments of library-user.js for each row whose server is installed. */
async function startServers(cleanups: Cleanups, baseline?: string): Promise<Map<string, string[]>> {
  const start = async (contestant: Contestant): Promise<string> => {
    const cluster = await startCluster(contestant, 1);
    cleanups.push(() => cluster.destroy());
    await cluster.ready();
    return cluster.endpoints[0]!;
  };
  const rows = new Map<string, string[]>();
  for (const [build, tree] of chooseBuilds(baseline)) {
    const suffix = build.name === 'baseline' ? BASELINE : '';
    rows.set(EMBEDDED + suffix, ['embedded', workFolder('bench'), tree]);
    rows.set(CLIENT + suffix, ['client', await start(build), tree]);
  }
  if (baseline !== undefined) return rows;
  if (isInstalled('etcd')) {
    const endpoint = await start(new Contestant('etcd', { program: 'etcd' }));
    rows.set(CLIENT_WITH_ETCD, ['client', endpoint, PROJECT]).set(ETCD3, ['etcd3', endpoint]);
  } else {
    console.error('skipping etcd, which `node scripts/etcd.js` builds');
  }
  const packages = join(CACHE, 'raftkv-bench');
  const obstacle = missing('redis-server') || (await installRedlock(packages));
  if (obstacle) console.error(`skipping redlock: ${obstacle}`);
  else rows.set('redlock, with Redis', ['redlock', await startRedis(cleanups), packages]);
  return rows;
}

/** Resolves to the reason of a failure, or to false. */
function installRedlock(folder: string): Promise<string | false> {
  const flags = ['--prefix', folder, '--prefer-offline', '--ignore-scripts', '--no-audit'];
  const installing = run('npm', ['install', ...flags, ...REDIS_PACKAGES], { timeout: 30_000 });
  return installing.then(() => false, String);
}

async function startRedis(cleanups: Cleanups): Promise<string> {
  const port = String(await freePort());
  const location = ['--bind', '127.0.0.1', '--port', port, '--dir', workFolder('redis')];
  const syncs = ['--appendonly', 'yes', '--appendfsync', 'always', '--save', ''];
  const redis = new Running([...location, ...syncs], {}, { program: ['redis-server'] });
  cleanups.push(() => redis.kill());
  await redis.said(/Ready to accept connections/);
  return `redis://127.0.0.1:${port}`;
}

function render(applications: ReadonlyMap<string, Application>): string {
  const head = ['', ...LOADS.map(({ column }) => column)];
  const table = Array.from(applications, ([name, { rows }]) => [
    name,
    ...Array.from(rows.values(), (values) => summarize(values)),
  ]);
  const cell = (row: string, column: string) => applications.get(row)?.rows.get(column) ?? [];
  const ratio = (ours: number[], theirs: number[]) =>
    summarize(ours.map((value, round) => value / theirs[round]!));
  if (applications.has(EMBEDDED + BASELINE)) {
    for (const row of [EMBEDDED, CLIENT]) {
      const toBaseline = (column: string) => ratio(cell(row, column), cell(row + BASELINE, column));
      table.push([`${row} / baseline`, ...LOADS.map(({ column }) => toBaseline(column))]);
    }
    return renderTable(head, table);
  }
  const toEtcd3 = (column: string) => ratio(cell(CLIENT_WITH_ETCD, column), cell(ETCD3, column));
  const toPut = ratio(cell(EMBEDDED, 'lock, ms'), cell(EMBEDDED, 'put, ms'));
  return `${renderTable(head, table)}

embedded, time of a lock / time of a put: ${toPut}, target at most 3
raftkv/client / etcd3, time of a lock: ${toEtcd3('lock, ms')}, target at most 0.7
raftkv/client / etcd3, rate of locks: ${toEtcd3('locks/s')}, target at least 1.7`;
}
