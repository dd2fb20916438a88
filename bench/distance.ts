/* What large reads at a distance cost. Each task runs once, in a new process. */
import { join } from 'node:path';
import { opPut, RemoteClient } from '../src/etcd.js';
import { missing, PROJECT, run } from '../test/support/programs.js';
import { type Cluster, isInstalled } from '../test/system/cluster/harness.js';
import { freePort } from '../test/system/cluster/ports.js';
import { Contestant, type Runner, startCluster, withClusters } from './contestants.js';
import { renderResults } from './report.js';
import { runRounds } from './rounds.js';
import { startGo } from './steady.js';

/** A task that has not ended by then counts as failed. */
const LIMIT_MS = 20_000;
const KILL = { timeout: LIMIT_MS, killSignal: 'SIGKILL' } as const;
const ROUND_TRIP_MS = 80;
const KEYS = 6_000;
const VALUE = 'v'.repeat(1_000);
const KEYS_PER_TXN = 100;

/** @param baseline the working tree of another build */
export function chooseBuilds(baseline: string | undefined): Map<Contestant, string> {
  const trees = Object.entries({ raftkv: PROJECT, ...(baseline && { baseline }) });
  const program = 'raftkv';
  return new Map(
    trees.map(([name, tree]) => [new Contestant(name, { program }, programIn(tree)), tree]),
  );
}

const programIn = (tree: string) => join(tree, 'bin/raftkv');
const startMember = (contestant: Contestant) => startCluster(contestant, 1);

/** Compares with the baseline, or else with etcdctl and etcd. */
export async function measureDistance(rounds: number, baseline?: string): Promise<string> {
  const obstacle = missing('go');
  if (obstacle) return `skipping the distance, whose relay needs Go: ${obstacle}`;
  const builds = chooseBuilds(baseline);
  const contestants = [...builds.keys()];
  if (baseline === undefined && isInstalled('etcd') && !missing('etcdctl')) {
    contestants.push(new Contestant('etcdctl', { program: 'etcd' }));
  }
  const caption = await inRounds(contestants, rounds, async ({ contestant, cluster }) => {
    await fill(cluster);
    const endpoint = await startRelay(cluster);
    const tree = builds.get(contestant);
    const getMs = await timeCommand(tree, endpoint, ['get', '--prefix', 'large/']);
    for (const task of ['list', 'mirror']) {
      contestant.report(`${task}, ms`, tree ? await runTask(tree, endpoint, task) : getMs);
    }
    contestant.report('get --prefix, ms', getMs);
    const save = ['snapshot', 'save', join(cluster.directory, 'backup.db')];
    contestant.report('snapshot save, ms', await timeCommand(tree, endpoint, save));
  });
  const megabytes = (KEYS * VALUE.length) / 1e6;
  return `${megabytes} MB at a round trip of ${ROUND_TRIP_MS} ms, on a new connection. \
A dash is a failure.
For list and mirror, etcdctl runs get --prefix. The target is at most 1.2 times its time.
${caption}
${renderResults(contestants)}`;
}

/** Gives each contestant a new member in each round. */
async function inRounds(
  contestants: readonly Contestant[],
  rounds: number,
  measure: (runner: Runner) => Promise<void>,
): Promise<string> {
  const measureRound = async (inTurn: readonly Contestant[]) => {
    for (const contestant of inTurn) {
      await withClusters([contestant], ([runner]) => measure(runner!), startMember);
    }
  };
  const measurement = { name: 'distance', measure: measureRound };
  return (await runRounds([measurement], contestants, { count: rounds })).caption;
}

/** Returns the time of the task in ms, or Infinity if it fails. */
async function runTask(tree: string, endpoint: string, task: string) {
  const script = join(PROJECT, 'bench/distant-user.js');
  const settings = JSON.stringify({ tree, endpoint, task, keys: KEYS });
  try {
    return Number(await run(process.execPath, [script, settings], KILL));
  } catch (thrown) {
    console.error(String(thrown));
    return Infinity;
  }
}

/** Runs the command line of the build in `tree`, or else etcdctl. Returns Infinity if it fails. */
async function timeCommand(tree: string | undefined, endpoint: string, words: readonly string[]) {
  const args = [...words, `--endpoints=${endpoint}`];
  const begunAt = performance.now();
  try {
    if (tree === undefined) await run('etcdctl', args, KILL);
    else await run(process.execPath, [programIn(tree), ...args], KILL);
    return performance.now() - begunAt;
  } catch (thrown) {
    console.error(`${words.join(' ')} failed: ${String(thrown).trim().split('\n').at(-1)}`);
    return Infinity;
  }
}

async function fill({ endpoints }: Cluster): Promise<void> {
  const client = new RemoteClient({ endpoints, commandTimeoutMs: LIMIT_MS });
  try {
    for (let first = 0; first < KEYS; first += KEYS_PER_TXN) {
      const keys = Array.from({ length: KEYS_PER_TXN }, (_, at) => `large/${first + at}`);
      await client.txn({ success: keys.map((key) => opPut(key, VALUE)) });
    }
  } finally {
    client.close();
  }
}

/** Returns an endpoint that reaches the member with a delay. */
async function startRelay(cluster: Cluster): Promise<string> {
  const port = await freePort();
  const pair = `${port}:${cluster.members[0]!.clientPort}`;
  await startGo(cluster, 'relay', [`--rtt=${ROUND_TRIP_MS}ms`, pair]);
  return `http://127.0.0.1:${port}`;
}
