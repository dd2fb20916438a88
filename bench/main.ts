import { execFileSync } from 'node:child_process';
import { writeFileSync } from 'node:fs';
import { availableParallelism, cpus, loadavg, tmpdir } from 'node:os';
import { resolve } from 'node:path';
import { parseArgs } from 'node:util';
import { etcdRelease, isInstalled } from '../test/system/cluster/harness.js';
import { Contestant } from './contestants.js';
import { measureFullLoad } from './full-load.js';
import { measureKeys } from './keys.js';
import { measureLibraries } from './library.js';
import { measureSpike } from './overload.js';
import { drawCurves, drawPicture } from './picture.js';
import { renderResults } from './report.js';
import { runRounds } from './rounds.js';
import { measureSteady } from './steady.js';
import { measureContention, measureDistance } from './tasks.js';

/** From below the capacity of each program to far above it. */
const SPIKE_RATES = '1000,2000,3000,4000,6000,9000';

const USAGE = `npm run bench -- [options]

Loads a cluster of three members on this machine and one of etcd, if it is installed, in turns, and prints a table.
It leaves out each round in which the host withheld more than 2 % of the CPU time, unless no other round remains.

  --rounds N       rounds with new clusters, 7 minutes each (default 3)
  --quick          one round of short loads
  --only TEXT      only rows that begin with this: put, range, serializable, memory, locks, failover, restart; may be repeated
  --alone          measure only raftkv
  --baseline DIR   compare with the build in another working tree instead of etcd
  --secret         compare members that have a peer secret with members that have none, instead of etcd

Other loads:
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
  --picture FILE   the steady load apart and on loopback, and three rows at full load, drawn as SVG
  --keys N         one member with this many keys, written in random order; one round by default
  --embedded       the memory of an application that is a member itself
  --library        locks, puts and gets of an application, beside etcd3 and redlock; then contention,
                   and large reads at a distance, beside etcdctl, which needs Go. Accepts --baseline
    --only PART      calls, contention or distance; may be repeated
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
    keys: { type: 'string' },
    library: { type: 'boolean', default: false },
    embedded: { type: 'boolean', default: false },
  },
});

if (values.help) {
  console.log(USAGE);
  process.exit();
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
    ['contention', () => measureContention(rounds, baseline)],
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
  ? { turnMs: 500, turns: 2, settleMs: 1000, leaderKills: 1 }
  : { turnMs: 500, turns: 8, settleMs: 10_000, leaderKills: 3 };
const steady = {
  updatesPerSecond: Number(values.updates),
  minutes: Number(values.minutes),
  isSecure: values.secure,
  rttMs: Number(values.rtt),
};
const isOneRound = values.quick || values.keys !== undefined || steady.minutes > 1;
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
      for (const one of inTurn) await measureSpike(one, spike);
    }
  } else if (values.steady && values.baseline !== undefined) {
    // Two builds differ by less than the speed of a machine drifts in a minute, so they take turns.
    await measureSteady(inTurn, steady);
  } else if (values.steady) {
    for (const one of inTurn) await measureSteady([one], steady);
  } else if (values.picture !== undefined) {
    await measureFullLoad(inTurn, timing, ['range c10m100', 'put c10m100', 'put c1m1']);
    for (const rttMs of [0, 20]) {
      for (const one of inTurn) await measureSteady([one], { ...steady, rttMs });
    }
  } else if (values.keys !== undefined) {
    await measureKeys(inTurn, Number(values.keys));
  } else {
    await measureFullLoad(inTurn, timing, values.only);
  }
}

const [loadBefore] = loadavg();
const contestants = chooseContestants();
const caption = await runRounds(rounds, contestants, (round) =>
  runRound(round % 2 === 0 ? contestants : contestants.toReversed()),
);

const machine =
  `Members and client on ${availableParallelism()} cores. Node.js ${process.versions.node}.` +
  (contestants.some(({ name }) => name === 'etcd') ? ` etcd ${etcdRelease()}.` : '');
console.log(`${machine}
${cpus()[0]?.model}, data in ${tmpdir()}, load average before: ${loadBefore}
${caption}
${renderResults(contestants)}`);
if (values.picture !== undefined) {
  const draw = values.overload ? drawCurves : drawPicture;
  writeFileSync(values.picture, draw(contestants, [machine, caption]));
}
