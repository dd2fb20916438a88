import type { Member } from '../../../src/member/member.js';
import type { LogEntry } from '../../../src/raft/messages.js';
import type { PeerAddress } from '../../../src/raft/ports.js';
import { isReplacedBy } from '../../../src/raft/timeline.js';
import { Machine } from '../../../src/testing/simulation/scheduler.js';
import { DurableLog } from '../durable-log.js';
import type { Cluster } from './clusters.js';
import { Condition } from './conditions.js';
import type { Replica } from './replica.js';
import type { World } from './world.js';

/**
 * One member id, over all its incarnations. A replica runs several of them, one after the other.
 * For the scheduler and the network each is a machine, which crashes and pauses with its replica.
 */
export class MemberProcess extends Machine {
  readonly disk = new DurableLog(() => this.replica.files);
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
  /** As in PeerNetwork: from the list of members, and from discovery. */
  listed: readonly PeerAddress[] = [];
  found: readonly PeerAddress[] = [];
  /** The peers with which it has a connection, and the incarnations of both at that time. */
  readonly #connections = new Map<MemberProcess, string>();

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

  /** Whether a request of `from` reaches this member. A model of the checks in src/transport. */
  accepts(from: MemberProcess): boolean {
    if (from.member === null || this.member === null) return false;
    if (isReplacedBy(from.member.incarnations.timeline, this.member.incarnations.timeline)) {
      if (from.#hasAddressOf(this)) this.#tell(from, 'onReplaced');
      return false;
    }
    if (from.cluster !== this.cluster) return false;
    const isConnected = this.#connections.get(from) === `${this.boot} ${from.boot}`;
    if (this.member.removedIds.has(from.id)) {
      const isTold = from.#hasAddressOf(this) && this.member.incarnations.hasLeader;
      if (isConnected || isTold) this.#tell(from, 'onRemoved');
      return false;
    }
    if (isConnected) return true;
    if (!from.#canDial(this) && !this.#canDial(from)) return false;
    this.#connections.set(from, `${this.boot} ${from.boot}`);
    from.#connections.set(this, `${from.boot} ${this.boot}`);
    return true;
  }

  #tell(caller: MemberProcess, event: 'onRemoved' | 'onReplaced'): void {
    const { links, scheduler } = this.world;
    const [delayMs] = links.fate(this.index, caller.index, scheduler.nowMs);
    if (delayMs === undefined) return;
    scheduler.afterOn(caller, caller.boot, delayMs, event, () => caller.member?.[event]());
  }

  #urlsOf(peer: bigint): readonly string[] | undefined {
    const isPeer = ({ id }: PeerAddress): boolean => id === peer;
    return (this.found.find(isPeer) ?? this.listed.find(isPeer))?.peerURLs;
  }

  #hasAddressOf({ id, replica }: MemberProcess): boolean {
    return this.#urlsOf(id)?.includes(replica.url) === true;
  }

  #canDial(to: MemberProcess): boolean {
    return this.#hasAddressOf(to) && to.#knowsOf(this);
  }

  /** A member that does not know a caller asks its peers for the members. */
  #knowsOf({ id }: MemberProcess): boolean {
    const { addresses, links } = this.world;
    const isListedAt = (url: string): boolean => {
      const peer = addresses.at(url)?.process;
      if (peer?.cluster !== this.cluster || peer.status !== 'up') return false;
      if (links.isCut(this.index, peer.index) || links.isCut(peer.index, this.index)) return false;
      return peer.member?.members().some((member) => member.id === id) === true;
    };
    const peers = [...this.listed, ...this.found];
    return peers.some((peer) => peer.id === id || peer.peerURLs.some(isListedAt));
  }
}
