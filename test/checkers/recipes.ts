import assert from 'node:assert/strict';
import { randomInt } from 'node:crypto';
import { mkdtempSync, readFileSync, writeFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { eventually, run } from '../support/programs.js';
import { freePort } from '../system/cluster/ports.js';
import { type Running, startLogged } from '../unit/cli/processes.js';
import type { Operation, Settings } from './recipes-child.js';
import { buildGo, type Faults, pick, shuffled, Testbed } from './testbed.js';

const APPLICATIONS = 3;
const RECIPES = [
  'lock',
  'semaphore',
  'readWriteLock',
  'election',
  'once',
  'counter',
  'job',
  'assign',
];
const KINDS = ['acquire', 'release', 'fenced-write', 'complete', 'skip', 'succeed', 'add', 'get'];
/** For each recipe. In a shorter history, too few callers meet to reveal a mistake reliably. */
const MIN_OPERATIONS = 150;
const TTL_MS = 5_000;
/** Long enough for the leases of an application to expire, and for others to take over. */
const OUTAGE_MS = 2 * TTL_MS;

const recipeOf = ({ object }: Operation) => object.split('-')[0];
const countOf = (recipe: string, history: readonly Operation[]) =>
  history.filter((operation) => recipeOf(operation) === recipe).length;

/** A process of recipes-child.ts, with its history over all restarts. */
class Application {
  process!: Running;
  readonly #files: string[] = [];

  constructor(
    private readonly testbed: Testbed,
    private readonly folder: string,
    private readonly settings: Omit<Settings, 'file'>,
  ) {
    this.start();
    testbed.cluster.onDestroy(() => this.process.kill());
  }

  get name(): string {
    return `application${this.settings.index}`;
  }

  start(): void {
    const file = join(this.folder, `${this.name}-${this.#files.length}.jsonl`);
    writeFileSync(file, '');
    this.#files.push(file);
    const program = [process.execPath, join(dirname(process.argv[1]!), 'recipes-child.js')];
    const settings = JSON.stringify({ ...this.settings, file });
    this.process = startLogged(join(this.folder, `${this.name}.log`), [...program, settings]);
    this.testbed.network.hosts.add(this.process);
  }

  get history(): Operation[] {
    const lines = this.#files.flatMap((file) =>
      readFileSync(file, 'utf8').split('\n').slice(0, -1),
    );
    const records = lines.map((line) => JSON.parse(line) as Operation);
    const latest = new Map(records.map((operation) => [operation.id, operation]));
    return [...latest.values()].filter(({ kind }) => kind !== 'refused');
  }

  /** Resolves when the application has used each recipe again. An empty history is always valid. */
  async progress(): Promise<void> {
    const since = Number(process.hrtime.bigint() / 1000n);
    await eventually(() => {
      const used = this.history
        .filter((operation) => operation.call > since && operation.return)
        .map(recipeOf);
      const missing = RECIPES.filter((recipe) => !used.includes(recipe)).join(', ');
      assert.ok(!missing || !this.process.isRunning, `${this.name} no longer gets: ${missing}`);
    });
    assert.ok(this.process.isRunning, `${this.name} has ended by itself`);
  }
}

/** Causes each fault once, or only the named ones. Rejects if the history is not linearizable. */
export async function checkRecipes(only: string[] | undefined, parent: string): Promise<void> {
  const checker = await buildGo('recipes');
  const folder = mkdtempSync(join(parent, 'recipes-'));
  const options = { bootstrap: 'join', members: 3, delayMs: randomInt(4), folder } as const;
  const applications = await Testbed.run(options, (testbed) => exercise(testbed, only, folder));
  const history = applications.flatMap((application) => application.history);
  const file = join(folder, 'history.json');
  writeFileSync(file, JSON.stringify(history));
  await run(checker, [file]);
  const missing = KINDS.filter((kind) => !history.some((operation) => operation.kind === kind));
  assert.deepEqual(missing, [], 'the history lacks these operations, so it proves too little');
  const counts = RECIPES.map((recipe) => `${recipe} ${countOf(recipe, history)}`);
  console.log(`${history.length} operations are linearizable: ${counts.join(', ')}`);
}

async function exercise(testbed: Testbed, only: string[] | undefined, folder: string) {
  const endpoints: string[] = [];
  for (const { clientPort } of testbed.cluster.members) {
    const port = await freePort();
    await testbed.network.open(port, clientPort);
    endpoints.push(`127.0.0.1:${port}`);
  }
  const applications = Array.from({ length: APPLICATIONS }, (_, index) => {
    const rotated = [...endpoints.slice(index), ...endpoints.slice(0, index)];
    const settings = { endpoints: rotated, index, ttlMs: TTL_MS, blockMs: OUTAGE_MS };
    return new Application(testbed, folder, settings);
  });
  const progress = () => Promise.all(applications.map((application) => application.progress()));
  const faults = { ...testbed.faults, ...faultsOf(applications, testbed) };
  const names = Object.keys(faults);
  await progress();
  for (const name of only ?? shuffled(names)) {
    console.log(`  ${name}`);
    const cause = faults[name] ?? assert.fail(`the faults are: ${names.join(', ')}`);
    await cause();
    await testbed.recovered();
    await progress();
  }
  for (;;) {
    const history = applications.flatMap((application) => application.history);
    if (RECIPES.every((recipe) => countOf(recipe, history) >= MIN_OPERATIONS)) return applications;
    await progress();
  }
}

function faultsOf(applications: readonly Application[], testbed: Testbed): Faults {
  const cutOff = () => testbed.network.cutOff(pick(applications).process, OUTAGE_MS);
  return {
    async 'kill an application'() {
      const application = pick(applications);
      assert.ok(application.process.isRunning, `${application.name} has ended by itself`);
      await application.process.kill();
      application.start();
    },
    async 'pause an application'() {
      const application = pick(applications);
      application.process.signal('SIGSTOP');
      await sleep(OUTAGE_MS);
      application.process.signal('SIGCONT');
    },
    async 'block the work of a job'() {
      const application = pick(applications);
      application.process.signal('SIGUSR2');
      await application.progress();
      await sleep(OUTAGE_MS);
    },
    async 'cut off an application'() {
      // It first wins the election, because it might otherwise own nothing.
      const application = pick(applications);
      application.process.signal('SIGHUP');
      await application.progress();
      await testbed.network.cutOff(application.process, OUTAGE_MS);
      application.process.signal('SIGHUP');
    },
    async 'cut off an application and the leader'() {
      const leader = await testbed.leader();
      await Promise.all([cutOff(), testbed.network.cutOff(leader, 2 * OUTAGE_MS)]);
    },
  };
}
