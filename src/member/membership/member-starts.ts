import { publicationOf } from '../../kv/commands.js';
import { isSuperseded } from '../../kv/members.js';
import { asError } from '../../lib/errors.js';
import type { PeerClient, Random, Start, StartCheck } from '../../raft/ports.js';
import { HEARTBEATS_BEFORE_ELECTION } from '../../raft/raft.js';
import type { StartRecord } from '../../storage/raft-store.js';
import { MemberError } from '../errors.js';
import type { Member } from '../member.js';

/** Keeps the record beside term and vote: what is lost of one is lost of the other. */
export interface StartStore {
  readonly starts: StartRecord;
  saveStarts(starts: StartRecord): Promise<void>;
}

/**
 * A member whose data directory was emptied, or put back from an older copy, has forgotten votes
 * and entries that it has acknowledged. With a copy of a directory that is in use, the same member
 * votes twice. Such a member must not take part in consensus.
 *
 * Therefore each start of a member has a number and a random id, which the member publishes to the
 * cluster (runPublisher). When two members connect, each names its start, and the latest start of
 * the other one that it knows of. A member that learns of a later start of itself stops.
 *
 * The data directory records a number just before it is published. So the next start of this
 * directory has a higher number than the cluster knows, and is accepted. A start that was not
 * published does not count: an old directory does not reach the published number by restarts.
 */
export class MemberStarts implements StartCheck {
  readonly own: Start;

  constructor(
    private readonly member: Member,
    private readonly store: StartStore,
    random: Random,
  ) {
    this.own = { number: store.starts.published + 1, id: BigInt(random.below(2 ** 48 - 1)) };
  }

  /** Why this member must not take part in consensus, as far as its own data show. Null: it may. */
  get refusal(): MemberError | null {
    const isLate = isSuperseded(this.own, this.latestOf(this.member.memberId));
    return isLate || this.store.starts.isRefused ? refusalOf(this.store.starts) : null;
  }

  /**
   * Connects to the peers, which then compare the starts. The member takes part in consensus when
   * all have answered or cannot be reached. This does not delay its first election.
   */
  async introduce(peerClient: PeerClient): Promise<void> {
    const { memberId: originId, node } = this.member;
    const { raft } = node;
    const timeoutMs = HEARTBEATS_BEFORE_ELECTION * raft.options.heartbeatIntervalMs;
    const request = { case: 'status', value: {} } as const;
    raft.isParticipating = false;
    const peers = this.member.peersAndSelf().filter(({ id }) => id !== originId);
    await Promise.all(
      peers.map(({ id }) => peerClient.callPeer(id, { originId, request }, timeoutMs)),
    );
    raft.participate();
  }

  /**
   * Entries that are not applied count too: after a crash, those that the key space has not stored
   * are applied again only when there is a leader, and this check decides who may elect it. They
   * need not be committed, because the directory of a member records a start before it is
   * published.
   */
  latestOf(peer: bigint): Start | undefined {
    const { log } = this.member.node.raft;
    let latest = this.member.peersAndSelf().find(({ id }) => id === peer)?.start;
    const first = Math.max(log.firstIndex, this.member.applier.lastApplied + 1);
    for (let index = first; index <= log.lastIndex; index++) {
      const published = publicationOf(log.at(index).payload);
      if (published?.id === peer && published.start && !isSuperseded(published.start, latest)) {
        latest = published.start;
      }
    }
    return latest;
  }

  onIntroduction(peer: bigint, start: Start, knownStart: Start | undefined): boolean {
    if (isSuperseded(this.own, knownStart)) this.#stop();
    if (this.member.node.raft.stopped) return false;
    if (!isSuperseded(start, this.latestOf(peer))) return true;
    this.member.logger.error(
      { peer: peer.toString(16) },
      'refused a member, because a later start of it is known',
    );
    return false;
  }

  /** Called when the cluster may know of another start of this member. */
  onMembers(): void {
    if (this.refusal !== null) this.#stop();
  }

  /** Called before this start is published. */
  async record(): Promise<void> {
    const { starts } = this.store;
    if (starts.published < this.own.number) {
      await this.store.saveStarts({ ...starts, published: this.own.number });
    }
  }

  /**
   * The directory records the refusal: at the next start, the peers that know the later start may
   * be down.
   */
  #stop(): void {
    const { node, logger } = this.member;
    if (node.raft.stopped) return;
    node.raft.stop();
    const { starts } = this.store;
    const onRecorded = (): void => this.member.leave(refusalOf(starts));
    this.store.saveStarts({ ...starts, isRefused: true }).then(onRecorded, (thrown: unknown) => {
      logger.error(
        { err: asError(thrown) },
        'the data directory does not record that it was refused',
      );
      onRecorded();
    });
  }
}

function refusalOf({ published }: StartRecord): MemberError {
  if (published > 0) {
    const text =
      'the cluster knows a later start of this member: this data directory is a copy, ' +
      'or was put back from an older one. Keep the copy ' +
      'that is in use; if none is, see docs/operating.md, "A copy of a data directory"';
    return new MemberError('MEMBER_DATA_COPIED', text);
  }
  const text =
    'the cluster knows an earlier start of this member with another data directory. ' +
    'This one lacks the votes and entries that the member has ' +
    'acknowledged. Restore the other data directory, ' +
    'or remove this member from the cluster and add a new one';
  return new MemberError('MEMBER_DATA_LOST', text);
}
