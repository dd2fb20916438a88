import { randomInt } from 'node:crypto';
import { existsSync } from 'node:fs';
import { join, resolve } from 'node:path';
import { parseArgs } from 'node:util';
import { planOf, TROUBLES } from './plan.js';
import { DEFAULT_MAX_TURN_MS, runStorm } from './storm.js';

const USAGE = `node test/tool.js storm [options]

Troubles three real members with hostile clients and faults, while an honest client works. Prints
each violated assertion and the command that repeats the storm. Needs Linux and \`npm run build\`.

  --seed N         the first seed (default: a random one)
  --seeds N        the number of seeds (default: 1 with --seed, otherwise 10)
  --only A,B       run only these troubles, at the same time
  --program DIR    run the members of another build, such as a built git worktree
  --max-turn-ms N  the most CPU time for a turn of the event loop (default ${DEFAULT_MAX_TURN_MS})

Troubles:
${TROUBLES.map(({ name, description }) => `  ${name.padEnd(22)}${description}`).join('\n')}
`;

const { values: options } = parseArgs({
  options: {
    seed: { type: 'string' },
    seeds: { type: 'string' },
    only: { type: 'string' },
    program: { type: 'string' },
    'max-turn-ms': { type: 'string' },
    help: { type: 'boolean', default: false },
  },
});

if (options.help) console.log(USAGE);
else await main();

async function main(): Promise<void> {
  const program = options.program === undefined ? undefined : resolve(options.program);
  if (!existsSync(join(program ?? '.', 'dist', 'program'))) {
    throw new Error(
      `raftkv is not built in ${program ?? 'this folder'}: run \`npm run build\` there`,
    );
  }
  const first = integerOf('seed') ?? randomInt(2 ** 32);
  const count = integerOf('seeds') ?? (options.seed === undefined ? 10 : 1);
  const maxTurnMs = integerOf('max-turn-ms');
  const failed: number[] = [];
  for (let seed = first; seed < first + count; seed++) {
    const plan = planOf(seed, options.only?.split(','));
    const waves = plan.waves.map((wave) => wave.map(({ name }) => name).join(' + '));
    console.log(`seed ${seed}, tokens ${plan.tokens}: ${waves.join(', then ')}`);
    const startedMs = performance.now();
    const { violations, troubles, notes } = await runStorm(plan, { program, maxTurnMs });
    const seconds = ((performance.now() - startedMs) / 1000).toFixed(1);
    console.log(
      `  ${violations.length > 0 ? 'FAILED' : 'passed'} in ${seconds} s; ${notes.join('; ')}`,
    );
    if (violations.length === 0) continue;
    failed.push(seed);
    for (const violation of violations) console.log(`  VIOLATED ${violation}`);
    for (const trouble of troubles) console.log(`  ${trouble}`);
    console.log(`  repeat with: ${commandOf(seed)}`);
  }
  console.log(`${count - failed.length} of ${count} seeds passed`);
  if (failed.length > 0) console.log(`failed seeds: ${failed.join(', ')}`);
  // The timers of requests that got no response would keep the process running.
  process.exit(failed.length > 0 ? 1 : 0);
}

function integerOf(name: 'seed' | 'seeds' | 'max-turn-ms'): number | undefined {
  const given = options[name];
  if (given === undefined) return undefined;
  if (!/^\d+$/.test(given)) {
    throw new RangeError(`--${name} is "${given}", expected a whole number`);
  }
  return Number(given);
}

function commandOf(seed: number): string {
  const kept = (['only', 'program', 'max-turn-ms'] as const).filter(
    (name) => options[name] !== undefined,
  );
  return [
    `node test/tool.js storm --seed ${seed}`,
    ...kept.map((name) => `--${name} ${options[name]}`),
  ].join(' ');
}
