import { spawnSync } from 'node:child_process';
import console from 'node:console';
import { existsSync, readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { availableParallelism } from 'node:os';
import { dirname, join, relative, resolve, sep } from 'node:path';
import process from 'node:process';
import { pathToFileURL } from 'node:url';
import { parseArgs } from 'node:util';
import { compiled } from '../scripts/compiled.js';
import { findEtcd } from '../scripts/etcd.js';

const USAGE = `node test/run.js [KIND...] [OPTION...] [FILE_FOLDER_OR_WORD...]

Compiles the tests and runs them with node --test. A path can omit "test/". A word selects the files
that have it in their path or in a title.

Kinds (default: all). The last two are decided by the folder, whatever the name of the file:
  --quick        *.test.ts, as npm test does
  --slow         *.slow.test.ts, as .ci/run does
  --nightly      *.nightly.test.ts
  --clients      test/interop/clients, which downloads and builds other programs
  --repetition   test/system/repetition, which repeats each call of the library

Options that begin with --test- go to Node.js, such as --test-name-pattern and --test-concurrency.
In a pipe, tests that pass are only counted, unless you pass --test-reporter.`;

const KINDS = ['quick', 'slow', 'nightly', 'clients', 'repetition'];
/** The options of Node.js whose value can be a separate argument. */
const WITH_VALUE = [
  'name-pattern',
  'skip-pattern',
  'reporter',
  'reporter-destination',
  'concurrency',
  'timeout',
  'shard',
];
/** A process that takes longer fails, so that a test which hangs does not block the others. */
const PROCESS_TIMEOUT_MS = 480_000;
/** For the tests outside `.ci/run`. Some need minutes of CPU time, and share it with others. */
const LONG_TIMEOUT_MS = 3_600_000;
/** Tests with these words in their paths start first, so that none runs alone at the end. */
const LONGEST = [
  'rollback',
  'partitions',
  'failing-start',
  'reconnections',
  'power-failure',
  'self-managed.nightly',
  'automation.nightly',
  'membership.nightly',
  'storm.nightly',
  'week.nightly',
  'compare',
  'console.slow',
  'simulation',
  'backup.slow',
  'package',
  'unit/member',
];

const project = dirname(import.meta.dirname);
/** A path relative to the project, with slashes on all systems. */
const placeOf = (path) => relative(project, path).replaceAll(sep, '/');
const allTests = ['test', 'bench']
  .flatMap((top) =>
    readdirSync(join(project, top), { recursive: true }).map((file) => join(project, top, file)),
  )
  .filter((file) => file.endsWith('.test.ts'))
  .map(placeOf)
  .sort();

function fail(message) {
  console.error(`${message}; see node test/run.js --help`);
  process.exit(2);
}

function kindOf(file) {
  if (file.startsWith('test/interop/clients/')) return 'clients';
  if (file.startsWith('test/system/repetition/')) return 'repetition';
  return /\.(slow|nightly)\.test\.ts$/.exec(file)?.[1] ?? 'quick';
}

function testsOf(argument) {
  const path = [join(import.meta.dirname, argument), resolve(argument)].find(existsSync);
  const below = path ? allTests.filter((file) => `${file}/`.startsWith(`${placeOf(path)}/`)) : [];
  if (below.length > 0 || !/^[\w -]+$/.test(argument)) return below;
  // A word matches at its beginning: `lock` finds `locks`, and not `clock`.
  const pattern = new RegExp(`(?<![a-z])${argument}`, 'i');
  return allTests.filter((file) => {
    const titles = readFileSync(join(project, file), 'utf8').match(/\btest\(\s*['`].*/g) ?? [];
    return pattern.test([file, ...titles].join(' '));
  });
}

/** Each argument must select a test, so that a misspelt name cannot pass. */
function selectTests(names, kinds) {
  const selected = names.flatMap((name) => {
    const found = testsOf(name);
    if (found.length === 0) fail(`no test matches ${name}`);
    const wanted = found.filter((file) => kinds.includes(kindOf(file)));
    if (wanted.length === 0) fail(`${name} has no ${kinds.join(' or ')} test`);
    return wanted;
  });
  return names.length > 0
    ? [...new Set(selected)]
    : allTests.filter((file) => kinds.includes(kindOf(file)));
}

/** Writes a program for each test process, and returns their paths. */
function writePrograms(folder, files) {
  const programs = new Map();
  const guard = `import ${JSON.stringify(import.meta.resolve('./support/early-exit.js'))};`;
  const header = `import { describe } from 'node:test'; ${values['test-force-exit'] ? '' : guard}\n`;
  for (const file of files) {
    // A test finds other compiled files beside `argv[1]`.
    const script = join(folder, file).replace(/\.ts$/, '.js');
    const url = JSON.stringify(pathToFileURL(script));
    const run = `process.argv[1] = ${JSON.stringify(script)}; await import(${url});`;
    if (kindOf(file) === 'quick') {
      // Quick tests share a process per folder. Each file is a suite, which confines its hooks.
      const [group] = /^\w+\/(unit\/)?[^/]+/.exec(file);
      const earlier = programs.get(group) ?? header;
      programs.set(group, `${earlier}describe(${JSON.stringify(file)}, async () => { ${run} });\n`);
    } else {
      programs.set(file, run);
    }
  }
  return [...programs].map(([place, code]) => {
    // Node.js starts the programs in the order of their names.
    const rank = LONGEST.findIndex((word) => place.includes(word));
    const order = String(rank < 0 ? LONGEST.length : rank).padStart(2, '0');
    const program = join(folder, `${order}-${place.replaceAll('/', '-')}.js`);
    writeFileSync(program, code);
    return program;
  });
}

/** No test may find the machine's AWS account, in its variables, profiles or metadata service. */
function hideCloudAccount() {
  for (const name of Object.keys(process.env)) {
    if (name.startsWith('AWS_')) delete process.env[name];
  }
  process.env.AWS_CONFIG_FILE = 'missing';
  process.env.AWS_SHARED_CREDENTIALS_FILE = 'missing';
  process.env.AWS_EC2_METADATA_DISABLED = 'true';
}

const { values, positionals, tokens } = parseArgs({
  options: Object.fromEntries(WITH_VALUE.map((name) => [`test-${name}`, { type: 'string' }])),
  strict: false,
  tokens: true,
});
if (values.help) {
  console.log(USAGE);
  process.exit();
}
const options = tokens.filter(({ kind, name }) => kind === 'option' && !KINDS.includes(name));
for (const { name, rawName } of options) {
  if (!name.startsWith('test-')) fail(`unknown option ${rawName}`);
}
const kinds = KINDS.filter((kind) => values[kind]);
const files = selectTests(positionals, kinds.length > 0 ? kinds : KINDS);
const areQuick = files.every((file) => kindOf(file) === 'quick');
const areShort = files.every((file) => ['quick', 'slow'].includes(kindOf(file)));
// Tests wait for the disk. Slow ones spend about half of their time on elections and timeouts.
const concurrency = values.clients ? 1 : availableParallelism() + (areQuick ? 1 : 2);
const flags = [
  `--test-concurrency=${concurrency}`,
  `--test-timeout=${areShort ? PROCESS_TIMEOUT_MS : LONG_TIMEOUT_MS}`,
  ...options.map(({ rawName, value }) => (value === undefined ? rawName : `${rawName}=${value}`)),
];
if (!values['test-reporter']) {
  const brief = import.meta.resolve('./support/brief-reporter.js');
  flags.push(`--test-reporter=${process.stdout.isTTY ? 'spec' : brief}`);
}
if (values['test-name-pattern']) {
  if (!values['test-reporter-destination']) flags.push('--test-reporter-destination=stdout');
  const reporter = import.meta.resolve('./support/require-match.js');
  flags.push(`--test-reporter=${reporter}`, '--test-reporter-destination=stderr');
}
hideCloudAccount();
const folder = await compiled(project);
if (!areQuick && !findEtcd()) {
  console.log(
    'etcd 3.7 is not installed, so tests that need it are skipped. ' +
      '`node scripts/etcd.js` builds it.',
  );
}
try {
  const args = ['--enable-source-maps', '--test', ...flags, ...writePrograms(folder, files)];
  process.exitCode = spawnSync(process.execPath, args, { stdio: 'inherit' }).status ?? 1;
} finally {
  rmSync(folder, { recursive: true });
}
