import type { Clock } from '../lib/clock.js';
import { formatId } from '../lib/ids.js';
import { shortText } from '../lib/logger.js';
import { isBelow, OLDEST_PEER_VERSION, VERSION } from '../lib/version.js';
import { isSameCluster, relate } from '../member/identity/cluster-identity.js';
import type { MemberIdentity } from '../member/identity/member-identity.js';
import { REMOVED_TEXT } from '../member/membership/membership.js';
import type { PeerAddress } from '../raft/ports.js';
import type { Introduction } from '../rpc/generated/raftkv.raft.js';
import type { CallStatus } from '../rpc/handlers.js';
import { ProtocolText, Status } from '../rpc/status.js';
import type { Caller, Handshake, HandshakeAnswer } from '../transport/handshake.js';

/** Callers that are not members can trigger at most one survey in this interval. */
const ASK_INTERVAL_MS = 1_000;

const OTHER_TIMELINE =
  'timeline mismatch: the cluster was bootstrapped or restored again, and only one of the two ' +
  'members has the data of the new cluster; ' +
  'see docs/how-to/runbooks.md, "Members of another timeline"';

export interface HandshakeParts {
  readonly memberId: bigint;
  readonly peerURLs: readonly string[];
  readonly identity: Pick<
    MemberIdentity,
    | 'clusterId'
    | 'timeline'
    | 'credentialsFor'
    | 'accepts'
    | 'latestIncarnation'
    | 'reportIfForgotten'
    | 'onForgottenBy'
    | 'stopIfSecondCluster'
  >;
  readonly clock: Clock;
  readonly isStopped: () => boolean;
  readonly isRemoved: (id: bigint) => boolean;
  /** The other members, including those whose addition is not committed yet. */
  readonly peers: () => readonly PeerAddress[];
  /**
   * Asks the peers for the member list, because this member's own list may be outdated. Resolves to
   * null if no peer answers.
   */
  readonly askForMembers: () => Promise<readonly PeerAddress[] | null>;
  /** Called when a peer claims that a repair has replaced the cluster of this member. */
  readonly onRepairClaimed: () => void;
  /** Called each time that a current member is refused because its version is too old. */
  readonly onOutdatedPeer: (reason: string) => void;
}

/** The checks that two members make when a connection between them opens. */
export class MemberHandshake implements Handshake {
  #askedAt = -Infinity;
  #askedMembers: Promise<readonly PeerAddress[] | null> | undefined;

  constructor(private readonly parts: HandshakeParts) {}

  introduce(toId: bigint, isForEntries: boolean): Introduction {
    const { identity, peerURLs } = this.parts;
    return { ...identity.credentialsFor(toId), toId, peerURLs, version: VERSION, isForEntries };
  }

