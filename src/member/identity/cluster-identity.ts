/**
 * Identifies the sequence of entries that a cluster has committed since it was bootstrapped,
 * restored or repaired. The cluster ID cannot do this, because the same flags always produce the
 * same cluster ID. Two timelines can have different entries with the same index and term, so
 * members of different timelines must never exchange messages.
 */
export interface Timeline {
  /** A random number. It is 0 until the member has applied the entry that sets the timeline ID. */
  readonly id: bigint;
  /** A hash of the data that the cluster was restored from, or 0 if it was not restored. */
  readonly origin: bigint;
  /**
   * Whether the member is new and can therefore adopt any timeline. A member is new if it has no
   * timeline ID, has no origin, and has not yet published an incarnation.
   */
  readonly isOpen: boolean;
  /** The IDs of the earlier timelines that repairs have replaced, starting with the most recent. */
  readonly ancestors: readonly bigint[];
}

/**
 * Identifies the cluster to which a member belongs. A member sends these fields to each peer in its
 * `Introduction` message. It also sends them to any replica that asks for a description of the
 * cluster (see lifecycle/survey.ts).
 */
export interface ClusterIdentity {
  readonly clusterId: bigint;
  /** Undefined only in a malformed message. */
  readonly timeline: Timeline | undefined;
}

/** How a peer's cluster is related to this member's cluster. */
export type Relation =
  /**
   * Both members are in the same cluster. This member therefore believes what the peer reports,
   * even if it must stop as a result, for example when the peer says that this member was removed.
   */
  | 'same'
  /** It is probably the same cluster, but one of the two members lacks the timeline ID. */
  | 'probablySame'
  /** A repair created the peer's cluster from this cluster's data, or from a copy of that data. */
  | 'successor'
  /** A repair created this cluster from the peer's cluster. */
  | 'predecessor'
  | 'unrelated';

/**
 * Returns how the peer's cluster is related to this member's cluster. Use this function
 * whenever the answer decides whether to trust a peer, because equal cluster IDs are not enough.
 */
export function relate(own: ClusterIdentity, peer: ClusterIdentity): Relation {
  const [ours, theirs] = [own.timeline, peer.timeline];
  if (ours === undefined || theirs === undefined) return 'unrelated';
  if (theirs.ancestors.includes(ours.id)) return 'successor';
  if (ours.ancestors.includes(theirs.id)) return 'predecessor';
  if (own.clusterId !== peer.clusterId) return 'unrelated';
  if (!ours.isOpen && !theirs.isOpen) {
    const haveIds = ours.id !== 0n && theirs.id !== 0n;
    const isDifferent = haveIds ? ours.id !== theirs.id : ours.origin !== theirs.origin;
    if (isDifferent) return 'unrelated';
  }
  // A restored member that has no timeline ID yet cannot be sure that the cluster is the same. The
  // peer may come from an earlier restore of the same backup, which has the same origin.
  const isNew = ours.id === 0n && ours.origin === 0n;
  return isNew || ours.id === theirs.id ? 'same' : 'probablySame';
}

/** Whether two members may exchange messages. */
export function isSameCluster(own: ClusterIdentity, peer: ClusterIdentity): boolean {
  const relation = relate(own, peer);
  return relation === 'same' || relation === 'probablySame';
}
