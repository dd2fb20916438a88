import { AlarmType } from '../../kv/alarms.js';
import { decodePublication } from '../../kv/commands.js';
import { isSuperseded } from '../../kv/members.js';
import { formatId } from '../../lib/ids.js';
import { allMemberIds, statusRequest } from '../../raft/messages.js';
import { HEARTBEATS_BEFORE_ELECTION, type RaftNode } from '../../raft/node.js';
import type { PeerClient } from '../../raft/ports.js';
import type { Introduction } from '../../rpc/generated/raftkv.raft.js';
import type { Incarnation } from '../../rpc/generated/raftkv.store.js';
import type { IncarnationRecord, RaftStoreOnDisk } from '../../storage/raft-store.js';
import type { MemberContext } from '../context.js';
import type { Environment } from '../environment.js';
import { MemberError } from '../errors.js';
import { type ClusterIdentity, isSameCluster, relate, type Timeline } from './cluster-identity.js';
import type { KnownMembers } from './known-members.js';

/** What two members tell each other about themselves when a connection opens. */
export type PeerCredentials = Pick<
  Introduction,
  'clusterId' | 'timeline' | 'fromId' | 'incarnation' | 'knownIncarnation' | 'hasLeader' | 'toName'
>;

/**
 * A leader that was paused or cut off believes for about one election timeout that it still leads.
 * One caller alone must therefore claim a leader for this many election timeouts.
 */
const CLAIM_TIMEOUTS = 3;

type Store = Pick<
  RaftStoreOnDisk,
  'incarnations' | 'saveIncarnations' | 'timeline' | 'saveTimeline'
>;

/**
 * The cluster to which a member belongs, and the incarnation in which it runs. An incarnation is
 * one run of a member on its data directory.
 *
 * A member whose data directory was emptied, or restored from an older copy, has forgotten votes
 * and entries that it has acknowledged. If a directory is copied while it is in use, the same
 * member can vote twice.
 *
 * Invariant: if a peer knows a later incarnation of a member than the one that is running, the peer
 * and the member exchange no consensus messages.
 *
 * To ensure this, each incarnation of a member has a number and a random id, which the member
 * publishes to the cluster (runPublisher). When two members connect, each sends its own incarnation
 * and the latest incarnation that it knows of the other member. A member that learns of a later
 * incarnation of itself stops. A peer can be wrong, so the member marks its data directory as
 * permanently refused only if its own log shows the later incarnation.
 *
 * The member records its incarnation number in the data directory just before publishing it. The
 * next incarnation that starts from this directory therefore has a higher number than the cluster
 * knows, and is accepted. A member with an old directory is stopped before it publishes, and
 * records nothing. However often it restarts, its number never catches up with the published
 * number.
 */
export class MemberIdentity implements ClusterIdentity {
  readonly clusterId: bigint;
  readonly incarnation: Incarnation;
  /** The first caller that has claimed a leader in `stopIfSecondCluster`, and when it did. */
  #claim: { readonly fromId: bigint; readonly at: number } | null = null;

  constructor(
    private readonly context: MemberContext,
    /**
     * Stores the incarnation and the timeline beside the term and the vote, so that they are lost
     * together or not at all.
     */
    private readonly store: Store,
    private readonly node: Pick<RaftNode, 'abstainDuring' | 'halt' | 'fail' | 'onDivergedCluster'>,
    private readonly knownMembers: KnownMembers,
    /** Stops the member permanently. */
    private readonly leave: (reason: MemberError) => void,
    /** Called when a peer has diverged: its log has entries that the cluster's log lacks. */
    private readonly onDivergence: (peer: bigint) => void,
  ) {
    const id = BigInt(context.random.below(2 ** 48 - 1));
    this.clusterId = context.clusterId;
    this.incarnation = { number: store.incarnations.published + 1, id };
  }

