// Runs tests:
//   node test/run.js --quick               all *.test.ts except *.slow.test.ts (`npm test`)
//   node test/run.js --slow                the *.slow.test.ts that `.ci/run` runs
//   node test/run.js --nightly             those that `.ci/run nightly` runs
//   node test/run.js --clients             those that download and build other programs
//   node test/run.js --repetition          those that repeat each call of the library
//   node test/run.js kv raft/log.test.ts   folders and files of all kinds
//   node test/run.js lease                 the files with this word in their name or in a title
// Quick tests share a process per folder. Slow ones have a process for each file. Other options go
// to Node's test runner: --concurrency=1 runs one process at a time.
import { spawnSync } from 'node:child_process';
import console from 'node:console';
import { existsSync, readdirSync, readFileSync, rmSync, statSync, writeFileSync } from 'node:fs';
import { availableParallelism } from 'node:os';
import { dirname, join, relative, sep } from 'node:path';
import process from 'node:process';
import { fileURLToPath, pathToFileURL } from 'node:url';
import { compiled } from '../scripts/compiled.js';
import { findEtcd } from '../scripts/etcd.js';

const root = dirname(fileURLToPath(import.meta.url));
const project = dirname(root);
/** A process that takes longer fails, so that a test which hangs does not block the others. */
const PROCESS_TIMEOUT_MS = 480_000;
/** For the tests outside `.ci/run`. Some need minutes of CPU time, and share it with others. */
const LONG_TIMEOUT_MS = 3_600_000;
/** Tests with these words in their paths start first, so that no long one runs alone at the end. */
const LONGEST = [
  'rollback',
  'failing-start',
  'power-failure',
  'compare',
  'console.slow',
  'simulation',
  'backup.slow',
  'package',
  'unit/member',
];
const KINDS = ['--quick', '--slow', '--nightly', '--clients', '--repetition'];

const isSlow = (file) => /\.(slow|nightly)\.test\.ts$/.test(file);
/** The path of a test below this folder, with slashes on all systems. */
const placeOf = (file) => relative(root, file).replaceAll(sep, '/');
const isWithin = (place, folderOrFile) => `${place}/`.startsWith(`${folderOrFile}/`);

/** The option that selects a file. */
function kindOf(file) {
  const place = placeOf(file);
  if (!isSlow(file)) return '--quick';
  if (isWithin(place, 'interop/clients')) return '--clients';
  if (isWithin(place, 'system/repetition')) return '--repetition';
  return file.endsWith('.nightly.test.ts') ? '--nightly' : '--slow';
}

function testsBelow(folder) {
  return readdirSync(folder, { recursive: true })
    .map((file) => join(folder, String(file)))
    .filter((file) => file.endsWith('.test.ts'))
    .sort();
}

function testsOf(place) {
  const path = join(root, place);
  if (!existsSync(path)) return testsWith(place);
  return statSync(path).isDirectory() ? testsBelow(path) : [path];
}

/** A word matches at its beginning: `lock` finds `locks`, and not `clock`. */
function testsWith(word) {
  const pattern = new RegExp(`(?<![a-z])${word}`, 'i');
  return testsBelow(root).filter((file) => {
    const titles = readFileSync(file, 'utf8').match(/\btest\(\s*['`].*/g) ?? [];
    return pattern.test([placeOf(file), ...titles].join(' '));
  });
}

/** Writes a program for a test process. Node.js starts them in the order of their names. */
function writeProgram(place, code) {
  const rank = LONGEST.findIndex((long) => place.includes(long));
  const order = String(rank < 0 ? LONGEST.length : rank).padStart(2, '0');
  const program = join(folder, `${order}-${place.replaceAll('/', '-')}.js`);
  writeFileSync(program, code);
  return program;
}

/** A statement that runs a test file, which finds other compiled files beside `argv[1]`. */
function importOf(file) {
  const script = join(folder, relative(project, file)).replace(/\.ts$/, '.js');
  const url = pathToFileURL(script).href;
  return `process.argv[1] = ${JSON.stringify(script)}; await import(${JSON.stringify(url)});`;
}

/** Runs files one after the other. Each is a suite, so its hooks concern only its own tests. */
function runTogether(place, together) {
  const suites = together.map((file) => {
    const title = JSON.stringify(placeOf(file));
    return `describe(${title}, async () => { ${importOf(file)} });\n`;
  });
  return writeProgram(place, `import { describe } from 'node:test';\n${suites.join('')}`);
}

const argv = process.argv.slice(2);
const words = argv.filter((argument) => !argument.startsWith('--'));
const places = words.map((word) => word.replaceAll(sep, '/').replace(/^test\//, ''));
const kinds = argv.filter((option) => KINDS.includes(option));
const options = argv.filter((option) => option.startsWith('--') && !KINDS.includes(option));
const files = (places.length > 0 ? places : ['.', '../bench'])
  .flatMap(testsOf)
  .filter((file) => kinds.length === 0 || kinds.includes(kindOf(file)));
if (files.length === 0) {
  console.error(`no test found in ${places.join(', ')}`);
  process.exit(1);
}
const folder = await compiled(project);
const groups = new Map();
for (const file of files.filter((one) => !isSlow(one))) {
  const [group] = /^(unit\/)?[^/]+/.exec(placeOf(file));
  groups.set(group, [...(groups.get(group) ?? []), file]);
}
const scripts = [
  ...[...groups].map(([group, together]) => runTogether(group, together)),
  ...files.filter(isSlow).map((file) => writeProgram(placeOf(file), importOf(file))),
];
if (files.some(isSlow) && !findEtcd()) {
  console.log(
    'etcd 3.7 is not installed, so tests that need it are skipped. `node scripts/etcd.js` builds it.',
  );
}
// Tests wait for the disk. Slow ones spend about half of their time on elections and timeouts.
const concurrency = availableParallelism() + (files.some(isSlow) ? 2 : 1);
const areShort = files.every((file) => ['--quick', '--slow'].includes(kindOf(file)));
const timeoutMs = areShort ? PROCESS_TIMEOUT_MS : LONG_TIMEOUT_MS;
const flags = [`--concurrency=${concurrency}`, `--timeout=${timeoutMs}`, ...options];
if (kinds.includes('--clients')) flags.push('--concurrency=1');
try {
  const { status } = spawnSync(
    process.execPath,
    [
      '--enable-source-maps',
      '--test',
      ...flags.map((flag) => flag.replace('--', '--test-')),
      ...scripts,
    ],
    { stdio: 'inherit' },
  );
  process.exitCode = status ?? 1;
} finally {
  rmSync(folder, { recursive: true });
}
