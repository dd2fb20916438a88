import { KvError } from '../../src/kv/errors.js';
import { asError } from '../../src/lib/errors.js';
import { MemberError } from '../../src/member/errors.js';
import type { Member } from '../../src/member/member.js';
import { type Host, SimulatedCluster } from './cluster.js';
import { isDiskFailure } from './faulty-disk.js';
import { Oracle } from './oracle.js';
import { calm, drawProfile, type Focus, type Profile } from './profile.js';
import { type RunOptions, Timeline } from './timeline.js';

export interface SimulationOptions extends RunOptions {
  /** Replaces values that the seed has drawn. */
  readonly profile?: Partial<Profile>;
  /** Something that happens in this run, whatever the seed draws. */
  readonly focus?: Focus;
}

/**
 * A simulated cluster, controlled by a seed. Tests drive it step by step; `runSeed` runs it with
 * random clients and faults.
 */
export class Simulation extends Timeline {
  readonly profile: Profile;
  readonly oracle: Oracle;
  readonly cluster: SimulatedCluster;
  requests = 0;

  constructor(override readonly options: SimulationOptions) {
    super(options);
    this.profile = {
      ...drawProfile(this.random.fork('profile'), options.focus),
      ...options.profile,
    };
    const { clockDrift, firstRevision } = this.profile;
    this.oracle = new Oracle(this.scheduler, 1 + clockDrift, firstRevision);
    this.cluster = new SimulatedCluster(this);
  }

  /** A simulation for a test: three members with default options, and no faults. */
  static scripted(options: SimulationOptions): Simulation {
    return new Simulation({ ...options, profile: { ...calm, ...options.profile } });
  }

  get links() {
    return this.cluster.links;
  }

  get machines() {
    return this.cluster.hosts;
  }

  /** Machines whose member may run. */
  get members(): readonly Host[] {
    return this.cluster.hosts.filter(({ isRetired, isHeldDown }) => !isRetired && !isHeldDown);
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
          const isFull = error instanceof KvError && error.code === 'KV_NO_SPACE';
          if (isFull || error instanceof MemberError || isDiskFailure(error)) resolve(null);
          else this.scheduler.fail(asError(error));
        });
      });
    });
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
    this.links.split([host.index]);
  }

  heal(): void {
    this.links.repairAll();
  }

  /** Starts a put. The test may look at its outcome later. */
  propose(host: Host, key: string, value: string): Promise<unknown> {
    const written = this.oracle.put(this.member(host), { key, value: Buffer.from(value) });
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
