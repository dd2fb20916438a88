import { test } from 'node:test';
import { setTimeout as sleep } from 'node:timers/promises';
import type { Client } from '../../src/client/client.js';
import type { CoordinatorOptions } from '../../src/coordination/context.js';
import type { Coordinator } from '../../src/coordination/index.js';
import { until } from '../until.js';
import { closingContract } from './coordinator/closing.js';
import { electionContract } from './coordinator/elections.js';
import { keyContract } from './coordinator/keys.js';
import { leaseContract } from './coordinator/leases.js';
import { lockContract } from './coordinator/locks.js';
import { nameContract } from './coordinator/names.js';
import { recipeContract } from './coordinator/recipes.js';
import { watchContract } from './coordinator/watches.js';

/** How tests wait. The time of a cluster can be simulated, so they use no timer of their own. */
interface Time {
  /** Lets time pass until `work` is settled. */
  readonly run: (work: Promise<unknown>) => Promise<unknown>;
  readonly sleep: (ms: number) => Promise<void>;
  readonly until: typeof until;
}

const REAL_TIME: Time = { run: (work) => work, sleep, until };

/** A cluster under test. It can contain other keys, so each test uses its own names. */
export interface CoordinatorFixture {
  /** Creates a coordinator, like that of another process. It is closed after the test. */
  coordinator(options?: CoordinatorOptions): Coordinator | Promise<Coordinator>;
  /** A direct client, to check the stored keys and to act as another client. */
  readonly rawClient: Client;
  /** Default: real time. */
  readonly time?: Time;
  dispose(): Promise<void>;
}

/** The objects of a test. */
interface Scene extends Pick<Time, 'sleep' | 'until'> {
  /** See CoordinatorFixture.coordinator. */
  readonly join: (options?: CoordinatorOptions) => Promise<Coordinator>;
  readonly raw: Client;
  /** A unique name. */
  readonly name: string;
  /**
   * The server can send progress notifications too early: etcd before 3.4.25 and 3.5.8 (etcd
   * #15220).
   */
  readonly hasHastyMarks: boolean;
}

export type Behaves = (title: string, body: (scene: Scene) => Promise<void>) => void;

const TEST_TIMEOUT_MS = 60_000;

/** The behaviour of every coordinator, over any client. */
export function coordinatorContract(
  kind: string,
  open: () => Promise<CoordinatorFixture>,
  options: { readonly skip?: string | false; readonly hasHastyMarks?: boolean } = {},
): void {
  const { hasHastyMarks = false } = options;
  void test(kind, { skip: options.skip ?? false }, async (suite) => {
    const fixture = await open();
    const bodies: { readonly title: string; readonly body: (scene: Scene) => Promise<void> }[] = [];
    const behaves: Behaves = (title, body) => bodies.push({ title, body });
    for (const contract of [
      keyContract,
      watchContract,
      leaseContract,
      lockContract,
      electionContract,
      recipeContract,
      nameContract,
      closingContract,
    ]) {
      contract(behaves);
    }
    try {
      for (const [position, { title, body }] of bodies.entries()) {
        await suite.test(title, { timeout: TEST_TIMEOUT_MS }, () =>
          play(fixture, `test-${position}`, hasHastyMarks, body),
        );
      }
    } finally {
      await fixture.dispose();
    }
  });
}

async function play(
  fixture: CoordinatorFixture,
  name: string,
  hasHastyMarks: boolean,
  body: (scene: Scene) => Promise<void>,
): Promise<void> {
  const { run, sleep, until } = fixture.time ?? REAL_TIME;
  const joined: Coordinator[] = [];
  const join = async (options?: CoordinatorOptions): Promise<Coordinator> => {
    // Tests can end with locks that they have not released.
    const coordinator = await fixture.coordinator({ closeGraceMs: 0, ...options });
    joined.push(coordinator);
    return coordinator;
  };
  try {
    await run(body({ join, raw: fixture.rawClient, name, hasHastyMarks, sleep, until }));
  } finally {
    await run(Promise.all(joined.map((coordinator) => coordinator.close())));
  }
}
