import { asError } from '../../src/lib/errors.js';
import type { Member } from '../../src/member/member.js';
import { TestRandom } from '../support/random.js';
import { loggerTo } from '../unit/lib/recording-logger.js';
import { ResumingScheduler } from './machine.js';
import { assertInvariant } from './violation.js';

export interface RunOptions {
  readonly seed: number;
  /** Called with a line for every event. */
  readonly trace?: ((line: string) => void) | undefined;
  /** Builds a bug into each member before it starts. */
  readonly mutate?: (member: Member) => void;
  /** Adds up how often each fault, request and log message has happened. */
  readonly counts?: Map<string, number>;
}

/** The time and the randomness of a simulation. */
export class Timeline {
  readonly random: TestRandom;
  readonly scheduler: ResumingScheduler;
  /** Faults happen in the first phase. Clients send new requests in the first two. */
  phase: 'faults' | 'healed' | 'ending' = 'faults';

  constructor(readonly options: RunOptions) {
    this.random = new TestRandom(BigInt(options.seed));
    this.scheduler = new ResumingScheduler(this.random.fork('scheduler'), options.trace);
  }

  /** Counts the messages of the process `name`, adds them to the trace, and tells `onLine`. */
  loggerOf(name: string, onLine?: (message: string, fields: object) => void) {
    const { scheduler } = this;
    return loggerTo(({ level, fields, message }) => {
      this.count(`log: ${message}`);
      onLine?.(message, fields);
      if (scheduler.tracing) scheduler.note(`${name} ${level}: ${message} ${textOf(fields)}`);
    });
  }

  count(what: string): void {
    const { counts } = this.options;
    counts?.set(what, (counts.get(what) ?? 0) + 1);
  }

  // For clients and faults, which run while the test lets time pass.

  sleep(ms: number): Promise<void> {
    return new Promise((resolve) => this.scheduler.after(ms, 'sleep', resolve));
  }

  /** An error of `task` fails the simulation. */
  spawn(task: Promise<unknown>): Promise<unknown> {
    return task.catch((error: unknown) => this.scheduler.fail(asError(error)));
  }

  /** Runs a check inside the code of a member, which could catch its exception. */
  guard(check: () => void): void {
    try {
      check();
    } catch (violation) {
      this.scheduler.fail(asError(violation));
    }
  }

  /** Causes a fault again and again, until the first phase ends. */
  repeat(
    name: string,
    meanMs: number,
    cause: (random: TestRandom) => void,
    random = this.random.fork(name),
  ): void {
    this.scheduler.after(random.exponential(meanMs), name, () => {
      if (this.phase !== 'faults') return;
      this.count(`fault: ${name}`);
      cause(random);
      this.repeat(name, meanMs, cause, random);
    });
  }

  // For tests. All waits let virtual time pass, and reject when an invariant is violated meanwhile.

  async pass(ms: number): Promise<void> {
    await this.scheduler.run(this.scheduler.nowMs + ms);
  }

  async until(what: string, holds: () => boolean, limitMs = 60_000): Promise<void> {
    const hasHeld = await this.scheduler.run(this.scheduler.nowMs + limitMs, holds);
    assertInvariant(hasHeld, 'progress', `${what}: not within ${limitMs} ms`);
  }

  async finish<T>(what: string, work: Promise<T>, limitMs?: number): Promise<T> {
    let isSettled = false;
    const onSettled = (): void => void (isSettled = true);
    work.then(onSettled, onSettled);
    await this.until(what, () => isSettled, limitMs);
    return work;
  }
}

/** Log fields as JSON. */
function textOf(fields: object): string {
  return JSON.stringify(fields, (_key, value: unknown) => {
    if (typeof value === 'bigint') return value.toString(16);
    return value instanceof Error ? `${value.name}: ${value.message}` : value;
  });
}