  /**
   * The timeline of this member. While the cluster has no timeline ID, each member proposes one
   * (runPublisher), and the first committed proposal wins. A member takes the ID only from an
   * applied entry or a snapshot, because an entry that is not committed can be replaced. The ID is
   * then stored beside the log, and never changes.
   */
  get timeline(): Timeline {
    const { store } = this;
    const applied = this.context.kv().timeline;
    const { id, origin } = store.timeline.id === 0n ? applied : store.timeline;
    const isOpen = id === 0n && origin === 0n && store.incarnations.published === 0;
    return { id, origin, isOpen, ancestors: applied.ancestors };
  }

  /** Saves the timeline beside the Raft log, once the key space has a timeline ID. */
  saveTimeline(): void {
    const { kv, logger } = this.context;
    const { timeline } = kv();
    if (this.store.timeline.id !== 0n || timeline.id === 0n) return;
    logger.info({ timelineId: formatId(timeline.id) }, 'learned the timeline id of the cluster');
    this.store.saveTimeline(timeline).catch((error: unknown) => this.node.fail(error));
  }

  /**
   * The reason why this member must not take part in consensus, judging by its own data, or null if
   * it may take part.
   */
  get refusal(): MemberError | null {
    const { memberId } = this.context;
    const isLate = isSuperseded(this.incarnation, this.latestIncarnation(memberId));
    return isLate || this.store.incarnations.isRefused
      ? refusalError(this.store.incarnations)
      : null;
  }

  /** Whether this incarnation is in the applied member list. */
  get isPublished(): boolean {
    const { memberId, members } = this.context;
    return members().find(({ id }) => id === memberId)?.incarnation?.id === this.incarnation.id;
  }

  /**
   * Connects to the peers, so that both sides compare their incarnations. The member takes part in
   * consensus only when every peer has answered or has proved unreachable. This wait does not delay
   * the member's first election, because the calls time out before that election is due.
   */
  connectToPeers(
    peerClient: PeerClient,
    beforeBootstrap: Environment['beforeBootstrap'],
  ): Promise<void> {
    const { memberId, members, heartbeatIntervalMs } = this.context;
    const timeoutMs = HEARTBEATS_BEFORE_ELECTION * heartbeatIntervalMs;
    const request = statusRequest();
    const peers = this.knownMembers.list().filter(({ id }) => id !== memberId);
    const isInitialMember = this.timeline.isOpen && members().length > 0;
    return this.node.abstainDuring(async () => {
      if (isInitialMember) await beforeBootstrap?.();
      await Promise.all(
        peers.map(({ id }) => peerClient.callPeer(id, { originId: memberId, request }, timeoutMs)),
      );
    });
  }

  /**
   * The latest incarnation of `peer` that this member knows of.
   *
   * Incarnations in unapplied entries count too. After a crash, recent entries may stay unapplied
   * until a leader is elected, and an outdated peer must be kept out of that election. Even
   * uncommitted entries are safe to use. A member records each incarnation in its data directory
   * before it proposes the entry, so no entry can make an up-to-date directory look outdated.
   */
  latestIncarnation(peer: bigint): Incarnation | undefined {
    const { consensus, lastApplied } = this.context;
    const { log } = consensus;
    let latest = this.knownMembers.list().find(({ id }) => id === peer)?.incarnation;
    const first = Math.max(log.firstIndex, lastApplied() + 1);
    for (let index = first; index <= log.lastIndex; index++) {
      const published = decodePublication(log.at(index).payload);
      const incarnation = published?.id === peer && published.incarnation;
      if (incarnation && !isSuperseded(incarnation, latest)) latest = incarnation;
    }
    return latest;
  }

  credentialsFor(peer: bigint): PeerCredentials {
    const { clusterId, timeline, incarnation } = this;
    const { memberId: fromId, consensus, kv } = this.context;
    const knownIncarnation = this.latestIncarnation(peer);
    const hasLeader = consensus.hasActiveLeader();
    const toName = kv().member(peer)?.name ?? '';
    return {
      clusterId,
      timeline,
      fromId,
      incarnation,
      knownIncarnation,
      hasLeader,
      toName,
    };
  }

