import { ClusterClient } from '../client/cluster-client.js';
import type { CoordinatorOptions } from '../coordination/context.js';
import { createCoordinator } from '../coordination/coordinator.js';
import type { Coordinator } from '../coordination/index.js';
import { LinkChannel } from '../embed/link-channel.js';
import type { Clock } from '../lib/clock.js';
import { RaftkvError } from '../lib/errors.js';
import { is, optionsCheck, type Rules } from '../lib/options.js';
import { defaultMemberOptions } from '../member/options.js';
import { SimulationClock } from './simulation/clock.js';
import { Links, type NetworkFaults, perfectNetwork } from './simulation/links.js';
import { Network } from './simulation/network.js';
import { SeededRandom } from './simulation/random.js';
import { Machine, Scheduler } from './simulation/scheduler.js';
import { TestMember } from './test-member.js';

/**
 * An error of a test cluster.
 *
 * | code              | meaning                                                                   |
 * |-------------------|---------------------------------------------------------------------------|
 * | TESTING_TOO_LONG  | a condition was not fulfilled within the limit of simulated time          |
 * | TESTING_BAD_CALL  | an unknown member or option, or two concurrent calls that advance time    |
 */
export class TestingError extends RaftkvError {
  /** The kind of the error. */
  readonly code: 'TESTING_TOO_LONG' | 'TESTING_BAD_CALL';

  /** @internal */
  constructor(code: TestingError['code'], message: string) {
    super(message);
    this.code = code;
  }
}

/** The options of {@link testCluster}. */
export interface TestClusterOptions {
  /** The number of members. Default: 3. */
  readonly members?: number;
  /** Seed of all random decisions. Default: 1. */
  readonly seed?: number;
  /**
   * The delay and the faults that the network applies to every request and response between
   * members. By default, the mean delay is 1 ms, and no message is lost or duplicated.
   */
  readonly network?: {
    /** The mean delay of a message, in milliseconds. */
    readonly meanDelayMs?: number;
    /** The probability that a message is lost, from 0 to 1. */
    readonly loss?: number;
    /** The probability that a message arrives twice, from 0 to 1. */
    readonly duplication?: number;
  };
  /** In milliseconds. Default: 1000, as in a real member. */
  readonly electionTimeoutMs?: number;
  /** In milliseconds. Default: 100, as in a real member. */
  readonly heartbeatIntervalMs?: number;
  /** Called with a line of text for every simulated event. Use it for debugging. */
  readonly trace?: (line: string) => void;
}

const CLUSTER: Rules<TestClusterOptions> = {
  members: is.integerFrom(1),
  seed: is.integer,
  network: is.object,
  electionTimeoutMs: is.positive,
  heartbeatIntervalMs: is.positive,
  trace: is.function,
};
const NETWORK: Rules<NonNullable<TestClusterOptions['network']>> = {
  meanDelayMs: is.number,
  loss: is.number,
  duplication: is.number,
};

/** The options of the calls that let time pass until something happens. */
export interface TimeLimit {
  /**
   * The call rejects with `TESTING_TOO_LONG` after this many simulated milliseconds. Default:
   * 60,000.
   */
  readonly limitMs?: number;
}

const badCall = (problem: string) => new TestingError('TESTING_BAD_CALL', problem);
const checkOptions = optionsCheck(badCall);

function timeLimitMs(options: TimeLimit = {}): number {
  checkOptions('a wait', options, { limitMs: is.number });
  return options.limitMs ?? LIMIT_MS;
}

/** Selects a member by its position (0, 1, ...) or by its name (`n1`, `n2`, ...). */
export type MemberName = number | string;

/** The default for `TimeLimit.limitMs`, in simulated milliseconds. */
const LIMIT_MS = 60_000;
const CLUSTER_ID = 0xc0ff_ee00_0000_0001n;
const FIRST_MEMBER_ID = 0x8e9e_05c5_2164_6900n;

/**
 * A cluster that runs in memory. Its members use the real consensus, state machine, storage formats
 * and services, but time, disks and the network are simulated. A seed determines all random
 * decisions. Time passes only during advance(), run(), until() and settle(). A request to the
 * cluster therefore hangs forever if you await it directly instead of passing it to run().
 */
export class TestCluster implements AsyncDisposable {
  /** Simulated time. Give it to application code that waits or measures time. */
  readonly clock: Clock;
  readonly #random: SeededRandom;
  readonly #scheduler: Scheduler;
  readonly #links: Links;
  readonly #members: readonly TestMember[];
  readonly #coordinators = new Set<Coordinator>();
  readonly #clients = new Set<ClusterClient>();
  #isRunning = false;
  #isClosed = false;
  #made = 0;

