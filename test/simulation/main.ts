import { randomInt } from 'node:crypto';
import { parseArgs } from 'node:util';
import { SeededRandom } from '../../src/testing/simulation/random.js';
import { DISK_FAULTS } from './nemesis.js';
import { drawMembership, drawProfile, type Profile } from './profile.js';
import { runSeed } from './run-seed.js';
import { runBootstrapSeed } from './self-managed/run-bootstrap.js';
import { runMistakesSeed } from './self-managed/run-mistakes.js';
import { runRepairSeed } from './self-managed/run-repair.js';
import { runSelfManagedSeed } from './self-managed/run-seed.js';

const USAGE = `npm run sim -- [options]

Runs seeds on one core, and prints the command that repeats each failure.

  --seed N         the first seed (default: a random one)
  --seeds N        run N seeds (default: 1 with --seed, otherwise 300)
  --minutes N      run seeds for N minutes
  --trace          print every event
  --self-managed   replicas that bootstrap a cluster, and come and go. Not with the next options
  --bootstrap      the beginning of static and self-managed clusters, also from backups. Likewise
  --repair         static and self-managed clusters that lose their majority. Likewise
  --mistakes       operators who roll back, clone, repair and restore machines. Likewise
  --members N      1 to 7 members instead of what each seed draws
  --membership     change the members in every seed
  --leader-disk    in every seed, the disk of the leader is often slow, or fails
  --disk-fault F   in every seed: all, ${Object.keys(DISK_FAULTS).join(', ')}
`;

const PROGRESS_SEEDS = 250;

const { values: options } = parseArgs({
  options: {
    seed: { type: 'string' },
    seeds: { type: 'string' },
    minutes: { type: 'string' },
    trace: { type: 'boolean' },
    'self-managed': { type: 'boolean' },
    bootstrap: { type: 'boolean' },
    repair: { type: 'boolean' },
    mistakes: { type: 'boolean' },
    members: { type: 'string' },
    membership: { type: 'boolean' },
    'leader-disk': { type: 'boolean' },
    'disk-fault': { type: 'string' },
    help: { type: 'boolean' },
  },
});
const { members, membership, 'disk-fault': diskFault, 'self-managed': isSelfManaged } = options;

function profileOf(seed: number): Partial<Profile> {
  const names = Object.keys(DISK_FAULTS).filter(
    (name) => diskFault === name || diskFault === 'all',
  );
  if (diskFault && names.length === 0) {
    throw new RangeError(`unknown disk fault "${diskFault}"; see --help`);
  }
  const { faults } = drawProfile(new SeededRandom(BigInt(seed)));
  return {
    ...(options['leader-disk'] && { faults: { ...faults, 'disk of the leader': 1_500 } }),
    ...(members && { members: Number(members) }),
    ...(membership && { membership: drawMembership(new SeededRandom(BigInt(seed))) }),
    ...(diskFault && {
      membership: null,
      diskFaults: Object.fromEntries(names.map((name) => [name, 3_000])),
    }),
  };
}

async function main(): Promise<void> {
  const first = Number(options.seed ?? randomInt(2 ** 32));
  const seeds = Number(options.seeds ?? (options.minutes ? Infinity : options.seed ? 1 : 300));
  const untilMs = performance.now() + Number(options.minutes ?? Infinity) * 60_000;
  const flags = [
    isSelfManaged && '--self-managed',
    options.bootstrap && '--bootstrap',
    options.repair && '--repair',
    options.mistakes && '--mistakes',
    members && `--members ${members}`,
    membership && '--membership',
    options['leader-disk'] && '--leader-disk',
    diskFault && `--disk-fault "${diskFault}"`,
  ];
  const counts = new Map<string, number>();
  let seed = first;
  let failures = 0;
  const onFailure = (error: unknown): void => {
    failures++;
    console.log(error);
    console.log('npm run sim --', ...flags.filter(Boolean), `--seed ${seed} --trace\n`);
  };
  process.on('unhandledRejection', onFailure);
  for (; seed < first + seeds && performance.now() < untilMs; seed++) {
    if (seed > first && (seed - first) % PROGRESS_SEEDS === 0) {
      console.log(`${seed - first} seeds: ${failures} failed`);
    }
    const run = { seed, counts, trace: options.trace ? console.log : undefined };
    if (options.bootstrap) await runBootstrapSeed(run).catch(onFailure);
    else if (options.repair) await runRepairSeed(run).catch(onFailure);
    else if (options.mistakes) await runMistakesSeed(run).catch(onFailure);
    else if (isSelfManaged) await runSelfManagedSeed(run).catch(onFailure);
    else await runSeed({ ...run, profile: profileOf(seed) }).catch(onFailure);
  }
  if (!options.trace) {
    for (const [what, times] of [...counts].sort()) console.log(String(times).padStart(9), what);
  }
  console.log(`seeds ${first} to ${seed - 1}: ${failures} failed`);
  process.exitCode = failures > 0 ? 1 : 0;
}

if (options.help) console.log(USAGE);
else await main();
