import { randomInt } from 'node:crypto';
import yargs from 'yargs';
import { planOf, TROUBLES } from './plan.js';
import { runStorm } from './storm.js';

const {
  seed: given,
  seeds,
  only,
  maxTurnMs,
} = yargs(process.argv.slice(2))
  .usage(
    `node scripts/tool.js test/system/storm [options]

Troubles three real members with hostile clients and faults, while an honest client works. Needs Linux and \`npm run build\`. The troubles are:

${TROUBLES.map(({ name, description }) => `${name}: ${description}`).join('\n')}`,
  )
  .options({
    seed: { type: 'number', describe: 'the first seed (default: a random one)' },
    seeds: { type: 'number', describe: 'the number of seeds (default: 1 with --seed, else 10)' },
    only: { type: 'string', describe: 'run only the troubles A,B, at the same time' },
    // The default is for an idle machine. A busy one can need several times the CPU time.
    'max-turn-ms': { default: 100, describe: 'the most CPU time for a turn of the event loop' },
  })
  .strict()
  .parseSync();

const first = given ?? randomInt(2 ** 32);
const count = seeds ?? (given === undefined ? 10 : 1);
for (let seed = first; seed < first + count; seed++) {
  const plan = planOf(seed, only?.split(','));
  const waves = plan.waves.map((wave) => wave.map(({ name }) => name).join(' + '));
  console.log(`seed ${seed}, tokens ${plan.tokens}: ${waves.join(', then ')}`);
  const { violations, notes } = await runStorm(plan, maxTurnMs);
  for (const note of notes) console.log(`  ${note}`);
  for (const violation of violations) console.log(`  VIOLATED ${violation}`);
  if (violations.length > 0) process.exitCode = 1;
}
console.log(process.exitCode ? 'FAILED: repeat a seed with --seed' : 'all seeds passed');
// The timers of requests that got no response would keep the process running.
process.exit();
