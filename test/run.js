// Runs tests:
//   node test/run.js --quick                   all *.test.ts except *.slow.test.ts (`npm test`)
//   node test/run.js --slow --except=clients   all *.slow.test.ts, without those in some folders
//   node test/run.js kv raft/log.test.ts       folders and files, quick and slow
//   node test/run.js lease                     tests whose file or title has this word
// Quick tests share a process per folder. Slow ones have a process for each file. Other options go
// to Node's test runner: --concurrency=1 runs one process at a time.
import { spawnSync } from 'node:child_process';
import console from 'node:console';
import { existsSync, readdirSync, readFileSync, rmSync, statSync, writeFileSync } from 'node:fs';
import { availableParallelism } from 'node:os';
import { dirname, join, relative } from 'node:path';
import process from 'node:process';
import { fileURLToPath, pathToFileURL } from 'node:url';
import { compiled } from './compiled.js';
import { findEtcd } from './etcd.js';

const root = dirname(fileURLToPath(import.meta.url));
const project = dirname(root);
/** A process that takes longer fails, so that a test which hangs does not block the others. */
const PROCESS_TIMEOUT_MS = 480_000;
const EXCEPT = '--except=';

const isSlow = (file) => file.endsWith('.slow.test.ts');

function testsBelow(folder) {
  return readdirSync(folder, { recursive: true })
    .map((file) => join(folder, String(file)))
    .filter((file) => file.endsWith('.test.ts'))
    .sort();
}

function testsOf(place) {
  const path = join(root, place);
  return statSync(path).isDirectory() ? testsBelow(path) : [path];
}

/** A word matches at its beginning: `lock` finds `locks`, and not `clock`. */
function patternOf(words) {
  const escaped = words.map((word) => word.replace(/[\\^$.*+?()[\]{}|/]/g, '\\$&'));
  return new RegExp(`(?<![a-z])(${escaped.join('|')})`, 'i');
}

/** Titles are known only when a file runs. Slow files start processes, so they must contain it. */
function mayMatch(file, pattern) {
  return !isSlow(file) || pattern.test(relative(root, file) + readFileSync(file, 'utf8'));
}

/**
 * Writes a program that runs several files one after the other. Each is a suite, so its hooks
 * concern only its own tests.
 */
function runTogether(name, scripts) {
  const suites = scripts.map((script) => {
    const path = JSON.stringify(`./${relative(folder, script)}`);
    const title = JSON.stringify(relative(join(folder, 'test'), script).replace(/\.js$/, '.ts'));
    return `describe(${title}, async () => void (await import(${path})));\n`;
  });
  const program = join(folder, `quick-${name}.js`);
  writeFileSync(program, `import { describe } from 'node:test';\n${suites.join('')}`);
  return program;
}

const argv = process.argv.slice(2);
const words = argv.filter((argument) => !argument.startsWith('--'));
const places = words.map((word) => word.replace(/^test\//, ''));
const pattern = places.every((place) => existsSync(join(root, place))) ? null : patternOf(places);
const excluded = (argv.find((option) => option.startsWith(EXCEPT)) ?? EXCEPT)
  .slice(EXCEPT.length)
  .split(',');
const own = ['--quick', '--slow'];
const options = argv.filter(
  (option) => option.startsWith('--') && !own.includes(option) && !option.startsWith(EXCEPT),
);
const files = (places.length > 0 && !pattern ? places : ['.'])
  .flatMap(testsOf)
  .filter((file) => !pattern || mayMatch(file, pattern))
  .filter((file) => !excluded.includes(relative(root, file).split('/')[0]))
  .filter((file) => (isSlow(file) ? !argv.includes('--quick') : !argv.includes('--slow')));
if (files.length === 0) {
  console.error(`no test found in ${places.join(', ')}`);
  process.exit(1);
}
const folder = await compiled(project);
const scriptOf = (file) => join(folder, relative(project, file)).replace(/\.ts$/, '.js');
const groups = new Map();
for (const file of files.filter((one) => !isSlow(one))) {
  const [group] = dirname(relative(root, file)).split('/');
  groups.set(group, [...(groups.get(group) ?? []), scriptOf(file)]);
}
const scripts = [
  ...[...groups].map(([group, together]) => runTogether(group, together)),
  // The suite of a file has its name, so all its tests run if that matches.
  ...files
    .filter(isSlow)
    .map((file, place) => (pattern ? runTogether(place, [scriptOf(file)]) : scriptOf(file))),
];
if (files.some(isSlow) && !findEtcd()) {
  console.log(
    'etcd 3.7 is not installed, so tests that need it are skipped. `npm run etcd` builds it.',
  );
}
// Slow tests spend about half of their time waiting for elections and timeouts.
const concurrency = availableParallelism() + (files.some(isSlow) ? 1 : 0);
const flags = [`--concurrency=${concurrency}`, `--timeout=${PROCESS_TIMEOUT_MS}`, ...options];
if (pattern) {
  const reporter = pathToFileURL(join(root, 'matching-reporter.js')).href;
  flags.push(`--name-pattern=${pattern}`, `--reporter=${reporter}`);
}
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
