import { formatId } from '../lib/ids.js';
import { UPGRADE_THROUGH_BRIDGE, VERSION } from '../lib/version.js';
import type { MemberId } from '../raft/messages.js';
import type { IncarnationCheck } from '../raft/ports.js';
import { areDifferent, isReplacedBy } from '../raft/timeline.js';
import type { Introduction } from '../rpc/generated/raftkv.raft.js';
import type { CallStatus } from '../rpc/handlers.js';
import { Status } from '../rpc/status.js';

/** Who this member is. Its peers learn it when a connection opens. */
export interface IntroducedMember {
  readonly clusterId: bigint;
  readonly memberId: MemberId;
  readonly incarnations: IncarnationCheck;
}

export function introductionTo(
  peer: MemberId,
  isForEntries: boolean,
  own: IntroducedMember,
): Introduction {
  const { clusterId, memberId, incarnations } = own;
  const knownIncarnation = incarnations.latestOf(peer);
  return {
    clusterId,
    fromId: memberId,
    toId: peer,
    version: VERSION,
    incarnation: incarnations.own,
    knownIncarnation,
    isForEntries,
    timeline: incarnations.timeline,
    skipsVersion1: true,
    hasLeader: incarnations.hasLeader,
  };
}

/** A member that gets this from a peer stops, unless the repair was made with a copy. */
export const REPLACED = 'the cluster was repaired without the member that calls';

/** A member that keeps getting this from a peer stops, unless it has a leader. */
export const FORGOTTEN = 'the leader has lost the entry that added the member that calls';

const OTHER_TIMELINE =
  'timeline mismatch: the cluster was bootstrapped or restored again, and only one of the two ' +
  'members has its new data; see docs/how-to/runbooks.md, "Members of another timeline"';

const OUTDATED = `a member runs raftkv 0.2.0; ${UPGRADE_THROUGH_BRIDGE}`;

/** Why the introduction is not for this member. Null if it is. */
export function mismatchOf(
  { clusterId, fromId, toId, timeline, skipsVersion1 }: Introduction,
  { memberId, ...own }: IntroducedMember,
): CallStatus | null {
  if (timeline && isReplacedBy(timeline, own.incarnations.timeline)) {
    return { code: Status.FAILED_PRECONDITION, message: REPLACED };
  }
  // etcd's text: its tools show it when a member is started with another cluster's addresses.
  if (clusterId !== own.clusterId) {
    return { code: Status.FAILED_PRECONDITION, message: 'cluster ID mismatch' };
  }
  if (!timeline || areDifferent(own.incarnations.timeline, timeline)) {
    return { code: Status.FAILED_PRECONDITION, message: OTHER_TIMELINE };
  }
  if (!skipsVersion1) return { code: Status.FAILED_PRECONDITION, message: OUTDATED };
  if (fromId === memberId && toId === memberId) {
    return {
      code: Status.FAILED_PRECONDITION,
      message: `both ends claim to be member ${formatId(memberId)}`,
    };
  }
  if (toId === memberId) return null;
  const message =
    `this is member ${formatId(memberId)}, ` +
    `member ${formatId(fromId)} looks for ${formatId(toId)}`;
  return { code: Status.FAILED_PRECONDITION, message };
}

/** See `IncarnationCheck.reportIfForgotten`. */
export function refuseIfForgotten(
  { fromId, timeline }: Introduction,
  { incarnations }: IntroducedMember,
): CallStatus | null {
  const isForgotten = timeline !== undefined && incarnations.reportIfForgotten(fromId, timeline);
  return isForgotten ? { code: Status.PERMISSION_DENIED, message: FORGOTTEN } : null;
}

/**
 * Compares the incarnations of both members. Call this only for a member of the cluster: this
 * member may stop if a later incarnation of it exists.
 */
export function staleIncarnationOf(
  { fromId, incarnation, knownIncarnation, timeline, hasLeader }: Introduction,
  { incarnations }: IntroducedMember,
): CallStatus | null {
  const isAccepted =
    incarnation &&
    timeline &&
    incarnations.onIntroduction(fromId, incarnation, knownIncarnation, timeline, hasLeader);
  if (isAccepted) return null;
  return {
    code: Status.PERMISSION_DENIED,
    message: 'a later incarnation of one of the members is known',
  };
}
