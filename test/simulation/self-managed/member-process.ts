import type { Member } from '../../../src/member/member.js';
import type { LogEntry } from '../../../src/raft/messages.js';
import { Machine } from '../../../src/testing/simulation/scheduler.js';
import { DurableLog } from '../durable-log.js';
import type { Cluster } from './clusters.js';
import { Condition } from './conditions.js';
import type { Connections } from './connections.js';
import type { Replica } from './replica.js';
import type { World } from './world.js';

/**
 * One member id, over all its incarnations. A replica runs several of them, one after the other.
 * For the scheduler and the network each is a machine, which crashes and pauses with its replica.
 */
export class MemberProcess extends Machine {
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
    public cluster: Cluster,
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
