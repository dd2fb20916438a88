import assert from 'node:assert/strict';
import { spawn } from 'node:child_process';
import { createHash } from 'node:crypto';
import { once } from 'node:events';
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { basename, join } from 'node:path';
import { createInterface } from 'node:readline';
import { PROJECT } from '../support/programs.js';
import { buildIn, COMPILED, filesIn, installStryker, type Mutant, mutantsOf } from './stryker.js';

const SOURCES = ['src/client', 'src/coordination'];
export const RELATED_TESTS = ['test/unit/client', 'test/unit/coordination', 'test/unit/testing'];
/** These mostly repeat other tests, and take as long as all of them. They run only if named. */
const LONG_TESTS = [
  'test/unit/client/repetition.nightly.test.ts',
  'test/unit/coordination/once.nightly.test.ts',
  'test/unit/coordination/remote.slow.test.ts',
  'test/unit/coordination/troubles/',
];
const FIRST_TIMEOUT_MS = 1_800_000;
/** How often a test file is tried if its results disagree. */
const ATTEMPTS = 3;
const HANGS = 'the file hangs';

interface Options {
  readonly seed: number;
  readonly count: number;
  readonly only: readonly string[] | undefined;
  readonly tests: readonly string[];
  readonly concurrency: number;
}

/** A test file that passes without a mutant. */
class TestFile {
  /** The IDs of the mutants whose code it runs. */
  reached = new Set<string>();
  durationMs = 0;

  constructor(
    readonly path: string,
    private readonly folder: string,
  ) {}

  async measure(): Promise<void> {
    const list = join(mkdtempSync(join(this.folder, 'reached-')), 'ids');
    writeFileSync(list, '');
    for (let attempt = 1; ; attempt++) {
      const start = performance.now();
      const failure = await this.#run({ REACHED_MUTANTS: list }, FIRST_TIMEOUT_MS);
      this.durationMs = performance.now() - start;
      if (!failure) break;
      assert.ok(attempt < ATTEMPTS, `${this.path} fails without a mutant: ${failure}`);
    }
    this.reached = new Set(readFileSync(list, 'utf8').split('\n'));
  }

