import { MemberError } from '../../src/member/errors.js';
import type { ChangeOfOne } from '../support/change-of-one.js';
import type { Host } from './cluster.js';
import type { MembershipProfile } from './profile.js';
import type { Simulation } from './simulation.js';

const TIMEOUT_MS = 1_000;
/** Longer than a member repeats a request to its leader. */
const UNCERTAIN_MS = 10_000;
/** After these errors a change may still take effect. */
const UNDECIDED = /^MEMBER_(TIMEOUT|STOPPED|LEADER_CHANGED|REMOVED)/;

/**
 * Adds, promotes, removes and replaces members, one change after the other. Starts and stops their
 * machines, often late.
 */
export class Operator {
  readonly #random;
  /** Machines of members that may be added. */
  readonly #joining = new Set<Host>();
  #uncertainUntilMs = 0;

  constructor(
    private readonly sim: Simulation,
    private readonly profile: MembershipProfile,
  ) {
    this.#random = sim.random.fork('operator');
  }

  /** Ends when exactly the configured members run, and no earlier request can change that. */
  async run(): Promise<void> {
    const { sim } = this;
    const { cluster, scheduler } = sim;
    while (sim.phase === 'faults') {
      this.switchMachines();
      const change = this.#next();
      if (change) await this.#request(change);
      await sim.sleep(this.#random.exponential(this.profile.thinkMs));
    }
    // A machine that was paused may still execute an earlier request.
    this.#uncertainUntilMs = scheduler.nowMs + UNCERTAIN_MS;
    while (sim.phase !== 'ending' || scheduler.nowMs < this.#uncertainUntilMs || this.#lost) {
      const lost = this.#lost;
      if (lost) await this.#request({ kind: 'remove', id: lost.id });
      await sim.sleep(100);
      this.switchMachines();
    }
    for (const host of this.#joining) cluster.release(host);
  }

  /** Starts and stops machines to match the committed configuration. */
  switchMachines(): void {
    const { cluster, phase } = this.sim;
    for (const host of this.#joining) {
      if (!cluster.isConfigured(host)) continue;
      this.#joining.delete(host);
      cluster.hosts.push(host);
      cluster.bootAfter(
        phase === 'faults' ? this.#random.logUniform(1, this.profile.maxStartMs) : 0,
        host,
      );
    }
    for (const host of cluster.hosts) {
      if (!cluster.isConfigured(host) && (phase !== 'faults' || this.#random.chance(0.2))) {
        cluster.release(host);
      }
    }
  }

  /** A member that has lost its disk. */
  get #lost(): Host | undefined {
    const { cluster } = this.sim;
    return cluster.hosts.find((host) => host.isRetired && cluster.isConfigured(host));
  }

  #next(): ChangeOfOne | null {
    const { cluster } = this.sim;
    const { voters, learners } = cluster.configuration;
    const { minVoters, maxVoters, lostDisks } = this.profile;
    const random = this.#random;
    // No other change meanwhile: with one more member that has not started, the others could be too
    // few.
    const dead =
      this.#lost ?? cluster.hosts.find((host) => host.isHeldDown && cluster.isConfigured(host));
    if (dead) return random.chance(0.3) ? { kind: 'remove', id: dead.id } : null;
    const host = (random.chance(0.3) && cluster.leader) || random.pick(cluster.hosts);
    if (random.chance(lostDisks) && this.#mayLoseDisk(host)) {
      cluster.loseDisk(host);
      return null;
    }
    const { id } = host;
    const peerURLs = [`http://h${random.word()}:2380`];
    const mayVote = voters.length < maxVoters;
    if (random.chance(0.1)) return { kind: 'update', id, peerURLs };
    if (random.chance(0.3) && learners.length > 0 && mayVote) {
      return { kind: 'promote', id: random.pick(learners) };
    }
    if (random.chance(0.5) && (learners.includes(id) || voters.length > minVoters)) {
      return { kind: 'remove', id };
    }
    const added = cluster.createHost();
    if (added) this.#joining.add(added);
    return (
      added && { kind: 'add', id: added.id, peerURLs, isLearner: !mayVote || random.chance(0.6) }
    );
  }

  /**
   * The others must be a majority, and must know that the member has started, so that any member
   * that it reaches refuses it.
   */
  #mayLoseDisk(host: Host): boolean {
    const { cluster, scheduler } = this.sim;
    const isCertain = scheduler.nowMs >= this.#uncertainUntilMs;
    const { voters } = cluster.configuration;
    return (
      isCertain &&
      voters.length >= 3 &&
      voters.includes(host.id) &&
      cluster.knowIncarnationAfter(0, host)
    );
  }

  async #request(change: ChangeOfOne): Promise<void> {
    const { sim } = this;
    const host = this.#random.pick(sim.cluster.hosts);
    sim.scheduler.note(`operator at ${host.name}: ${change.kind} ${change.id.toString(16)}`);
    const onError = (error: unknown) =>
      error instanceof MemberError && !UNDECIDED.test(error.code) ? 'refused' : null;
    const outcome = host.serving
      ? await sim.ask(host, TIMEOUT_MS, ({ membership }) =>
          membership.change(change).catch(onError),
        )
      : 'refused';
    if (outcome === null) this.#uncertainUntilMs = sim.scheduler.nowMs + UNCERTAIN_MS;
    else if (outcome !== 'refused') sim.count(`member: ${change.kind}`);
    const added = [...this.#joining].find(({ id }) => id === change.id);
    if (added && outcome === 'refused') {
      this.#joining.delete(added);
      sim.cluster.release(added);
    }
  }
}