  private constructor(options: TestClusterOptions) {
    checkOptions('testCluster', options, CLUSTER);
    const { members = 3, seed = 1, network, trace } = options;
    checkOptions('network', network, NETWORK);
    this.#random = new SeededRandom(BigInt(seed));
    this.#scheduler = new Scheduler(this.#random.fork('scheduler'), trace);
    this.clock = new SimulationClock(this.#scheduler);
    const faults: NetworkFaults = { ...perfectNetwork, ...network };
    this.#links = new Links(members, this.#random.fork('network'), faults);
    this.#members = this.#build(members, options);
  }

  /**
   * Starts the members and waits for the first leader.
   * @internal
   */
  static async start(options: TestClusterOptions): Promise<TestCluster> {
    const cluster = new TestCluster(options);
    for (const member of cluster.#members) member.boot();
    await cluster.settle();
    return cluster;
  }

  #build(count: number, options: TestClusterOptions): TestMember[] {
    const scheduler = this.#scheduler;
    const defaults = defaultMemberOptions.raft;
    const {
      electionTimeoutMs = defaults.electionTimeoutMs,
      heartbeatIntervalMs = defaults.heartbeatIntervalMs,
    } = options;
    const raft = { ...defaults, electionTimeoutMs, heartbeatIntervalMs };
    const network = new Network({ scheduler, links: this.#links, silenceMs: electionTimeoutMs });
    const machines = Array.from(
      { length: count },
      (_, index) => new Machine(index, `n${index + 1}`),
    );
    const memberIdFor = ({ index }: Machine): bigint => FIRST_MEMBER_ID + BigInt(index);
    const initialMembers = machines.map((machine) => ({
      id: memberIdFor(machine),
      name: '',
      peerURLs: [`http://${machine.name}:2380`],
      clientURLs: [],
      isLearner: false,
    }));
    return machines.map((machine) => {
      const { name } = machine;
      const memberId = memberIdFor(machine);
      const identity = { memberId, clusterId: CLUSTER_ID, name, clientURLs: [], initialMembers };
      return new TestMember({
        machine,
        options: { ...defaultMemberOptions, ...identity, raft },
        scheduler,
        network,
        random: this.#random.fork(name),
      });
    });
  }

  /** Names of all members. */
  get members(): readonly string[] {
    return this.#members.map(({ name }) => name);
  }

  /** Simulated milliseconds since the start of the cluster. */
  get now(): number {
    return this.#scheduler.nowMs;
  }

  /**
   * The name of the leader with the highest term, or undefined if no member considers itself
   * leader.
   */
  leader(): string | undefined {
    const leaders = this.#members.filter(({ member }) => member?.status().role === 'leader');
    return leaders.sort((a, b) => (b.member?.term ?? 0) - (a.member?.term ?? 0))[0]?.name;
  }

  /**
   * Creates a coordinator. If `member` is given, the coordinator uses only that member, like an
   * application with an embedded member. Otherwise it uses all members, like a client that connects
   * over the network.
   */
  coordinator(member?: MemberName, options: CoordinatorOptions = {}): Coordinator {
    const client = this.#connect(member);
    const random = this.#fork('coordinator');
    const host = member === undefined ? 'client' : this.#member(member).name;
    const coordinator = createCoordinator({
      ...options,
      client,
      clock: this.clock,
      random,
      process: { host, pid: this.#coordinators.size + 1, unixMs: () => this.now },
      ownsClient: true,
    });
    this.#coordinators.add(coordinator);
    return coordinator;
  }

  /** A client for the API of etcd. */
  client(member?: MemberName): ClusterClient {
    const client = this.#connect(member);
    this.#clients.add(client);
    return client;
  }

  /**
   * Disconnects the given groups of members from each other. All unlisted members form one
   * additional group.
   */
  partition(...groups: readonly (readonly MemberName[])[]): void {
    const groupByMember = this.#members.map(() => groups.length);
    for (const [number, group] of groups.entries()) {
      for (const name of group) groupByMember[this.#position(name)] = number;
    }
    for (const [from, group] of groupByMember.entries()) {
      for (const [to, other] of groupByMember.entries()) {
        if (group === other) this.#links.repair(from, to);
        else this.#links.cut(from, to);
      }
    }
  }

  /** Restores all connections. */
  heal(): void {
    this.#links.repairAll();
  }

  /**
   * Stops a member as if its power had failed, so writes that were not synced may be lost. The
   * clients of the member get a connection error.
   */
  crash(member: MemberName): void {
    const found = this.#member(member);
    if (!found.isUp) throw badCall(`${found.name} is down already`);
    found.crash();
  }

  /**
   * Restarts a crashed member from the data that is left on its disk. The member is ready a few
   * simulated milliseconds later.
   */
  restart(member: MemberName): void {
    const found = this.#member(member);
    if (found.isUp) throw badCall(`${found.name} is up already`);
    found.boot();
  }

  /** Advances simulated time by `ms`, and runs all events that are due during that time. */
  async advance(ms: number): Promise<void> {
    if (!Number.isFinite(ms) || ms < 0) throw badCall(`cannot advance the time by ${ms} ms`);
    await this.#drive(ms, () => false);
  }

  /**
   * Advances time until `work` is settled, and returns its result. Rejects with TESTING_TOO_LONG if
   * that takes more than `limitMs` of simulated time (default 60,000).
   */
  async run<T>(work: Promise<T>, options?: TimeLimit): Promise<T> {
    const limitMs = timeLimitMs(options);
    let isSettled = false;
    const note = () => (isSettled = true);
    work.then(note, note);
    await this.#drive(limitMs, () => isSettled);
    if (!isSettled) {
      throw new TestingError(
        'TESTING_TOO_LONG',
        `the promise has not settled within ${limitMs} ms of virtual time`,
      );
    }
    return work;
  }

  /**
   * Advances time until `holds` returns true. Rejects with TESTING_TOO_LONG if that takes more than
   * `limitMs` of simulated time.
   */
  async until(holds: () => boolean, options?: TimeLimit): Promise<void> {
    const limitMs = timeLimitMs(options);
    if (!(await this.#drive(limitMs, holds))) {
      throw new TestingError(
        'TESTING_TOO_LONG',
        `the condition was not met within ${limitMs} ms of virtual time`,
      );
    }
  }

  /**
   * Advances time until there is a leader, and all running members that it can reach have become
   * its followers.
   */
  async settle(options?: TimeLimit): Promise<void> {
    await this.until(() => this.#isSettled(), options);
  }

  /**
   * Closes all coordinators without waiting for their work, and then stops the cluster.
   * Calling it again has no effect.
   */
  async close(): Promise<void> {
    if (this.#isClosed) return;
    this.#isClosed = true;
    const closing = Promise.all(
      [...this.#coordinators].map((coordinator) => coordinator.close({ force: true })),
    );
    for (const client of this.#clients) client.close();
    if (!this.#isRunning) await this.run(closing);
    for (const member of this.#members) if (member.isUp) member.crash();
  }

  /** Calls {@link TestCluster.close}. */
  [Symbol.asyncDispose](): Promise<void> {
    return this.close();
  }

  async #drive(ms: number, done: () => boolean): Promise<boolean> {
    if (this.#isRunning) {
      throw badCall('another call is already advancing the virtual time: await that call first');
    }
    this.#isRunning = true;
    try {
      const endMs = this.now + ms;
      if (await this.#scheduler.run(endMs, done)) return true;
      // The scheduler stops early if no event is left, as when all members are down.
      if (Number.isFinite(endMs)) this.#scheduler.nowMs = Math.max(this.now, endMs);
      return done();
    } finally {
      this.#isRunning = false;
    }
  }

  #isSettled(): boolean {
    const name = this.leader();
    const leader = name === undefined ? undefined : this.#member(name);
    const led = leader?.member;
    if (!leader || !led?.consensus.hasCommittedInTerm()) return false;
    const index = this.#members.indexOf(leader);
    const hearing = this.#members.filter(
      (_, other) => !this.#links.isCut(index, other) && !this.#links.isCut(other, index),
    );
    if (2 * hearing.filter(({ isUp }) => isUp).length <= this.#members.length) return false;
    return hearing.every(({ isUp, member }) => {
      if (!isUp) return true;
      return (
        member !== null &&
        member.status().leaderId === leader.id &&
        member.consensus.lastApplied >= led.consensus.readIndex
      );
    });
  }

  #connect(member: MemberName | undefined): ClusterClient {
    if (this.#isClosed) throw badCall('the cluster is closed');
    const reachable = member === undefined ? this.#members : [this.#member(member)];
    const { clock } = this;
    const channels = reachable.map(
      ({ name, link }) => new LinkChannel(link, { endpoint: name, clock }),
    );
    return new ClusterClient(channels, { clock, random: this.#fork('client') });
  }

  #fork(name: string): SeededRandom {
    return this.#random.fork(`${name} ${++this.#made}`);
  }

  #member(name: MemberName): TestMember {
    return this.#members[this.#position(name)] as TestMember;
  }

  #position(name: MemberName): number {
    const position = typeof name === 'number' ? name : this.members.indexOf(name);
    if (Number.isInteger(position) && position >= 0 && position < this.#members.length) {
      return position;
    }
    throw badCall(`there is no member ${name}; the members are ${this.members.join(', ')}`);
  }
}
