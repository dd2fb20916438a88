import type { LogIndex } from './messages.js';

/**
 * The times by which a leader judges whether a peer is alive and keeps up. All are clock readings
 * in milliseconds. The quorum check in raft.ts and the rules in health.ts read them.
 */
export class Liveness {
  /** When the peer last replied in this term. */
  lastAckAt: number;
  /**
   * When the leader sent the latest message that the peer has accepted. In contrast, lastAckAt
   * records when the leader read a reply, which can be long after the peer sent it.
   */
  acceptedAt = -Infinity;
  /** When the peer last stored entries or a snapshot chunk, or confirmed having the whole log. */
  advancedAt: number;
  /** When a message with entries or a snapshot chunk last went unanswered. */
  lostAt = -Infinity;
  /** The peer is known to have stored every entry that was committed up to this time. */
  caughtUpAt = -Infinity;
  /** The commit index that the peer must reach for `caughtUpAt` to advance. */
  #goalIndex: LogIndex = 0;
  /** When the leader had that commit index. */
  #goalAt = -Infinity;

  constructor(now: number) {
    this.lastAckAt = this.advancedAt = now;
  }

  /** Updates `caughtUpAt`. Called after each successful reply to AppendEntries. */
  trackCatchUp(matchIndex: LogIndex, commitIndex: LogIndex): void {
    if (matchIndex < this.#goalIndex) return;
    this.caughtUpAt = matchIndex >= commitIndex ? this.lastAckAt : this.#goalAt;
    this.#goalIndex = commitIndex;
    this.#goalAt = this.lastAckAt;
  }
}