  async answer(theirs: Introduction, caller: Caller): Promise<HandshakeAnswer> {
    const { identity } = this.parts;
    const { fromId, isForEntries, incarnation } = theirs;
    const mayBeMember = caller.checkCertificate(null) === null;
    if (mayBeMember) identity.stopIfSecondCluster(theirs);
    const mismatch = this.#findMismatch(theirs);
    if (mismatch) return { refusal: mismatch };
    if (mayBeMember && identity.reportIfForgotten(theirs)) {
      return { refusal: denied(ProtocolText.forgotten) };
    }
    const problem = await this.#checkMembership(theirs, caller);
    if (problem !== null) return { refusal: denied(problem) };

    const published = identity.latestIncarnation(fromId);
    const isOtherProcess = incarnation && published && published.id !== incarnation.id;
    const isCopy = isOtherProcess && (await caller.isRunning(published.id));
    const introduction = this.introduce(fromId, isForEntries);
    if (!isCopy) return { introduction, refusal: this.#compareIncarnations(theirs) ?? undefined };
    // The caller runs on a clone of a running member's data directory. In `knownIncarnation`, send
    // back the caller's own incarnation number, but with the incarnation id of the process that is
    // already running. The caller sees that this id differs from its own, concludes that it is the
    // clone, and stops.
    return {
      introduction: { ...introduction, knownIncarnation: { ...incarnation, id: published.id } },
      refusal: denied(
        'the member already runs in another process, and the caller has a copy of its data',
      ),
    };
  }

  checkAnswer(theirs: Introduction): CallStatus | null {
    return this.#findMismatch(theirs) ?? this.#compareIncarnations(theirs);
  }

  onRefused(peer: bigint, reason: string): void {
    if (reason === ProtocolText.replaced) this.parts.onRepairClaimed();
    if (reason === ProtocolText.forgotten) this.parts.identity.onForgottenBy(peer);
  }

  checkRequest(peer: bigint): string | null {
    return this.parts.isRemoved(peer) ? REMOVED_TEXT : null;
  }

  /**
   * If the introduction is not meant for this member, returns the reason to refuse it. Otherwise
   * returns null.
   */
  #findMismatch(theirs: Introduction): CallStatus | null {
    const { memberId, identity, isRemoved, onOutdatedPeer } = this.parts;
    const { fromId, toId } = theirs;
    const mismatch = (message: string) => ({ code: Status.FAILED_PRECONDITION, message });
    if (relate(identity, theirs) === 'predecessor') return mismatch(ProtocolText.replaced);
    // Use the same text as etcd, whose tools show it when a member is started with another
    // cluster's addresses.
    if (theirs.clusterId !== identity.clusterId) return mismatch('cluster ID mismatch');
    if (!isSameCluster(identity, theirs)) return mismatch(OTHER_TIMELINE);
    const [own, caller, wanted] = [memberId, fromId, toId].map(formatId);
    if (isBelow(theirs.version, OLDEST_PEER_VERSION)) {
      const reason =
        `member ${caller} runs raftkv ${shortText(theirs.version)}, which cannot share a cluster ` +
        `with ${VERSION}; upgrade all members to ${OLDEST_PEER_VERSION} first`;
      if (!isRemoved(fromId)) onOutdatedPeer(reason);
      return mismatch(reason);
    }
    if (toId !== memberId) {
      return mismatch(
        `member ${caller} wants to reach member ${wanted}, but this is member ${own}`,
      );
    }
    return fromId === memberId ? mismatch(`both ends claim to be member ${own}`) : null;
  }

  /** Checks that a caller is the member that it claims to be. Returns the problem, or null. */
  async #checkMembership(theirs: Introduction, caller: Caller): Promise<string | null> {
    const { identity, isRemoved, peers, askForMembers, clock } = this.parts;
    const { fromId } = theirs;
    if (isRemoved(fromId)) {
      // The caller logs this text, so do not report a removal that may not be true.
      const own = identity.credentialsFor(fromId);
      const isCertain = relate(theirs, own) === 'same' && own.hasLeader;
      return isCertain
        ? REMOVED_TEXT
        : 'the caller is listed as removed, but the answering member cannot confirm the removal';
    }
    const checkAgainst = (members: readonly PeerAddress[]): string | null => {
      const listed = members.find(({ id }) => id === fromId);
      if (!listed) return `member ${formatId(fromId)} does not belong to this cluster`;
      const reason = caller.checkCertificate(listed.peerURLs);
      return reason && `the caller cannot be member ${formatId(fromId)}: ${reason}`;
    };
    const problem = checkAgainst(peers());
    if (problem === null) return null;
    if (clock.now() - this.#askedAt >= ASK_INTERVAL_MS) {
      this.#askedAt = clock.now();
      this.#askedMembers = askForMembers();
    }
    const current = await this.#askedMembers;
    return current ? checkAgainst(current) : problem;
  }

  #compareIncarnations(theirs: Introduction): CallStatus | null {
    if (this.parts.isStopped()) {
      return { code: Status.UNAVAILABLE, message: 'the member has stopped' };
    }
    if (this.parts.identity.accepts(theirs)) return null;
    return denied('one of the two members has started with an outdated or copied data directory');
  }
}

function denied(message: string): CallStatus {
  return { code: Status.PERMISSION_DENIED, message };
}
