import type { LifecyclePorts } from '../../../src/lifecycle/ports.js';
import type { Discovery } from '../../../src/lifecycle/survey.js';
import type { Member } from '../../../src/member/member.js';
import { perfectNetwork } from '../../../src/testing/simulation/links.js';
import { TestRandom } from '../../support/random.js';
import { findLeader, raftOf } from '../inspect.js';
import { ObservedNetwork, type ObservedNetworkOptions } from '../observed-network.js';
import { type RunOptions, Timeline } from '../timeline.js';
import { Addresses } from './addresses.js';
import { Clusters, MemberProcess } from './clusters.js';
import { ObservedLinks } from './conditions.js';
import type { Limit } from './limits.js';
import { drawProfile, type Profile } from './profile.js';
import { Replica } from './replica.js';

const MAX_REPLICAS = 14;

export interface WorldOptions extends RunOptions {
  /** Replaces values that the seed has drawn. */
  readonly profile?: Partial<Profile>;
  /** False if disks forget what they have stored, so that Raft's invariants cannot hold. */
  readonly checksConsensus?: boolean;
  /** Builds a bug into each process. */
  readonly mutatePorts?: (ports: Ports, replica: Replica) => Ports;
}

export type Ports = LifecyclePorts<Member>;

/** A bug in what a process sees of the others. */
export function mutateDiscovery(
  mutate: (discovery: Discovery, replica: Replica) => Partial<Discovery>,
): NonNullable<WorldOptions['mutatePorts']> {
  return (ports, replica) => {
    const discovery = (signal: AbortSignal): Discovery => {
      const original = ports.network.discovery(signal);
      return { ...original, ...mutate(original, replica) };
    };
    return { ...ports, network: { ...ports.network, discovery } };
  };
}

/** Simulated replicas that manage their cluster themselves, controlled by a seed. */
export class World extends Timeline {
  readonly profile: Profile;
  readonly checksConsensus: boolean;
  readonly links: ObservedLinks;
  readonly network: ObservedNetwork;
  readonly addresses: Addresses;
  readonly clusters: Clusters;
  /** The replicas that exist, whether they run or not. */
  replicas: Replica[] = [];
  /** The `--voters` with which replicas start. */
  votersOption: number;
  /** The only replica that starts with another `--voters`, by mistake. */
  misconfigured: { readonly replica: Replica; readonly voters: number } | null = null;
  /** How many voters have remained when others left before the cluster had stored a number. */
  votersBeforeSetting: number | null = null;
  /** Each number of voters that an operator has chosen so far. */
  readonly askedVoters: Set<number>;
  /** Called with everything that is counted, such as each log message. */
  onCounted: (what: string) => void = () => undefined;
  /** Whether a process may fail with this error. It is then started again. */
  isExpected: (replica: Replica, error: Error) => boolean = () => false;
  /** The known limits that this run has met. */
  readonly accepted = new Set<Limit>();
  /** Positions in the network that no replica has. */
  readonly #freeIndexes = Array.from({ length: MAX_REPLICAS }, (_, index) => index);
  #created = 0;

  constructor(
    override readonly options: WorldOptions,
    draw = (random: TestRandom) => drawProfile(random.fork('profile')),
  ) {
    super(options);
    const { scheduler, random } = this;
    this.profile = { ...draw(new TestRandom(random.seed)), ...options.profile };
    scheduler.note(JSON.stringify(this.profile));
    const { network, voters } = this.profile;
    this.checksConsensus = options.checksConsensus ?? true;
    this.votersOption = voters;
    this.askedVoters = new Set([voters]);
    this.links = new ObservedLinks(scheduler, MAX_REPLICAS, random.fork('network'), network);
    this.addresses = new Addresses(this);
    this.clusters = new Clusters(this);
    const processOf = (machine: unknown) => machine as MemberProcess;
    const observer: ObservedNetworkOptions['observer'] = {
      onRequest: (from, ...request) =>
        processOf(from).cluster.invariants.onRequest(processOf(from), ...request),
      onReply: (from, ...reply) =>
        processOf(from).cluster.invariants.onReply(processOf(from), ...reply),
    };
    this.network = new ObservedNetwork({
      scheduler,
      links: this.links,
      silenceMs: this.profile.raft.electionTimeoutMs,
      accepts: (from, to) =>
        processOf(to).connections?.handshake.checkRequest(processOf(from).id) === null,
      ...(this.checksConsensus && { observer }),
    });
    if (!this.checksConsensus) return;
    scheduler.afterEvent = (machine) => {
      if (!(machine instanceof MemberProcess) || machine.member === null) return;
      machine.cluster.invariants.check(machine, raftOf(machine.member));
      this.clusters.check(machine);
    };
  }

  override count(what: string): void {
    super.count(what);
    this.onCounted(what);
  }

  /** Records that a check has made an exception. Each limit counts once in a run. */
  accept(limit: Limit): void {
    if (this.accepted.has(limit)) return;
    this.accepted.add(limit);
    this.scheduler.note(`accepted limit: ${limit}`);
    this.count(`accepted limit: ${limit}`);
  }

  /** The replicas that are not about to be deleted. */
  get wanted(): Replica[] {
    return this.replicas.filter(({ isDoomed }) => !isDoomed);
  }

  /** This many replicas are enough for any number of voters that was requested. */
  get enoughReplicas(): number {
    return Math.max(...this.askedVoters);
  }

  get machines(): Replica[] {
    return this.replicas;
  }

  get leader(): Replica | undefined {
    return findLeader(this.replicas);
  }

  /** Creates the first replicas. They have their addresses at once, as static members need. */
  addListed(withinMs: number): Replica[] {
    const replicas = this.add(this.profile.replicas, withinMs);
    for (const replica of replicas) this.addresses.assign(replica);
    return replicas;
  }

  untilReady(replicas = this.replicas): Promise<void> {
    return this.until('ready replicas', () => replicas.every(({ isReady }) => isReady));
  }

  /** Creates replicas with new names and empty disks, as far as there is room, and starts them. */
  add(count: number, withinMs = 0): Replica[] {
    return this.#freeIndexes.splice(0, count).map((index) => {
      const replica = new Replica(this, index, `r${++this.#created}`);
      this.replicas.push(replica);
      replica.bootAfter(this.random.real(0, withinMs));
      return replica;
    });
  }

  /** Deletes a replica permanently, with its data. */
  delete(replica: Replica): void {
    if (!this.replicas.includes(replica)) return;
    replica.isDoomed = true;
    replica.crash('power');
    replica.loseData();
    this.addresses.release(replica);
    this.replicas = this.replicas.filter((other) => other !== replica);
    this.#freeIndexes.push(replica.index);
  }

  /** Ends all faults. Replicas that are down stay so until `launch`. */
  heal(): void {
    const { links, addresses } = this;
    this.scheduler.note('healed');
    this.phase = 'healed';
    links.repairAll();
    links.faults = perfectNetwork;
    addresses.faults = { ...addresses.faults, omission: 0, failure: 0 };
    for (const replica of this.replicas) {
      replica.hiddenUrls.clear();
      replica.diskHang.set(false);
      replica.isHeldDown = false;
      replica.resume();
    }
  }

  launch(): void {
    for (const replica of this.replicas) replica.launch();
  }
}
