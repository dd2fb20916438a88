import { FIRST_ENTRY } from '../../../src/backup/format/conversion.js';
import type { NewIdentity } from '../../../src/lifecycle/decision.js';
import type { Member } from '../../../src/member/member.js';
import type { Configuration, LogEntry } from '../../../src/raft/messages.js';
import { DurableLog } from '../durable-log.js';
import { beforeApply, raftOf } from '../inspect.js';
import { Invariants, isMajority } from '../invariants.js';
import { PausableMachine } from '../machine.js';
import { Oracle } from '../oracle.js';
import { assertInvariant } from '../violation.js';
import { checkChange } from './changes.js';
import { writeAndRead } from './clients.js';
import { Condition } from './conditions.js';
import type { Connections } from './connections.js';
import type { Replica } from './replica.js';
import type { World } from './world.js';

/** What discovery has shown to a replica: the others, each with its member at that time. */
type Sight = ReadonlyMap<Replica, MemberProcess | null>;

/**
 * One member id, over all its incarnations. A replica runs several of them, one after the other.
 * For the scheduler and the network each is a machine, which crashes and pauses with its replica.
 */
export class MemberProcess extends PausableMachine {
  readonly disk = new DurableLog(() => this.replica.volume.files);
  /** Null until it has read its disk, and after its end. */
  member: Member | null = null;
  /** It is faulty while it is down or paused. */
  readonly condition: Condition;
  /** Its latest process was asked to stop. */
  isStopping = false;
  /** It has stopped, and knows that the cluster does not need its data. */
  hasLeft = false;
  /** It cannot start any more. */
  isDamaged = false;
  /** The cluster may know its id from an earlier start, with a disk that is gone. */
  reusesId = false;
  /** What its disk held before its last repair: the revision, and the entries after it. */
  beforeRepair: { readonly revision: number; readonly entries: readonly LogEntry[] } | null = null;
  /** An operator has asked for a repair, which has not begun yet. */
  isRepairDue = false;
  /** Null while it is down. */
  connections: Connections | null = null;

  constructor(
    private readonly world: World,
    readonly replica: Replica,
    readonly id: bigint,
    /** A repair changes it. */
    public cluster: BootstrappedCluster,
  ) {
    super(replica.index, `${replica.name}/${id.toString(16).slice(0, 4)}`);
    this.condition = new Condition(world.scheduler);
    this.condition.set(true);
  }

  /** It was asked to stop, and its data end with it. */
  get isLeaving(): boolean {
    return this.isStopping && this.world.profile.isTemporary;
  }

  override start(): void {
    super.start();
    this.condition.set(false);
    this.isStopping = false;
  }

  override crash(): void {
    super.crash();
    this.condition.set(true);
  }
}

/** A cluster that a replica has bootstrapped. Until it commits an entry, it is only an attempt. */
export class BootstrappedCluster {
  readonly id: bigint;
  readonly invariants: Invariants;
  readonly oracle: Oracle;
  readonly processes = new Map<bigint, MemberProcess>();
  /** The replicas that have started as its first voters, with what they had last discovered. */
  readonly initialMembers = new Map<Replica, Sight>();
  readonly #first: Configuration;
  readonly firstRevision: number;
  readonly removedByHand = new Set<bigint>();
  /** The revision of the backup that it was restored from, or 0 if it began empty. */
  backupRevision = 0;
  /** The cluster that a repair has replaced by this one, and the reverse. */
  parent: BootstrappedCluster | null = null;
  child: BootstrappedCluster | null = null;
  checkedChanges = 0;
  elections = 0;

  constructor({ scheduler }: World, identity: NewIdentity) {
    const { clusterId, initialMembers, firstRevision = 1 } = identity;
    this.id = clusterId;
    this.invariants = new Invariants((violation) => scheduler.fail(violation));
    this.oracle = new Oracle(scheduler, 1, firstRevision);
    this.#first = { voters: initialMembers.map(({ id }) => id), learners: [] };
    this.firstRevision = firstRevision;
  }

  /** The index after which its log begins. */
  get firstIndex(): number {
    return this.backupRevision === 0 ? 0 : FIRST_ENTRY.index;
  }

  get latestDescendant(): BootstrappedCluster {
    return this.child?.latestDescendant ?? this;
  }

  /**
   * Even a parent that was only cut off, and has kept serving, must stay below the first revision.
   */
  checkRaise(): void {
    const used = this.parent?.oracle.model.revision ?? 0;
    const text = `a repair begins at revision ${this.firstRevision}, after ${used}`;
    assertInvariant(this.firstRevision > used, 'rising revisions', text);
  }

  /** The latest committed configuration. */
  get configuration(): Configuration {
    return this.invariants.committedChanges.at(-1)?.configuration ?? this.#first;
  }

  /** Its members whose data directories exist. */
  get remaining(): MemberProcess[] {
    return [...this.processes.values()].filter((process) => process.replica.process === process);
  }

  /**
   * Whether the members with data, apart from those of `lost`, are a majority of the committed
   * configuration and of every later one that a running member has.
   */
  hasMajority(...lost: Replica[]): boolean {
    const remaining = this.remaining.filter(
      (survivor) => !survivor.isDamaged && !lost.includes(survivor.replica),
    );
    const committedIndex = this.invariants.committedChanges.at(-1)?.index ?? 0;
    const later = remaining
      .flatMap(({ member }) => (member ? raftOf(member).log : []))
      .filter(({ configurationIndex }) => configurationIndex > committedIndex);
    return [this, ...later].every(({ configuration }) =>
      isMajority(configuration, (voter) => remaining.some(({ id }) => id === voter)),
    );
  }
}

