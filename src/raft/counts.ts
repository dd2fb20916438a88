import type { MemberId } from './messages.js';

/** A leader that this member has seen. */
export interface LeaderChange {
  readonly leaderId: MemberId;
  readonly term: number;
  /** The clock reading (ms) at which this member learned of the leader. */
  readonly at: number;
}

const MAX_LEADER_CHANGES = 10;

/** Counters for metrics. They start at zero when the member starts. */
export class RaftCounts {
  /** Number of leader changes that this member has seen. */
  leaderChanges = 0;
  /** Heartbeats that were sent more than one interval late. */
  lateHeartbeats = 0;
  /** Snapshots that this member has sent to other members. */
  readonly sentSnapshots = { succeeded: 0, failed: 0 };
  /** The latest leader changes, the newest first. */
  recentLeaders: readonly LeaderChange[] = [];
  #leaderId: MemberId | null = null;

  onLeader(leaderId: MemberId | null, term: number, at: number): void {
    if (leaderId !== null && leaderId !== this.#leaderId) {
      this.leaderChanges++;
      this.recentLeaders = [{ leaderId, term, at }, ...this.recentLeaders].slice(
        0,
        MAX_LEADER_CHANGES,
      );
    }
    this.#leaderId = leaderId;
  }
}
