import { asError } from '../../src/lib/errors.js';
import { MemberError } from '../../src/member/errors.js';
import type { Member } from '../../src/member/member.js';
import { PutRequest } from '../../src/rpc/generated/etcdserverpb.js';
import { isDiskFailure } from '../../src/testing/simulation/disk.js';
import { SeededRandom } from '../../src/testing/simulation/random.js';
import { Scheduler } from '../../src/testing/simulation/scheduler.js';
import { Cluster, type Host } from './cluster.js';
import { Oracle } from './oracle.js';
import { calm, drawProfile, type Profile } from './profile.js';
import { assertInvariant } from './violation.js';

export interface SimulationOptions {
  readonly seed: number;
  /** Replaces values that the seed has drawn. */
  readonly profile?: Partial<Profile>;
  /** Called with a line for every event. */
  readonly trace?: ((line: string) => void) | undefined;
  /** Builds a bug into each member before it starts. */
  readonly mutate?: (member: Member) => void;
  /** Adds up how often each fault, request and log message has happened. */
  readonly counts?: Map<string, number>;
}

/**
 * A simulated cluster, controlled by a seed. Tests drive it step by step; `runSeed` runs it with
 * random clients and faults.
 */
export class Simulation {
  readonly random: SeededRandom;
  readonly scheduler: Scheduler;
  readonly profile: Profile;
  readonly oracle: Oracle;
  readonly cluster: Cluster;
  /** Faults happen in the first phase. Clients send new requests in the first two. */
  phase: 'faults' | 'healed' | 'ending' = 'faults';
  requests = 0;

  constructor(readonly options: SimulationOptions) {
    const { seed, trace } = options;
    this.random = new SeededRandom(BigInt(seed));
    this.profile = { ...drawProfile(this.random.fork('profile')), ...options.profile };
    this.scheduler = new Scheduler({
      random: this.random.fork('scheduler'),
      ...(trace && { trace }),
    });
    this.oracle = new Oracle(this.scheduler, 1 + this.profile.clockDrift);
    const { firstRevision } = this.profile;
    if (firstRevision)
      this.oracle.model.revision = this.oracle.model.compactRevision = firstRevision;
    this.cluster = new Cluster(this);
  }

  /** A simulation for a test: three members with default options, and no faults. */
  static scripted(options: SimulationOptions): Simulation {
    return new Simulation({ ...options, profile: { ...calm, ...options.profile } });
  }

  /** Machines whose member may run. */
  get members(): readonly Host[] {
    return this.cluster.hosts.filter(({ isRetired, isHeldDown }) => !isRetired && !isHeldDown);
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

  /** Causes a fault again and again, until the first phase ends. */
  repeat(
    name: string,
    meanMs: number,
    cause: (random: SeededRandom) => void,
    random = this.random.fork(name),
  ): void {
    this.scheduler.after(random.exponential(meanMs), name, () => {
      if (this.phase !== 'faults') return;
      this.count(`fault: ${name}`);
      cause(random);
      this.repeat(name, meanMs, cause, random);
    });
  }

  /**
   * Runs `call` in the process on `host`. Resolves to null if no member serves there, or it cannot
   * answer in time.
   */
  ask<T>(host: Host, timeoutMs: number, call: (member: Member) => Promise<T>): Promise<T | null> {
    return new Promise((resolve) => {
      const member = host.serving;
      this.scheduler.after(member ? timeoutMs : 20, 'client timeout', () => resolve(null));
      if (member === null) return;
      this.requests++;
      this.scheduler.afterOn(host, host.boot, 0.5, 'client request', () => {
        call(member).then(resolve, (error: unknown) => {
          if (error instanceof MemberError || isDiskFailure(error)) resolve(null);
          else this.scheduler.fail(asError(error));
        });
      });
    });
  }

  // For tests. All waits let virtual time pass, and reject when an invariant is violated meanwhile.

  async pass(ms: number): Promise<void> {
    await this.scheduler.run(this.scheduler.nowMs + ms);
  }

  async until(what: string, holds: () => boolean, limitMs = 60_000): Promise<void> {
    const outcome = await this.scheduler.run(this.scheduler.nowMs + limitMs, holds);
    assertInvariant(outcome === 'done', 'progress', () => `${what}: not within ${limitMs} ms`);
  }

  async finish<T>(what: string, work: Promise<T>, limitMs?: number): Promise<T> {
    let isSettled = false;
    const onSettled = (): void => void (isSettled = true);
    work.then(onSettled, onSettled);
    await this.until(what, () => isSettled, limitMs);
    return work;
  }

  bootAll(): void {
    for (const host of this.members) this.cluster.boot(host);
  }

  /**
   * Starts all members and waits for a leader that has committed an entry in its term, other than
   * `except`.
   */
  async electAny({ except }: { readonly except?: Host } = {}): Promise<Host> {
    this.bootAll();
    await this.until('a leader', () => {
      const { leader } = this.cluster;
      return (
        leader !== null && leader !== except && this.member(leader).consensus.hasCommittedInTerm()
      );
    });
    return this.cluster.leader as Host;
  }

  member({ serving, name }: Host): Member {
    if (serving === null) throw new Error(`no member runs on ${name}`);
    return serving;
  }

  isolate(host: Host): void {
    this.cluster.links.split([host.index]);
  }

  heal(): void {
    this.cluster.links.repairAll();
  }

  /** Starts a put. The test may look at its outcome later. */
  propose(host: Host, key: string, value: string): Promise<unknown> {
    const written = this.oracle.write(
      this.member(host),
      'put',
      PutRequest.encode({ key, value: Buffer.from(value) }),
    );
    written.catch(() => undefined);
    return written;
  }

  async put(host: Host, key: string, value: string): Promise<void> {
    await this.finish('a put', this.propose(host, key, value));
  }

  /** Waits until all members have applied all entries, and compares their data. */
  async settle(): Promise<void> {
    const isEqual = ({ serving }: Host): boolean => {
      const consensus = serving?.consensus;
      return (
        consensus?.lastApplied === this.cluster.invariants.highestCommit &&
        consensus.log.lastIndex === consensus.lastApplied
      );
    };
    await this.until('equal members', () => this.members.every(isEqual), 120_000);
    for (const host of this.members) this.cluster.compareState(host);
  }
}
