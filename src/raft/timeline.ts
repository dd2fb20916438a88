/**
 * Identifies the sequence of entries that a cluster has committed since it was bootstrapped or
 * restored. The cluster id cannot do this: the same flags always give the same one. Two timelines
 * have different entries with the same index and term, so their members must never exchange
 * messages (docs/decisions/0021).
 */
export interface Timeline {
  /** Random. 0 until the member has applied the entry that sets it. */
  readonly id: bigint;
  /** A hash of the data that the cluster was restored from. 0: it was not restored. */
  readonly origin: bigint;
  /**
   * The member has neither, and has never published an incarnation. It can still take any timeline.
   */
  readonly isOpen: boolean;
  /** The ids of the timelines that a person has replaced by this one, its parent first. */
  readonly ancestors: readonly bigint[];
}

/** Whether a repair has made `other` from the data of `own`, or from a copy of them. */
export function isReplacedBy(own: Timeline, other: Timeline): boolean {
  return other.ancestors.includes(own.id);
}

/** Whether two members certainly belong to different timelines. */
export function areDifferent(one: Timeline, other: Timeline): boolean {
  if (one.isOpen || other.isOpen) return false;
  return one.id !== 0n && other.id !== 0n ? one.id !== other.id : one.origin !== other.origin;
}

/**
 * Whether a member may stop because of what a peer says. A restored member without an id must not
 * believe a peer that has one: the same backup may have been restored before.
 */
export function canBelieve(own: Timeline, peer: Timeline): boolean {
  if (areDifferent(own, peer)) return false;
  return own.id === peer.id || (own.id === 0n && own.origin === 0n);
}
