import assert from 'node:assert/strict';
import { randomInt } from 'node:crypto';
import { mkdirSync, mkdtempSync, writeFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { eventually, run } from '../support/programs.js';
import type { Bootstrap } from '../system/cluster/harness.js';
import { freePort } from '../system/cluster/ports.js';
import { type Running, startLogged } from '../unit/cli/processes.js';
import { HistoryFile, now, type Operation, SERVICES } from './history.js';
import { Operator, STATIC_ACTIONS } from './operator.js';
import type { Settings } from './recipes-child.js';
import { buildGo, type Faults, pick, shuffled, Testbed } from './testbed.js';

const APPLICATIONS = 3;
const RECIPES = [
  'lock',
  'parentLock',
  'semaphore',
  'readWriteLock',
  'election',
  'once',
  'counter',
  'job',
  'assign',
  ...SERVICES,
];
const KINDS = ['acquire', 'release', 'fenced-write', 'complete', 'skip', 'succeed', 'add', 'get'];
/** For each recipe. In a shorter history, too few callers meet to reveal a mistake reliably. */
const MIN_OPERATIONS = 150;
const TTL_MS = 5_000;
/** Long enough for the leases of an application to expire, and for others to take over. */
const OUTAGE_MS = 2 * TTL_MS;

const recipeOf = ({ object, service }: Operation) => service ?? object.split('-')[0];
const countOf = (recipe: string, history: readonly Operation[]) =>
  history.filter((operation) => recipeOf(operation) === recipe && KINDS.includes(operation.kind))
    .length;

/** A process of recipes-child.ts, with its history over all restarts. */
class Application {
  process!: Running;
  readonly #files: HistoryFile[] = [];

  constructor(
    private readonly testbed: Testbed,
    private readonly folder: string,
    private readonly settings: Omit<Settings, 'file'>,
  ) {
    this.start();
    testbed.cluster.onDestroy(async () => {
      await this.process.kill();
      for (const file of this.#files) file.close();
    });
  }

  get name(): string {
    return `application${this.settings.index}`;
  }

  start(): void {
    const file = join(this.folder, `${this.name}-${this.#files.length}.jsonl`);
    this.#files.push(new HistoryFile(file));
    const program = [process.execPath, join(dirname(process.argv[1]!), 'recipes-child.js')];
    const settings = JSON.stringify({ ...this.settings, file });
    this.process = startLogged(join(this.folder, `${this.name}.log`), [...program, settings]);
    this.testbed.network.hosts.add(this.process);
  }

  get history(): Operation[] {
    return this.#files.flatMap((file) => file.read());
  }

  /** Resolves when the application has used each recipe again. An empty history is always valid. */
  async progress(recipes = RECIPES): Promise<void> {
    const since = now();
    await eventually(() => {
      const used = this.history
        .filter((operation) => operation.call > since && operation.return)
        .map(recipeOf);
      const missing = recipes.filter((recipe) => !used.includes(recipe)).join(', ');
      assert.ok(!missing || !this.process.isRunning, `${this.name} no longer gets: ${missing}`);
    });
    assert.ok(this.process.isRunning, `${this.name} has ended by itself`);
  }
}

/** Causes each fault once, or only the named ones. Rejects if a history is not linearizable. */
export async function checkRecipes(only: string[] | undefined, parent: string): Promise<void> {
  const checker = await buildGo('recipes');
  const root = mkdtempSync(join(parent, 'recipes-'));
  const plans: [Bootstrap, string[] | undefined][] = [
    ['join', only?.filter((name) => !STATIC_ACTIONS.includes(name))],
    ['static', (only ?? STATIC_ACTIONS).filter((name) => STATIC_ACTIONS.includes(name))],
  ];
  for (const [bootstrap, names] of plans) {
    if (names?.length === 0) continue;
    const folder = join(root, bootstrap);
    mkdirSync(folder);
    const options = { bootstrap, members: 3, delayMs: randomInt(4), folder };
    const { history, problems } = await Testbed.run(options, (testbed) =>
      exercise(testbed, names, folder),
    );
    const file = join(folder, 'history.json');
    writeFileSync(file, JSON.stringify(history));
    await run(checker, [file]).catch(({ message }: Error) => problems.push(message));
    assert.ok(problems.length === 0, problems.join('\n'));
    const missing = KINDS.filter((kind) => !history.some((operation) => operation.kind === kind));
    assert.deepEqual(missing, [], 'the history lacks these operations, so it proves too little');
    const counts = RECIPES.map((recipe) => `${recipe} ${countOf(recipe, history)}`);
    console.log(`${history.length} operations are linearizable: ${counts.join(', ')}`);
  }
}

/** Returns the history, and the problems that showed without the model. */
async function exercise(testbed: Testbed, only: string[] | undefined, folder: string) {
  const endpoints: string[] = [];
  for (const { clientPort } of testbed.cluster.members) {
    const port = await freePort();
    await testbed.network.open(port, clientPort);
    endpoints.push(`127.0.0.1:${port}`);
  }
  const holdFile = join(folder, 'hold');
  writeFileSync(holdFile, '');
  const applications = Array.from({ length: APPLICATIONS }, (_, index) => {
    const rotated = [...endpoints.slice(index), ...endpoints.slice(0, index)];
    const settings = { endpoints: rotated, holdFile, index, ttlMs: TTL_MS, blockMs: OUTAGE_MS };
    return new Application(testbed, folder, settings);
  });
  const history = () => applications.flatMap((application) => application.history);
  const progress = () => Promise.all(applications.map((application) => application.progress()));
  const operator = new Operator(testbed, { holdFile, noticeMs: OUTAGE_MS, history, progress });
  const faults = { ...testbed.faults, ...faultsOf(applications, testbed), ...operator.actions };
  const names = Object.keys(faults);
  for (const name of only ?? []) assert.ok(faults[name], `the faults are: ${names.join(', ')}`);
  try {
    await progress();
    for (const name of only ?? shuffled(names.filter((one) => !STATIC_ACTIONS.includes(one)))) {
      console.log(`  ${name}`);
      await faults[name]!();
      await testbed.recovered();
      await progress();
    }
    while (RECIPES.some((recipe) => countOf(recipe, history()) < MIN_OPERATIONS)) await progress();
  } catch (error) {
    // The history can show the cause.
    operator.problems.push(String(error));
  }
  return { history: operator.addTo(history()), problems: operator.problems };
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
      await application.progress(['election']);
      await testbed.network.cutOff(application.process, OUTAGE_MS);
      application.process.signal('SIGHUP');
    },
    async 'cut off an application and the leader'() {
      const leader = await testbed.leader();
      await Promise.all([cutOff(), testbed.network.cutOff(leader, 2 * OUTAGE_MS)]);
    },
  };
}
