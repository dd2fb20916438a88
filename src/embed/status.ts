import type { ClusterStatus } from '../coordination/status.js';

/** What a node's member knows about itself and its cluster. */
export interface NodeStatus extends ClusterStatus {
  /** The id of the member: 16 hexadecimal digits. */
  readonly id: string;
  /** The name of the member. */
  readonly name: string;
  /** The role of the member in Raft. Learners and stopped members are followers. */
  readonly role: 'follower' | 'preCandidate' | 'candidate' | 'leader';
  /**
   * True if the member has failed, if the node is closed, if another process is taking over the
   * member, or if the process that runs the member has not answered for three seconds.
   */
  readonly isStopped: boolean;
  /** The index of the last log entry that the member knows to be committed. */
  readonly commitIndex: number;
  /** The index of the last log entry that the member has applied. */
  readonly appliedIndex: number;
  /** The size of the key space on disk. */
  readonly dbSizeBytes: number;
}

/** The argument of the `leader` event. */
export interface LeaderChange {
  /** The id of the leader as 16 hexadecimal digits, or null if there is no leader. */
  readonly id: string | null;
  /**
   * Whether this node's member is the leader. The value is the same in all processes that share the
   * member, so it can be true in several processes at once. To select a single process for a job,
   * use `Coordinator.lead`.
   */
  readonly isSelf: boolean;
  /** The Raft term. */
  readonly term: number;
}

/** The argument of the `membership` event. */
export interface MembershipChange {
  /**
   * What has changed. `add` adds a replica as a learner, `promote` makes a learner a voter, and
   * `demote` makes a voter a learner.
   */
  readonly kind: 'add' | 'promote' | 'demote' | 'remove';
  /** The id of the affected member, as 16 hexadecimal digits. */
  readonly id: string;
  /** The name of the member. It is empty until the member has started for the first time. */
  readonly name: string;
  /** Why the cluster made the change. The text is meant for humans and may change. */
  readonly reason: string;
}

/** What `EmbeddedNode.repair` is about to do. */
export interface RepairPlan {
  /**
   * The latest revision that this member has applied. Writes after this revision are lost in the
   * repair, unless they are already in this member's log.
   */
  readonly revision: number;
  /** The names of the voters that do not answer. */
  readonly missing: readonly string[];
  /** The names of the other members that answer. None of them has newer data than this member. */
  readonly survivors: readonly string[];
}
