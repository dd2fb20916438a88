import { execFileSync } from 'node:child_process';
import { createHash } from 'node:crypto';
import { readFileSync, writeFileSync } from 'node:fs';
import { availableParallelism, cpus, loadavg, tmpdir } from 'node:os';
import { resolve } from 'node:path';
import { parseArgs } from 'node:util';
import { PROJECT } from '../test/support/programs.js';
import { etcdRelease, isInstalled } from '../test/system/cluster/harness.js';
import { Contestant } from './contestants.js';
import { measureDistance } from './distance.js';
import { COMMAND_NAMES, type CommandName, describeCommands, toolMeasurement } from './etcd-tool.js';
import { measureFeatures, renderFeatures } from './features/main.js';
import { measureLibraries } from './library.js';
import { measureOperations } from './operations.js';
import { measureSpike } from './overload.js';
import { drawCurves } from './picture.js';
import { renderResults } from './report.js';
import { type Measurement, type ResultsFile, runRounds } from './rounds.js';
import { measureSteady } from './steady.js';

/** From below the capacity of each program to far above it. */
const SPIKE_RATES = '1000,2000,3000,4000,6000,9000';

/** The part of its work that a command of etcd's tool does with --quick. */
const QUICK_SCALE = 0.02;

const USAGE = `npm run bench -- [options]

Loads a cluster of three members on this machine and one of etcd, if it is installed, in turns, and prints a table.
By default it measures idle members, failover, restarts and memory. For throughput, use --tool.
It leaves out each round in which the host withheld more than 2 % of the CPU time, unless no other round remains.

  --rounds N       rounds with new clusters (default 3)
  --quick          one round of short loads
  --only TEXT      only rows that begin with this: memory, failover, restart; may be repeated
  --alone          measure only raftkv
  --baseline DIR   compare with the build in another working tree instead of etcd
  --secret         compare members that have a peer secret with members that have none, instead of etcd

Other loads:
  --tool FILE      full load from this program, which you build from tools/benchmark in etcd's repository.
                   Runs each command three times on a new cluster, and reports the first run as "new" and
                   the third as "warm". Repeats busy rounds
    --only TEXT      only commands that begin with this; may be repeated:
                     ${COMMAND_NAMES.slice(0, 7).join(', ')},
                     ${COMMAND_NAMES.slice(7).join(', ')}
    --new            only the first run
    --secure         with TLS and users. Use it only with put, get and list
    --results FILE   keep the rounds in this file, measure only those that it lacks, and print all.
                     With --rounds 0, measure nothing
  --steady         the load of a small Kubernetes control plane, sent on schedule. Needs Go
    --updates N      updates per second (default 80)
    --minutes N      length of each measurement (default 1). Prints memory and disk each minute
    --secure         with TLS and users
    --rtt MS         a round trip between two members takes this much longer, as between zones
  --overload       spikes of requests at members with a CPU limit. The limit needs Linux and root
    --cpu N          the limit, in thousandths of a core (default 250)
    --rates LIST     requests per second, one spike each (default ${SPIKE_RATES})
    --seconds N      length of each spike (default 15)
    --picture FILE   the answered against the offered load, drawn as SVG
  --features       each feature through gRPC, JSON, the command line, the library and an embedded member, on
                   one member, at a usual size and at ten times that. One round by default
    --only TEXT      only rows whose "task, interface" contains this, with # for the size, such as
                     'get # keys, gRPC'; may be repeated. An unknown text lists the tasks
    --scale N        multiplies all sizes (default 1)
  --embedded       the memory of an application that is a member itself
  --library        locks, puts and gets of an application, beside etcd3 and redlock; then
                   large reads at a distance, beside etcdctl, which needs Go. Accepts --baseline
    --only PART      calls or distance; may be repeated
`;

const { values } = parseArgs({
  options: {
    help: { type: 'boolean', default: false },
    rounds: { type: 'string' },
    quick: { type: 'boolean', default: false },
    only: { type: 'string', multiple: true, default: [] },
    alone: { type: 'boolean', default: false },
    baseline: { type: 'string' },
    secret: { type: 'boolean', default: false },
    tool: { type: 'string' },
    new: { type: 'boolean', default: false },
    results: { type: 'string' },
    steady: { type: 'boolean', default: false },
    updates: { type: 'string', default: '80' },
    minutes: { type: 'string', default: '1' },
    secure: { type: 'boolean', default: false },
    rtt: { type: 'string', default: '0' },
    overload: { type: 'boolean', default: false },
    cpu: { type: 'string', default: '250' },
    rates: { type: 'string', default: SPIKE_RATES },
    seconds: { type: 'string', default: '15' },
    picture: { type: 'string' },
    features: { type: 'boolean', default: false },
    scale: { type: 'string', default: '1' },
    library: { type: 'boolean', default: false },
    embedded: { type: 'boolean', default: false },
  },
});

