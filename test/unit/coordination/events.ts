/* Tests the table "What each event does to each recipe" of docs/reference/coordination.md. */
import { isDeepStrictEqual } from 'node:util';
import { ClientError, type Namespace, type Schedule } from '../../../src/client.js';
import { onAnyAbort } from '../../../src/lib/on-abort.js';
import { codeOf } from './support.js';

const RECIPES = ['withLock', 'lead', 'once', 'job', 'assign', 'register', 'watch'] as const;
type Recipe = (typeof RECIPES)[number];
/** What the application has seen of each recipe. */
export type Row = Readonly<Record<Recipe, string>>;
type Work = (right: { readonly signal: AbortSignal; readonly tick?: Date }) => Promise<void>;

export const BEGUN: Row = {
  withLock: 'runs',
  lead: 'runs',
  once: 'runs',
  job: 'runs 1',
  assign: 'runs',
  register: 'registered',
  watch: 'synced',
};

/** The outcome after `finish()` and a write, if the event has had no effect. */
export const UNDISTURBED: Row = {
  withLock: 'runs, resolves',
  lead: 'runs',
  once: 'runs, resolves',
  job: 'runs 1, runs 2',
  assign: 'runs',
  register: 'registered',
  watch: 'synced, put',
};

/** New calls, if the cluster refuses their leases for a while. */
export function refused(reason: string): Row {
  return {
    withLock: `rejects ${reason}`,
    lead: `reports ${reason}`,
    once: `rejects ${reason}`,
    job: `reports ${reason}`,
    assign: `reports ${reason}`,
    register: `rejects ${reason}`,
    watch: 'synced',
  };
}

function describe(error: unknown): string {
  if (!(error instanceof ClientError)) return codeOf(error).replace('COORDINATION_', '');
  return error.message.includes('too many leases') ? 'too many leases' : String(error.reason);
}

interface ReplicaOptions {
  readonly ttlMs?: number;
  readonly schedule?: Schedule;
  /** Replaces the work. */
  readonly fault?: () => Promise<void>;
}

/** One replica that uses all recipes. Its job has two ticks, which are due at once. */
export class Replica {
  readonly #history = new Map<Recipe, string[]>(RECIPES.map((recipe) => [recipe, []]));
  readonly #finished = new AbortController();

  constructor(
    readonly coordinator: Namespace,
    { ttlMs = 10_000, schedule = twoTicks(), fault }: ReplicaOptions = {},
  ) {
    const work = (recipe: Recipe) => this.#work(recipe, fault);
    const reporting = (recipe: Recipe) => ({
      ttlMs,
      onError: (error: Error) => this.#record(recipe, `reports ${describe(error)}`),
    });
    this.#follow('withLock', coordinator.withLock('lock', work('withLock'), { ttlMs }));
    coordinator.lead('lead', work('lead'), reporting('lead'));
    this.#follow('once', coordinator.once('once', work('once'), { ttlMs }));
    coordinator.job('job', schedule, work('job'), {
      ...reporting('job'),
      catchUp: 'all',
      maxRunMs: 120_000,
    });
    coordinator.assign('assign', ['item'], work('assign'), reporting('assign'));
    this.#follow('register', this.#register(ttlMs));
    this.#follow('watch', this.#watch());
  }

  get row(): Row {
    const cells = [...this.#history].map(([recipe, events]) => [recipe, events.join(', ')]);
    return Object.fromEntries(cells) as Row;
  }

  has(row: Row): boolean {
    return isDeepStrictEqual(this.row, row);
  }

  /** Lets the work of `withLock`, `once` and the job return. */
  finish(): void {
    this.#finished.abort();
  }

  /** A repetition is recorded once. */
  #record(recipe: Recipe, event: string): void {
    const events = this.#history.get(recipe) ?? [];
    if (events.at(-1) !== event) events.push(event);
  }

  #follow(recipe: Recipe, call: Promise<unknown>): void {
    call.then(
      () => this.#record(recipe, 'resolves'),
      (error: unknown) => this.#record(recipe, `rejects ${describe(error)}`),
    );
  }

  #work(recipe: Recipe, fault: (() => Promise<void>) | undefined): Work {
    const finished = recipe === 'lead' || recipe === 'assign' ? undefined : this.#finished.signal;
    return async ({ signal, tick }) => {
      this.#record(recipe, tick ? `runs ${tick.getTime() % 10}` : 'runs');
      if (fault) return fault();
      await new Promise((resolve) => onAnyAbort([signal, finished], resolve));
      if (signal.aborted) this.#record(recipe, describe(signal.reason));
      signal.throwIfAborted();
    };
  }

  async #register(ttlMs: number): Promise<void> {
    const { signal } = await this.coordinator.register('registered', 'value', { ttlMs });
    this.#record('register', 'registered');
    await new Promise((resolve) => signal.addEventListener('abort', resolve));
    throw signal.reason;
  }

  async #watch(): Promise<void> {
    for await (const { type } of this.coordinator.watch('data')) this.#record('watch', type);
  }
}

/** A schedule with two ticks directly after the start of its job. They end with 1 and 2. */
export function twoTicks(): Schedule {
  let start: number | undefined;
  return (after) => {
    start ??= Math.ceil(after.getTime() / 10) * 10;
    const tick = [start + 1, start + 2].find((time) => time > after.getTime());
    return tick === undefined ? null : new Date(tick);
  };
}