  /**
   * Whether a connection to a peer may be used. This method trusts the peer: a peer that claims to
   * know a later incarnation of this member can make this member stop. The caller must therefore
   * check first that the peer belongs to the cluster.
   */
  accepts(peer: PeerCredentials): boolean {
    const { consensus, logger } = this.context;
    const { fromId, incarnation } = peer;
    const refuse = (message: string): boolean => {
      logger.error({ peer: formatId(fromId) }, message);
      return false;
    };
    if (consensus.isStopped || incarnation === undefined) return false;
    if (!isSameCluster(this, peer)) return refuse('refused a member of another timeline');
    if (isSuperseded(this.incarnation, peer.knownIncarnation)) {
      if (relate(this, peer) === 'same') this.#onLaterIncarnationClaimed(fromId, peer.hasLeader);
      return refuse('refused a peer that knows a later incarnation of this member');
    }
    if (isSuperseded(incarnation, this.latestIncarnation(fromId))) {
      // This member's log contains an entry for a later incarnation of the peer. If the peer
      // nevertheless has a leader, the leader's log must lack that entry, so the two logs have
      // diverged. A leader cannot conclude that, because the peer may be a clone that followed this
      // leader until another clone published its incarnation.
      if (peer.hasLeader && !consensus.isLeader) this.node.onDivergedCluster(fromId);
      return refuse('refused a member, because a later incarnation of it is known');
    }
    return true;
  }

  /**
   * Detects a caller that the cluster has forgotten. Such a caller has this cluster's timeline ID,
   * so it must once have been a member. Yet this member, which is an up-to-date leader, has no
   * record that the caller was ever added or removed. In that case, the method reports the caller
   * to `onDivergence` and returns true.
   */
  reportIfForgotten({ fromId: caller, timeline }: PeerCredentials): boolean {
    const { consensus, kv } = this.context;
    const hasOurData = this.timeline.id !== 0n && this.timeline.id === timeline?.id;
    const isKnown =
      allMemberIds(consensus.configuration).includes(caller) ||
      kv().member(caller) !== undefined ||
      kv().removedMembers.has(caller);
    if (!hasOurData || isKnown || !consensus.knowsRecentCommits()) return false;
    this.onDivergence(caller);
    return true;
  }

