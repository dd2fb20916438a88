import { writeFileSync } from 'node:fs';
import { availableParallelism, cpus, loadavg, release, tmpdir, type } from 'node:os';
import { resolve } from 'node:path';
import { parseArgs } from 'node:util';
import { etcdRelease, isInstalled, type Program } from '../cluster/harness.js';
import { measureApplication } from './embedded.js';
import { measureKeys } from './keys.js';
import { measureSpike } from './overload.js';
import { drawPicture, nameApart, PICTURED_LOADS, PICTURED_RTT_MS } from './picture.js';
import { coreTimes } from './process-usage.js';
import { renderResults } from './report.js';
import { type Contestant, type RoundResult, runRound, type Timing } from './round.js';
import { measureSteady, type SteadyOptions } from './steady.js';

const USAGE = `npm run bench -- [options]

Loads a cluster of three members on this machine and one of etcd, if it is installed, in turns, and prints a table.

  --rounds N       rounds with new clusters, 7 minutes each (default 3)
  --quick          one round of short loads
  --only TEXT      only rows that begin with this: put, range, serializable, memory, locks, failover; may be repeated
  --programs LIST  raftkv,etcd or one of them
  --baseline DIR   compare with the build in another working tree instead of etcd
  --secret         compare members that have a peer secret with members that have none, instead of etcd

In place of that:
  --steady         the load of a small Kubernetes control plane, sent on schedule. Needs Go
    --updates N      updates per second (default 80)
    --minutes N      length of each measurement (default 1). Prints memory and disk each minute
    --secure         with TLS and users
    --rtt MS         a round trip between two members takes so much longer, as between zones
  --overload       spikes of requests at members with a CPU limit. The limit needs Linux and root
    --spike CPU:N    thousandths of a core, and requests per second; may be repeated (default 250:3000, 100:2000)
    --seconds N      length of each spike (default 15)
  --picture FILE   the steady load apart and on loopback, and three rows at full load, drawn as SVG
  --keys N         one member with so many keys, written in random order; one round by default
  --embedded       the memory of an application that is a member itself
`;

const { values } = parseArgs({
  options: {
    help: { type: 'boolean', default: false },
    rounds: { type: 'string' },
    quick: { type: 'boolean', default: false },
    only: { type: 'string', multiple: true, default: [] },
    programs: { type: 'string', default: 'raftkv,etcd' },
    baseline: { type: 'string' },
    secret: { type: 'boolean', default: false },
    steady: { type: 'boolean', default: false },
    updates: { type: 'string', default: '80' },
    minutes: { type: 'string', default: '1' },
    secure: { type: 'boolean', default: false },
    rtt: { type: 'string', default: '0' },
    overload: { type: 'boolean', default: false },
    spike: { type: 'string', multiple: true, default: ['250:3000', '100:2000'] },
    seconds: { type: 'string', default: '15' },
    picture: { type: 'string' },
    keys: { type: 'string' },
    embedded: { type: 'boolean', default: false },
  },
});

if (values.help) {
  console.log(USAGE);
  process.exit();
}

const thorough: Timing = {
  warmUpMs: 1000,
  windowMs: 4000,
  turns: 8,
  settleMs: 10_000,
  leaderKills: 3,
};
const quick: Timing = { warmUpMs: 500, windowMs: 1000, turns: 2, settleMs: 1000, leaderKills: 1 };
const timing = values.quick ? quick : thorough;
const steady: SteadyOptions = {
  updatesPerSecond: Number(values.updates),
  minutes: Number(values.minutes),
  isSecure: values.secure,
  rttMs: Number(values.rtt),
};
const isOneRound = values.quick || values.keys !== undefined || steady.minutes > 1;
const rounds = Number(values.rounds ?? (isOneRound ? 1 : 3));

const known: readonly Program[] = ['raftkv', 'etcd'];
const wanted = values.programs.split(',');
const programs = known.filter((program) => wanted.includes(program) && isInstalled(program));
if (programs.length === 0) {
  throw new Error('nothing to measure: run npm run build first, or install etcd');
}

if (values.embedded) {
  for (const outstanding of [1, 10]) console.log(measureApplication(100_000, outstanding));
  process.exit();
}

/** The load of the machine before the benchmark. Above zero, the results are unreliable. */
const loadBefore = (loadavg()[0] ?? NaN).toFixed(1);
const contestants = chooseContestants();
const coresBefore = coreTimes();
const results = new Map(contestants.map(({ name }): [string, RoundResult[]] => [name, []]));
for (let round = 0; round < rounds; round++) {
  console.error(`round ${round + 1} of ${rounds}`);
  const inTurn = round % 2 === 0 ? contestants : contestants.toReversed();
  if (values.steady) {
    // Two builds differ by less than the speed of a machine drifts in a minute, so they take turns.
    const isOneProgram = inTurn.every(({ program }) => program === 'raftkv');
    for (const group of isOneProgram ? [inTurn] : inTurn.map((one) => [one])) {
      for (const [place, figures] of (await measureSteady(group, steady)).entries()) {
        results.get(group[place]!.name)?.push({ loads: new Map(), figures });
      }
    }
  } else if (values.overload) {
    for (const one of inTurn) {
      const rows = [];
      for (const spike of values.spike) {
        rows.push(...(await measureSpike(one, spike, Number(values.seconds))));
      }
      results.get(one.name)?.push({ loads: new Map(), figures: new Map(rows) });
    }
  } else if (values.picture !== undefined) {
    const full = await runRound(inTurn, timing, PICTURED_LOADS);
    for (const one of inTurn) {
      const [close = []] = await measureSteady([one], steady);
      const [apart = []] = await measureSteady([one], { ...steady, rttMs: PICTURED_RTT_MS });
      const figures = new Map(close);
      for (const [name, value] of apart) figures.set(nameApart(name), value);
      results.get(one.name)?.push({ loads: full.get(one.name)!.loads, figures });
    }
  } else if (values.keys === undefined) {
    for (const [name, result] of await runRound(inTurn, timing, values.only)) {
      results.get(name)?.push(result);
    }
  } else {
    for (const [name, result] of await measureKeys(inTurn, Number(values.keys))) {
      results.get(name)?.push(result);
    }
  }
}

console.log(
  `${type()} ${release()}, ${cpus()[0]?.model ?? 'unknown CPU'}, ${availableParallelism()} cores, Node ${process.version}`,
);
const cores = coreTimes();
const stolen = (100 * (cores.stolen - coresBefore.stolen)) / (cores.total - coresBefore.total);
console.log(
  `data in ${tmpdir()}, members and client on this machine; load average before: ${loadBefore}; CPU time withheld by the host: ${stolen.toFixed(0)} %`,
);
console.log(
  `medians of ${rounds} round(s); ratios are of figures of one round, with their range\n`,
);
console.log(renderResults(results));
if (values.picture !== undefined) {
  const caption =
    `Three members and the client on ${availableParallelism()} cores. ` +
    `Node.js ${process.versions.node}, etcd ${etcdRelease()}. Medians of ${rounds} rounds.`;
  writeFileSync(values.picture, drawPicture(results, caption));
}

function chooseContestants(): readonly Contestant[] {
  const raftkv = { name: 'raftkv', program: 'raftkv' } as const;
  if (values.secret) return [{ ...raftkv, name: 'secret', hasSecret: true }, raftkv];
  if (values.baseline === undefined) return programs.map((program) => ({ name: program, program }));
  const executable = resolve(values.baseline, 'bin', 'raftkv');
  return [raftkv, { ...raftkv, name: 'baseline', executable }];
}
