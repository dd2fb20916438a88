import type { ClusterStatus } from '../coordination/status.js';

/** What a node's member knows about itself and its cluster. */
export interface NodeStatus extends ClusterStatus {
  /** The id of the member: 16 hexadecimal digits. */
  readonly id: string;
  /** The name of the member. */
  readonly name: string;
  /**
   * The role of the member in Raft, for monitoring. Learners and stopped members are followers.
   * Several processes can see `leader` at once, so use `Coordinator.lead` to select one.
   *
   * Only `leader` and `follower` are stable. Any other value names a stage of an election,
   * currently `preCandidate` or `candidate`, and can change in a minor release.
   */
  readonly role: 'leader' | 'follower' | (string & {});
  /**
   * True if the member has failed, if the node is closed, if another process is taking over the
   * member, or if the process that runs the member has not answered for three seconds.
   */
  readonly isStopped: boolean;
  /** The index of the last log entry that the member knows to be committed. @internal */
  readonly commitIndex: number;
  /** The index of the last log entry that the member has applied. @internal */
  readonly appliedIndex: number;
}