  /**
   * Stops this member permanently if it has started a second cluster, because the first one could
   * not reach it at its first start. That is certain only if both clusters have a leader. Call this
   * for each authenticated caller.
   */
  stopIfSecondCluster(caller: Introduction): void {
    const { consensus, clock, electionTimeoutMs } = this.context;
    const { fromId, knownIncarnation, hasLeader } = caller;
    if (!knownIncarnation || consensus.isStopped || relate(this, caller) !== 'unrelated') return;
    if (!hasLeader && this.#claim?.fromId === fromId) this.#claim = null;
    if (!hasLeader || !consensus.hasActiveLeader() || !this.#hasBelongedTo(caller)) return;
    const claimMs = CLAIM_TIMEOUTS * electionTimeoutMs;
    // A caller that has fallen silent must not confirm a claim of much later.
    if (this.#claim && clock.now() > this.#claim.at + 10 * claimMs) this.#claim = null;
    this.#claim ??= { fromId, at: clock.now() };
    const hasLasted = clock.now() >= this.#claim.at + claimMs;
    if (this.#claim.fromId === fromId && !hasLasted) return;
    const text =
      `this member has started a second cluster: ${describeCaller(caller)}. The data directory ` +
      'is kept; see docs/how-to/runbooks.md, "A member has started a second cluster"';
    // The other cluster knows no incarnation of this directory, so later starts report lost data.
    this.#refuse(new MemberError('MEMBER_DATA_LOST', text), 0);
  }

  /** Whether the member that an unrelated cluster expects at this address is this one. */
  #hasBelongedTo({ toId, toName, timeline }: Introduction): boolean {
    const { memberId, name, consensus, selfManagement } = this.context;
    const isFirstRun = this.incarnation.number === 1 && this.timeline.origin === 0n;
    // A rehearsal of a restore can have the IDs and addresses of the original, so it proves less.
    if (toId === memberId) return timeline?.origin === 0n || isFirstRun;
    // A replica gets a new ID when it loses its data, and may get a new name.
    const isAlone = selfManagement !== undefined && consensus.otherVoters.length === 0;
    return isAlone && (toName === name || isFirstRun);
  }

  /**
   * Called whenever `peer` has refused a connection because its cluster has no record of this
   * member (see `reportIfForgotten`). This member may stop as a result.
   */
  onForgottenBy(peer: bigint): void {
    this.node.onDivergedCluster(peer);
  }

  /**
   * Called when a peer claims to know a later incarnation of this member. Stops the member, but
   * does not mark its data directory as refused.
   *
   * If the cluster has already accepted the running incarnation, the member stops only if the peer
   * has a leader and the member has none. Without this condition, a single peer could stop a
   * working majority during an election. Ignoring a claim is safe, because the peer repeats the
   * claim with each connection.
   */
  #onLaterIncarnationClaimed(peer: bigint, peerHasLeader: boolean): void {
    const { clock, heartbeatIntervalMs, kv, consensus } = this.context;
    if (this.isPublished) this.onDivergence(peer);
    // Ignore the claim if the peer has diverged, because the claim is then based on a log that the
    // cluster has abandoned.
    if (kv().alarms.find(AlarmType.diverged, peer)) return;
    if (this.isPublished && (consensus.hasActiveLeader() || !peerHasLeader)) return;
    this.node.halt();
    // Delay `leave`, because it makes a daemon exit, and this member's handshake answer should
    // reach the peer first. The peer can then log the refusal too.
    void clock
      .sleep(heartbeatIntervalMs)
      .then(() => this.leave(refusalError(this.store.incarnations)));
  }

  /** Called before this incarnation is published. */
  async record(): Promise<void> {
    const { incarnations } = this.store;
    if (incarnations.published < this.incarnation.number) {
      await this.store.saveIncarnations({ ...incarnations, published: this.incarnation.number });
    }
  }

  /**
   * Checks whether the cluster has recorded an incarnation of this member that supersedes the
   * running incarnation. If so, the member stops and marks its data directory as refused. Without
   * the mark, a later start from this directory could get a higher number than the superseding
   * incarnation, and be accepted.
   */
  onMembers(): void {
    const { refusal } = this;
    if (refusal === null || this.context.consensus.isStopped) return;
    this.#refuse(refusal, this.store.incarnations.published);
  }

  /** Stops the member, and marks its data directory so that no later start succeeds. */
  #refuse(refusal: MemberError, published: number): void {
    this.node.halt();
    void this.store
      .saveIncarnations({ published, isRefused: true })
      .catch((err: unknown) => {
        this.context.logger.error(
          { err },
          'failed to record in the data directory that the cluster refused this member',
        );
      })
      .then(() => this.leave(refusal));
  }
}

/** Says for an error message which cluster expects a member at this address. */
export function describeCaller({ clusterId, fromId, toId }: Introduction): string {
  return (
    `member ${formatId(fromId)} of cluster ${formatId(clusterId)} expects member ` +
    `${formatId(toId)} at this address, and knows that it has run with other data`
  );
}

function refusalError({ published }: IncarnationRecord): MemberError {
  if (published > 0) {
    const text =
      'the cluster knows a later incarnation of this member: this data directory is a copy, ' +
      'or was restored from an older copy. Keep the copy that is in use. ' +
      'If none is in use, see docs/how-to/runbooks.md, "A copy of a data directory"';
    return new MemberError('MEMBER_DATA_COPIED', text);
  }
  const text =
    'the cluster knows that this member previously ran with another data directory. ' +
    'The current data directory lacks the votes and entries that the member has ' +
    'acknowledged. Restore the other data directory, ' +
    'or remove this member from the cluster and add a new one';
  return new MemberError('MEMBER_DATA_LOST', text);
}