  /**
   * Returns the test that detects the mutant. A busy machine can fail a test too, so it must fail
   * twice, and pass without the mutant in between.
   */
  async detect(mutant: Mutant): Promise<string | undefined> {
    const active = { __STRYKER_ACTIVE_MUTANT__: mutant.id };
    for (let attempt = 1; attempt <= ATTEMPTS; attempt++) {
      const timeoutMs = attempt * (3 * this.durationMs + 20_000);
      const failure = await this.#run(active, timeoutMs);
      if (!failure) return undefined;
      if (await this.#run({}, timeoutMs / 2, failure)) continue;
      if ((await this.#run(active, timeoutMs)) === failure) return failure;
    }
    console.log(`  ${this.path} is unreliable with ${mutant.name}, and does not count`);
    return undefined;
  }

  /** Runs the file up to its first failure, which it returns, or until `lastTest` has passed. */
  async #run(variables: object, timeoutMs: number, lastTest?: string): Promise<string | undefined> {
    const TMPDIR = mkdtempSync(join(this.folder, 'run-'));
    const script = join(COMPILED, this.path.replace(/\.ts$/, '.js'));
    // The test has a process group, so that the members which it starts end with it.
    const child = spawn(process.execPath, ['--test-reporter=tap', script], {
      cwd: PROJECT,
      env: { ...process.env, ...variables, TMPDIR },
      stdio: ['ignore', 'pipe', 'ignore'],
      detached: true,
    });
    const kill = () => killGroup(child.pid!);
    process.once('exit', kill);
    const closed = once(child, 'close');
    let timer: NodeJS.Timeout | undefined;
    const failure = await new Promise<string | undefined>((resolve) => {
      timer = setTimeout(resolve, timeoutMs, HANGS);
      child.once('close', (code) => resolve(code === 0 ? undefined : 'the process fails'));
      createInterface(child.stdout).on('line', (line) => {
        const [, result, test] = /^ *(ok|not ok) (\d+ - .*)/.exec(line) ?? [];
        if (result === 'not ok') resolve(test);
        if (result === 'ok' && test === lastTest) resolve(undefined);
      });
    });
    clearTimeout(timer);
    kill();
    process.off('exit', kill);
    await closed;
    rmSync(TMPDIR, { recursive: true, maxRetries: 5 });
    return failure;
  }
}

function killGroup(pid: number): void {
  try {
    process.kill(-pid, 'SIGKILL');
  } catch {
    // All of its processes have ended.
  }
}

function choose(all: readonly Mutant[], { seed, count, only }: Options): Mutant[] {
  if (only) {
    return only.flatMap((place) => {
      const found = all.filter(({ name }) => `${name}:`.startsWith(`${place}:`));
      assert.ok(found.length > 0, `${place} has no mutant: name one like ${all[0]!.name}`);
      return found;
    });
  }
  const rankOf = ({ name }: Mutant) =>
    createHash('sha256').update(`${seed} ${name}`).digest().readUInt32BE();
  const ranked = all.map((mutant) => ({ mutant, rank: rankOf(mutant) }));
  ranked.sort((a, b) => a.rank - b.rank);
  return ranked.slice(0, count).map(({ mutant }) => mutant);
}

/** Tries the short files first, and prefers those that are named like the mutant's file. */
async function isDetected(mutant: Mutant, tests: readonly TestFile[]): Promise<boolean> {
  const subjectOf = (path: string) => basename(path).split(/[-.]/)[0];
  const costOf = ({ path, durationMs }: TestFile) =>
    subjectOf(path) === subjectOf(mutant.fileName) ? durationMs / 10 : durationMs;
  const reaching = tests.filter(({ reached }) => reached.has(mutant.id));
  for (const file of reaching.sort((a, b) => costOf(a) - costOf(b))) {
    const failure = await file.detect(mutant);
    if (failure) {
      console.log(`detected ${mutant.name} by ${file.path}: ${failure}`);
      return true;
    }
  }
  const brief = (code: string) => code.replace(/\s+/g, ' ').slice(0, 200);
  console.log(`SURVIVED ${mutant.name} (test files that reach it: ${reaching.length})`);
  console.log(`  - ${brief(mutant.original)}\n  + ${brief(mutant.replacement)}`);
  return false;
}

async function forEach<T>(items: T[], concurrency: number, use: (item: T) => Promise<void>) {
  const queue = items.values();
  const work = async () => {
    for (const item of queue) await use(item);
  };
  await Promise.all(Array.from({ length: concurrency }, work));
}

/** Prints which mutants the tests detect. A survivor is no failure, because it may be harmless. */
export async function checkMutants(options: Options, folder: string): Promise<void> {
  const tests = filesIn(options.tests, '.test.ts')
    .filter(
      (path) => options.tests.includes(path) || !LONG_TESTS.some((long) => path.startsWith(long)),
    )
    .map((path) => new TestFile(path, folder));
  const stryker = await installStryker();
  const all: Mutant[] = [];
  for (const file of filesIn(SOURCES, '.ts')) all.push(...(await mutantsOf(stryker, file)));
  const mutants = await buildIn(stryker, choose(all, options));
  console.log(`Chose ${mutants.length} of ${all.length} mutants. The tests first run without one.`);
  await forEach(tests, options.concurrency, async (file) => {
    await file.measure();
    console.log(`  ${file.path} passes in ${Math.ceil(file.durationMs / 1000)} s`);
  });
  const survivors: string[] = [];
  await forEach(mutants, options.concurrency, async (mutant) => {
    if (!(await isDetected(mutant, tests))) survivors.push(mutant.name);
  });
  console.log(
    `The tests detect ${mutants.length - survivors.length} of ${mutants.length} mutants.`,
  );
  if (survivors.length > 0) {
    console.log(`To repeat the others: npm run check -- mutants --only ${survivors.join(' ')}`);
  }
}