if (values.help) {
  console.log(USAGE);
  process.exit();
}
if ((values.new || values.results !== undefined) && values.tool === undefined) {
  throw new Error('--new and --results need --tool FILE: see --help');
}
if (values.picture !== undefined && !values.overload) {
  throw new Error('--picture needs --overload: see --help');
}
if (values.embedded) {
  for (const concurrency of ['1', '10']) {
    execFileSync(process.execPath, ['bench/application.js', concurrency], {
      stdio: 'inherit',
    });
  }
  process.exit();
}
if (values.library) {
  const rounds = Number(values.rounds ?? (values.quick ? 1 : 5));
  const baseline = values.baseline && resolve(values.baseline);
  const parts = new Map([
    ['calls', () => measureLibraries(rounds, values.quick ? 100 : 350, baseline)],
    ['distance', () => measureDistance(rounds, baseline)],
  ]);
  for (const name of values.only.length > 0 ? values.only : parts.keys()) {
    const measure = parts.get(name);
    if (!measure) throw new Error(`--only ${name}: use one of ${[...parts.keys()].join(', ')}`);
    console.log(await measure());
  }
  process.exit();
}

const timing = values.quick
  ? { settleMs: 1000, leaderKills: 1 }
  : { settleMs: 10_000, leaderKills: 3 };
const scale = values.quick ? QUICK_SCALE : 1;
const steady = {
  updatesPerSecond: Number(values.updates),
  minutes: Number(values.minutes),
  isSecure: values.secure,
  rttMs: Number(values.rtt),
};
const features = { only: values.only, scale: Number(values.scale) };
const isOneRound = values.quick || values.features || steady.minutes > 1;
const rounds = Number(values.rounds ?? (isOneRound ? 1 : 3));

function chooseContestants(): Contestant[] {
  const program = 'raftkv';
  const raftkv = new Contestant(program, { program });
  if (values.secret) return [new Contestant('secret', { program, hasSecret: true }), raftkv];
  if (values.baseline !== undefined) {
    return [
      raftkv,
      new Contestant('baseline', { program }, resolve(values.baseline, 'bin/raftkv')),
    ];
  }
  if (values.alone || !isInstalled('etcd')) return [raftkv];
  return [raftkv, new Contestant('etcd', { program: 'etcd' })];
}

async function runRound(inTurn: readonly Contestant[]): Promise<void> {
  if (values.overload) {
    for (const rate of values.rates.split(',').map(Number)) {
      const spike = { millicores: Number(values.cpu), rate, seconds: Number(values.seconds) };
      for (const contestant of inTurn) await measureSpike(contestant, spike);
    }
  } else if (values.steady && values.baseline !== undefined) {
    // Two builds differ by less than the speed of a machine drifts in a minute, so they take turns.
    await measureSteady(inTurn, steady);
  } else if (values.steady) {
    for (const contestant of inTurn) await measureSteady([contestant], steady);
  } else if (values.features) {
    await measureFeatures(inTurn, features);
  } else {
    await measureOperations(inTurn, timing, values.only);
  }
}

function chooseCommands(): CommandName[] {
  if (values.only.length === 0) return COMMAND_NAMES;
  return values.only.flatMap((text) => {
    const names = COMMAND_NAMES.filter((name) => name.startsWith(text));
    if (names.length > 0) return names;
    throw new Error(`--only ${text}: use the beginning of one of ${COMMAND_NAMES.join(', ')}`);
  });
}

function chooseMeasurements(): Measurement[] {
  if (values.tool === undefined) return [{ name: 'load', measure: runRound }];
  const options = { tool: values.tool, hasWarmUp: !values.new, scale, isSecure: values.secure };
  return chooseCommands().map((name) => toolMeasurement(name, options));
}

const [loadBefore] = loadavg();
const contestants = chooseContestants();
const machine =
  `${values.features ? 'One member' : 'Three members'} and the client share ` +
  `one machine with ${availableParallelism()} cores. Node.js ${process.versions.node}.` +
  (contestants.some(({ name }) => name === 'etcd') ? ` etcd ${etcdRelease()}.` : '');
const hardware = `${cpus()[0]?.model}, data in ${tmpdir()}`;

function resultsFile(path: string): ResultsFile {
  const names = contestants.map(({ name }) => name);
  const settings = JSON.stringify({ names, baseline: values.baseline, scale, steady });
  const program = readFileSync(resolve(PROJECT, 'dist/program/server.cjs'));
  const build = createHash('sha256').update(program).digest('hex');
  return { path, setup: `${machine} ${hardware}. ${settings}`, build };
}

const { caption, busyRows } = await runRounds(chooseMeasurements(), contestants, {
  count: rounds,
  repeatsBusy: values.tool !== undefined || values.picture !== undefined,
  file: values.results === undefined ? undefined : resultsFile(values.results),
});
console.log(`${machine}
${hardware}, load average before: ${loadBefore}
${caption}
${values.features ? renderFeatures(contestants, features) : renderResults(contestants)}`);
if (values.tool !== undefined) console.log(`\n${describeCommands(contestants[0]!, scale)}`);
if (values.picture !== undefined) {
  writeFileSync(values.picture, drawCurves(contestants, { machine, busyRows }));
}
