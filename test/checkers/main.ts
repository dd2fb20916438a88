import assert from 'node:assert/strict';
import yargs from 'yargs';
import { missing, workFolder } from '../support/programs.js';
import { Running } from '../unit/cli/processes.js';
import { MISTAKES, plant } from './mistakes.js';
import { checkMutants, RELATED_TESTS } from './mutants.js';
import { checkRecipes } from './recipes.js';
import { checkRobustness, CLUSTERS, TRAFFIC } from './robustness.js';
import { soak } from './soak.js';

const folder = workFolder('checkers');
const mistakes = Object.keys(MISTAKES);
const rounds = { default: 1, describe: 'how often to repeat the check' };
const someOf = <T extends string>(choices: T[], describe: string) =>
  ({ array: true, choices, default: choices, defaultDescription: 'all', describe }) as const;

async function repeat(times: number, check: () => Promise<void>): Promise<void> {
  if (missing('go')) throw new Error('this check needs Go 1.27 or newer in the PATH');
  for (let round = 0; round < times; round++) await check();
}

async function findMistakes(names: readonly string[]): Promise<void> {
  for (const name of names) {
    const { command, description, verdict } = MISTAKES[name]!;
    const program = [process.execPath, process.argv[1]!];
    // The checker has a process group, so that its members end with it if this run is interrupted.
    const options = { program, detached: true };
    const checker = new Running([...command, `--plant=${name}`], { TMPDIR: folder }, options);
    const killGroup = () => process.kill(-checker.pid, 'SIGKILL');
    process.once('exit', killGroup);
    const isFound = (await checker.ended) === 1 && verdict.test(checker.stderr);
    process.off('exit', killGroup);
    console.log(`${isFound ? 'found' : 'NOT FOUND'} ${name}: ${description}`);
    if (!isFound) {
      console.log(checker.output);
      process.exitCode = 1;
    }
  }
}

try {
  await yargs(process.argv.slice(2))
    .scriptName('npm run check --')
    .usage('Checks real processes during faults. Needs Linux. See test/checkers/README.md.')
    .option('plant', { choices: mistakes, describe: 'a mistake that must make the check fail' })
    .middleware((options) => {
      assert.equal(process.platform, 'linux', 'these checks need Linux');
      if (options.plant) plant(MISTAKES[options.plant]!);
    })
    .command(
      'robustness',
      "Runs etcd's robustness suite",
      {
        traffic: someOf(TRAFFIC, 'the workloads of the suite'),
        cluster: someOf(Object.keys(CLUSTERS) as (keyof typeof CLUSTERS)[], 'the clusters'),
        rounds,
      },
      (options) => repeat(options.rounds, () => checkRobustness(options, folder)),
    )
    .command(
      'recipes',
      'Checks locks and other recipes with Porcupine',
      { fault: { type: 'string', array: true, describe: 'cause only these faults' }, rounds },
      (options) => repeat(options.rounds, () => checkRecipes(options.fault, folder)),
    )
    .command(
      'soak',
      'Looks for lost writes and for growth in a long run',
      {
        minutes: { default: 120, describe: 'the length of the run' },
        objects: { default: 20_000, describe: 'the number of values of 3 kB' },
        picture: { type: 'string', describe: 'the SVG file to draw (default: a temporary file)' },
      },
      (options) => soak(options, folder),
    )
    .command(
      'mistakes',
      'Plants each mistake, and requires that its checker finds it',
      { only: someOf(mistakes, 'the mistakes to plant') },
      ({ only }) => findMistakes(only),
    )
    .command(
      'mutants',
      "Runs the library's tests on random mutants from StrykerJS",
      {
        seed: { default: 1, describe: 'decides the sample' },
        count: { default: 100, describe: 'the size of the sample' },
        only: { type: 'string', array: true, describe: 'FILE[:LINE[:NUMBER]] instead of a sample' },
        tests: {
          type: 'string',
          array: true,
          default: RELATED_TESTS,
          describe: 'test folders and files',
        },
        concurrency: { default: 2, describe: 'how many test files run at a time' },
      },
      (options) => checkMutants(options, folder),
    )
    .demandCommand(1, 'name a check; --help lists them')
    .version(false)
    .strict()
    .fail(false)
    .parseAsync();
} catch (error) {
  console.error(String(error));
  process.exitCode = 1;
}
// After a failure, clients may still be waiting for the cluster.
process.exit();
