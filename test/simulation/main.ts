import { randomInt } from 'node:crypto';
import { parseArgs } from 'node:util';
import { runSeed } from './run-seed.js';
import { runBootstrapSeed } from './self-managed/run-bootstrap.js';
import { runFounderSeed } from './self-managed/run-founder.js';
import { runMistakesSeed } from './self-managed/run-mistakes.js';
import { runRepairSeed } from './self-managed/run-repair.js';
import { runSelfManagedSeed } from './self-managed/run-seed.js';
import type { RunOptions } from './timeline.js';

const USAGE = `npm run sim -- [options]

Runs seeds on one core, and prints the command that repeats each failure.

  --seed N         the first seed (default: a random one)
  --seeds N        run N seeds (default: 1 with --seed, otherwise 300)
  --minutes N      run seeds for N minutes
  --trace          print every event

By default, it simulates static clusters with all kinds of faults. Or choose one of these:

  --membership     the members change in every seed
  --leader-disk    the disk of the leader is often slow, or fails
  --disk-faults    disks lose writes, return to older copies, flip bits and run full
  --self-managed   replicas that bootstrap a cluster, and come and go
  --bootstrap      the beginning of static and self-managed clusters, also from backups
  --repair         static and self-managed clusters that lose their majority
  --mistakes       operators who roll back, clone, repair and restore machines
  --founder        the initial members of a cluster that has grown lose their disks
`;

const MODES: Record<string, (options: RunOptions) => Promise<void>> = {
  membership: (run) => runSeed({ ...run, focus: 'membership' }),
  'leader-disk': (run) => runSeed({ ...run, focus: 'leader disk' }),
  'disk-faults': (run) => runSeed({ ...run, focus: 'disk faults' }),
  'self-managed': runSelfManagedSeed,
  bootstrap: runBootstrapSeed,
  repair: runRepairSeed,
  mistakes: runMistakesSeed,
  founder: runFounderSeed,
};
const PROGRESS_SEEDS = 250;

const flag = { type: 'boolean' } as const;
const value = { type: 'string' } as const;
const modes = Object.fromEntries(Object.keys(MODES).map((name) => [name, flag]));
const { values: options } = parseArgs({
  options: { seed: value, seeds: value, minutes: value, trace: flag, help: flag, ...modes },
});

async function main(): Promise<void> {
  const first = Number(options.seed ?? randomInt(2 ** 32));
  const seeds = Number(options.seeds ?? (options.minutes ? Infinity : options.seed ? 1 : 300));
  const untilMs = performance.now() + Number(options.minutes ?? Infinity) * 60_000;
  const [mode, run = runSeed] = Object.entries(MODES).find(([name]) => name in options) ?? [];
  const counts = new Map<string, number>();
  let seed = first;
  let failures = 0;
  const onFailure = (error: unknown): void => {
    failures++;
    console.log(error);
    console.log(`npm run sim --${mode ? ` --${mode}` : ''} --seed ${seed} --trace\n`);
  };
  process.on('unhandledRejection', onFailure);
  for (; seed < first + seeds && performance.now() < untilMs; seed++) {
    if (seed > first && (seed - first) % PROGRESS_SEEDS === 0) {
      console.log(`${seed - first} seeds: ${failures} failed`);
    }
    await run({ seed, counts, trace: options.trace ? console.log : undefined }).catch(onFailure);
  }
  if (!options.trace) {
    for (const [what, times] of [...counts].sort()) console.log(String(times).padStart(9), what);
  }
  console.log(`seeds ${first} to ${seed - 1}: ${failures} failed`);
  process.exitCode = failures > 0 ? 1 : 0;
}

if (options.help) console.log(USAGE);
else await main();
