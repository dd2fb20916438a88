import { fileURLToPath } from 'node:url';
import { SeededRandom } from '../../src/testing/simulation/random.js';
import { checkAtRest, checkBudgetLimit, checkFiles, checkNoAlarm, leadership } from './checks.js';
import { HonestClient } from './honest-client.js';
import { Ledger, LEDGER_FOLDER } from './ledger.js';
import { ELECTION_TIMEOUT_MS, type Member, prepareMembers, startAll } from './members.js';
import type { Plan } from './plan.js';
import { mib } from './requests.js';
import { LARGE_KEYS, Scene, SMALL_KEYS, type Trouble } from './trouble.js';
import { Verdict } from './verdict.js';

const OWN_PROGRAM = fileURLToPath(new URL('../..', import.meta.url));
/** For an idle machine. On a busy one the same work can need several times the CPU time. */
export const DEFAULT_MAX_TURN_MS = 100;
/** The time for the harm of a wave to develop. No assertion depends on it. */
const HOLD_MS = 1_000;

export interface StormOptions {
  /** The folder of another build. Default: this one. */
  readonly program?: string | undefined;
  readonly maxTurnMs?: number | undefined;
}

export interface Outcome {
  /** Each violated assertion with its evidence. */
  readonly violations: readonly string[];
  /** Each trouble that has begun, with its wave and its parameters. */
  readonly troubles: readonly string[];
  /** What was measured, and what could not be checked. */
  readonly notes: readonly string[];
}

/** Runs a storm on a new cluster. Rejects only if the storm itself has a mistake. */
export async function runStorm(plan: Plan, options: StormOptions = {}): Promise<Outcome> {
  const verdict = new Verdict();
  const { members, destroy } = await prepareMembers(
    options.program ?? OWN_PROGRAM,
    plan.tokens,
    verdict,
  );
  const storm = new Storm(plan, options, members, verdict);
  try {
    await Promise.race([verdict.ended, storm.run()]);
  } finally {
    verdict.end();
    storm.close();
    await destroy();
  }
  return storm.outcome;
}

class Storm {
  readonly #ledger = new Ledger();
  readonly #honest: HonestClient;
  readonly #begun: { readonly title: string; readonly scene: Scene }[] = [];
  readonly #unchecked = new Set<string>();
  #wave = 0;

  constructor(
    private readonly plan: Plan,
    private readonly options: StormOptions,
    private readonly members: readonly Member[],
    private readonly verdict: Verdict,
  ) {
    this.#honest = new HonestClient(members, this.#ledger, verdict);
    if (members.some(({ disk }) => disk === null)) {
      this.#unchecked.add('small disks, which need root');
    }
  }

  get outcome(): Outcome {
    const { served, repeated } = this.#honest.counts;
    return {
      violations: [...this.verdict.violations].map(
        ([assertion, evidence]) => `${assertion}: ${evidence}`,
      ),
      troubles: this.#begun.map(({ title, scene }) => [title, ...scene.parameters].join(' ')),
      notes: [
        `${served} honest requests, ${repeated} repeated`,
        `longest turn ${Math.max(...this.members.map((member) => member.longestTurnMs))} ms`,
        `most memory ${mib(Math.max(...this.members.map((member) => member.peakMemoryBytes)))}`,
        ...[...this.#unchecked].map((what) => `NOT CHECKED: ${what}`),
      ],
    };
  }

  async run(): Promise<void> {
    await startAll(this.members);
    if (this.plan.tokens !== 'none') await this.#honest.enableUsers();
    for (const { folder, count, valueBytes } of [SMALL_KEYS, LARGE_KEYS]) {
      await this.#honest.fill(folder, count, Buffer.alloc(valueBytes, 'v'));
    }
    let isDone = false;
    const waves = async (): Promise<void> => {
      for (const troubles of this.plan.waves) await this.#runWave(troubles);
      isDone = true;
    };
    await Promise.all([waves(), this.#honest.work(() => isDone)]);
    await this.#checkCalm();
  }

  close(): void {
    for (const { scene } of this.#begun) scene.close();
  }

  async #runWave(troubles: readonly Trouble[]): Promise<void> {
    const { members, verdict } = this;
    const honest = this.#honest;
    const { leader, term } = await leadership(members, verdict);
    const [follower, spare] = members.filter((member) => member !== leader) as [Member, Member];
    const stage = { verdict, ledger: this.#ledger, honest, leader, follower, spare };
    const wave = `wave ${++this.#wave}`;
    // The parameters depend only on the seed and the name, so that `--only` repeats them.
    const random = new SeededRandom(BigInt(this.plan.seed));
    const scenes = troubles.map(({ name }) => {
      const scene = new Scene(stage, random.fork(name));
      this.#begun.push({ title: `${wave}: ${name}`, scene });
      return scene;
    });
    // A member may notice a shortage after the wave that has caused it.
    honest.expectsAlarm ||= troubles.some(({ raisesAlarm }) => raisesAlarm);

    const closeWatches = await Promise.all([leader, follower].map((one) => honest.watch(one)));
    await Promise.all(troubles.map((trouble, index) => trouble.run(scenes[index] as Scene)));
    await verdict.wait(HOLD_MS);
    await honest.useEverything();
    await Promise.all(members.map((member) => checkBudgetLimit(member, verdict)));

    for (const close of closeWatches) close();
    this.close();
    await Promise.all(scenes.map((scene) => scene.repair()));
    const after = await leadership(members, verdict);
    this.#checkMembers(wave);
    if (after.term !== term && !troubles.some(({ changesTerm }) => changesTerm)) {
      this.#onElection(`${wave}: from term ${term} to ${after.term}`);
    }
  }

  /** A pause of a member is a fault too. If its own work is the cause, its turn is too long. */
  #onElection(evidence: string): void {
    const pauseMs = Math.max(...this.members.map((member) => member.longestPauseMs));
    if (pauseMs < ELECTION_TIMEOUT_MS / 2) {
      this.verdict.report('no term changes without a fault', evidence);
    } else {
      this.#unchecked.add(`the election in ${evidence}, after a pause of ${pauseMs} ms`);
    }
  }

  /** Checks the cluster after the last wave. */
  async #checkCalm(): Promise<void> {
    const { members, verdict } = this;
    await this.#honest.compact();
    await checkNoAlarm(this.#honest, verdict);
    for (const member of members) {
      await this.#ledger.check(verdict, () => this.#honest.keysIn(LEDGER_FOLDER, member));
      await checkFiles(member, verdict);
    }
    for (const member of members) {
      for (const gauge of await checkAtRest(member, verdict)) {
        // Another build may be older than the gauge.
        if (this.options.program !== undefined) {
          this.#unchecked.add(gauge);
        } else {
          verdict.report('every gauge returns to zero', `${member.name} has no gauge ${gauge}`);
        }
      }
    }
    this.#checkMembers('the end');
  }

  #checkMembers(until: string): void {
    const { maxTurnMs = DEFAULT_MAX_TURN_MS } = this.options;
    for (const member of this.members) {
      member.sample();
      if (member.longestTurnMs > maxTurnMs) {
        const turn = `a turn of ${member.name} took ${member.longestTurnMs} ms of CPU time`;
        this.verdict.report('no turn is long', `${until}: ${turn}, more than ${maxTurnMs} ms`);
      }
    }
  }
}
