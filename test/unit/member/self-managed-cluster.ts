import assert from 'node:assert/strict';
import { defaultRaftOptions } from '../../../src/raft/options.js';
import type { Host } from '../../simulation/cluster.js';
import type { Profile } from '../../simulation/profile.js';
import { Simulation } from '../../simulation/simulation.js';

export const { electionTimeoutMs } = defaultRaftOptions;
export const PERSISTENT = { voters: 3, leavesOnStop: false };
export const TEMPORARY = { voters: 3, leavesOnStop: true };

/** A simulated self-managed cluster with the default timeouts, and what a platform does to it. */
export class Deployment {
  private constructor(
    readonly sim: Simulation,
    private readonly options: Host['selfManagement'],
    /** How often each line was logged, as `log: MESSAGE`. */
    readonly counts: Map<string, number>,
  ) {}

  /** Resolves when all replicas are ready. Without options, they are managed manually. */
  static async start(
    options: Host['selfManagement'],
    replicas = 3,
    seed = 1,
    changes?: Partial<Profile>,
  ) {
    const profile = {
      members: Math.min(3, options?.voters ?? 3),
      raft: defaultRaftOptions,
      ...changes,
    };
    const counts = new Map<string, number>();
    const sim = Simulation.scripted({ seed, profile, counts });
    const deployment = new Deployment(sim, options, counts);
    for (const host of sim.members) host.selfManagement = options;
    await sim.electAny();
    await deployment.untilReady(sim.members);
    // These initial members begin as members that are managed manually.
    const isAnnounced = ({ serving }: Host) =>
      serving?.members().every((member) => member.management);
    if (options) await sim.until('announcements', () => sim.members.every(isAnnounced));
    await deployment.add(replicas - sim.members.length);
    return deployment;
  }

  get running(): Host[] {
    return this.sim.members.filter(({ serving }) => serving);
  }

  get leader(): Host {
    return this.sim.cluster.leader ?? assert.fail('there is no leader');
  }

  /** The machines of the voters, the leader first. */
  get voters(): Host[] {
    const { hosts, configuration } = this.sim.cluster;
    const { leader } = this;
    const others = hosts.filter((host) => host !== leader);
    return [leader, ...others.filter(({ id }) => configuration.voters.includes(id))];
  }

  /** Admits replicas at once, and starts them. */
  async admit(count: number, options = this.options): Promise<Host[]> {
    const { sim, running } = this;
    const hosts = Array.from({ length: count }, () => sim.cluster.createHost() as Host);
    const admissions = hosts.map(({ id, name }, position) => {
      const { membership } = sim.member(running[position % running.length] as Host);
      return membership.admit({ id, peerURLs: [`http://${name}:2380`] });
    });
    await sim.finish('the admissions', Promise.all(admissions));
    for (const host of hosts) {
      host.selfManagement = options;
      sim.cluster.hosts.push(host);
      sim.cluster.boot(host);
    }
    return hosts;
  }

  /** Like `admit`, and waits until they are ready. */
  async add(count: number, options = this.options): Promise<Host[]> {
    const hosts = await this.admit(count, options);
    await this.untilReady(hosts);
    return hosts;
  }

  untilReady(hosts: readonly Host[]): Promise<void> {
    return this.sim.until('ready replicas', () =>
      hosts.every(({ serving }) => serving?.isPublished && !serving.isAwaitingVote),
    );
  }

  /**
   * Asks replicas to stop within `spreadMs`. Each process ends as soon as it has handed over.
   *
   * @param staysMember see `SelfManagement.handOver`
   * @returns how long that took, in ms
   */
  async stop(hosts: readonly Host[], spreadMs = 0, staysMember = false): Promise<number> {
    const { sim } = this;
    const startMs = sim.scheduler.nowMs;
    const stops = hosts.map(async (host) => {
      await sim.sleep(sim.random.real(0, spreadMs));
      await sim.ask(host, 60_000, (member) => member.selfManagement.handOver(staysMember));
      await sim.sleep(0);
      this.kill(host);
    });
    await sim.finish('the stops', Promise.all(stops));
    return sim.scheduler.nowMs - startMs;
  }

  kill(host: Host): void {
    host.isHeldDown = true;
    this.sim.cluster.crash(host, 'kill');
  }

  async restart(hosts: readonly Host[]): Promise<void> {
    for (const host of hosts) {
      host.isHeldDown = false;
      this.sim.cluster.boot(host);
    }
    await this.untilReady(hosts);
  }

  /** Waits until exactly these are the voters, and the cluster has this many learners. */
  async untilVoters(hosts: readonly Host[], learners: number, limitMs = 3_000): Promise<void> {
    const { cluster } = this.sim;
    const holds = () =>
      cluster.configuration.voters.length === hosts.length &&
      hosts.every(({ id }) => cluster.configuration.voters.includes(id)) &&
      cluster.configuration.learners.length === learners;
    await this.sim.until(`voters ${hosts.map(({ name }) => name).join()}`, holds, limitMs);
  }

  /** Writes and reads on `host` during `work`. Fails if one fails or takes half a second. */
  async withoutPause(host: Host, work: () => Promise<unknown>): Promise<void> {
    const { sim } = this;
    let isDone = false;
    const client = async () => {
      while (!isDone) {
        const startMs = sim.scheduler.nowMs;
        await sim.propose(host, 'key', 'value');
        await sim.oracle.read(sim.member(host), { key: 'key' });
        const pauseMs = sim.scheduler.nowMs - startMs;
        assert.ok(pauseMs < 500, `a client has waited for ${pauseMs} ms`);
        await sim.sleep(50);
      }
    };
    const requests = sim.spawn(client());
    await work();
    isDone = true;
    await sim.finish('the last request', requests);
    assert.equal(this.counts.get('log: stopping without a complete hand-over'), undefined);
  }
}