/**
 * All clusters that the replicas have bootstrapped, and the invariants of bootstraps and of
 * changes.
 */
export class Clusters {
  /** The clusters that have committed an entry, in the order of their first commits. */
  readonly established: BootstrappedCluster[] = [];
  readonly #all = new Map<bigint, BootstrappedCluster>();
  readonly #sights = new Map<Replica, Sight>();

  constructor(private readonly world: World) {}

  /** The clusters of which a replica has entries. No replica abandons them. */
  get withData(): BootstrappedCluster[] {
    return [...this.#all.values()].filter(({ remaining, firstIndex }) =>
      remaining.some(({ disk }) => disk.lastIndex > firstIndex),
    );
  }

  onDiscovered(replica: Replica, urls: readonly string[]): void {
    const seen = urls.flatMap((url) => this.world.addresses.at(url) ?? []);
    this.#sights.set(replica, new Map(seen.map((other) => [other, other.process])));
  }

  /** Called when a replica has bootstrapped or joined a cluster. */
  enter(replica: Replica, identity: NewIdentity): BootstrappedCluster {
    const cluster =
      this.#all.get(identity.clusterId) ?? new BootstrappedCluster(this.world, identity);
    this.#all.set(identity.clusterId, cluster);
    if (identity.initialMembers.length > 0 && this.world.checksConsensus) {
      const hasSeenOther = [...replica.seenClusters].some((id) => id !== identity.clusterId);
      const text = `${replica.name} bootstraps a cluster, although it has seen another one`;
      const isAllowed = !hasSeenOther || this.established.includes(cluster);
      this.world.guard(() => assertInvariant(isAllowed, 'one cluster', text));
      cluster.initialMembers.set(replica, this.#sights.get(replica) ?? new Map());
    }
    return cluster;
  }

  /** Checks the entries that a member applies, and passes them to the oracle. */
  observe(process: MemberProcess, member: Member): void {
    if (member.clusterId !== process.cluster.id) this.#onRepaired(process, member);
    const { invariants, oracle } = process.cluster;
    beforeApply(member, (lastApplied, entries) =>
      this.world.guard(() => {
        invariants.onApply(process, raftOf(member), lastApplied, entries);
        oracle.apply(entries);
      }),
    );
  }

  #onRepaired(process: MemberProcess, member: Member): void {
    const { memberId, clusterId, revision: firstRevision } = member;
    const { cluster: parent, beforeRepair } = process;
    const members = { initialMembers: member.members(), joinedMembers: [] };
    const child = new BootstrappedCluster(this.world, {
      memberId,
      clusterId,
      firstRevision,
      ...members,
    });
    child.oracle.inherit(parent.oracle, beforeRepair!.revision, beforeRepair!.entries);
    [child.parent, parent.child, process.cluster] = [parent, child, child];
    parent.processes.delete(memberId);
    child.processes.set(memberId, process);
    this.#all.set(clusterId, child);
    this.established.push(child);
    this.world.guard(() => child.checkRaise());
  }

  /** Called after each event of a member. */
  check(process: MemberProcess): void {
    const { cluster } = process;
    const { changes, highestCommit, leaders } = cluster.invariants;
    while (cluster.checkedChanges < changes.length) {
      const { index, configuration } = changes[cluster.checkedChanges++]!;
      const before = raftOf(process.member as Member).log.configurationAt(index - 1);
      this.world.count('change: appended');
      checkChange(this.world, process, before, configuration);
    }
    if (cluster.elections < leaders.size) {
      cluster.elections = leaders.size;
      // Others may still follow the former leader.
      void writeAndRead(this.world, process.replica, () => this.world.replicas);
    }
    if (highestCommit <= cluster.firstIndex || this.established.includes(cluster)) return;
    for (const earlier of this.established) this.#checkBootstrap(cluster, earlier);
    this.established.push(cluster);
    this.world.count(
      this.established.length === 1 ? 'cluster: bootstrapped' : 'cluster: bootstrapped again',
    );
  }

  /**
   * A second cluster (split brain) is acceptable only if discovery has hidden the first one from
   * its initial members, or if all data of the first one are gone.
   */
  #checkBootstrap(cluster: BootstrappedCluster, earlier: BootstrappedCluster): void {
    const { remaining } = earlier;
    for (const [replica, sight] of cluster.initialMembers) {
      for (const [other, processThen] of sight) {
        const wasMember = processThen !== null && remaining.includes(processThen);
        const isRival =
          other !== replica && earlier.initialMembers.get(other)?.has(replica) === true;
        const isStillMember = other.process?.cluster === earlier;
        assertInvariant(
          !wasMember && !(isRival && isStillMember && !earlier.initialMembers.has(replica)),
          'one cluster',
          `${replica.name} has bootstrapped a cluster, although it has discovered ${other.name}`,
        );
      }
    }
    if (remaining.length > 0) this.world.accept('discovery has hidden a cluster');
    assertInvariant(
      remaining.length > 0 || cluster.firstRevision > earlier.oracle.model.revision,
      'rising revisions',
      `a new cluster begins at revision ${cluster.firstRevision}`,
    );
  }
}
