import { type Clock, every } from '../../lib/clock.js';
import type { MemberApi } from '../../member/api.js';

/**
 * Streams that require a leader end when this many consecutive checks have found no leader, as in
 * etcd. There is one check per election timeout.
 */
const CHECKS_WITHOUT_LEADER = 4;

/**
 * If the member has had no leader for some time, this class ends the streams that require one.
 *
 * Such a stream is not rejected when it opens, even if there is no leader at that moment. After a
 * leader fails, many clients reopen their watches on members that do not know the new leader yet.
 * Rejecting these watches would end them permanently, because etcd's clients do not retry a
 * rejected watch.
 */
export class LeaderMonitor {
  readonly #streams = new Set<() => void>();
  #checksWithoutLeader = 0;
  #stopChecking: (() => void) | null = null;

  constructor(
    private readonly member: Pick<MemberApi, 'status' | 'electionTimeoutMs'>,
    private readonly clock: Clock,
  ) {}

  /**
   * Starts monitoring a stream, and returns a function that stops monitoring it. If the member has
   * no leader for too long, `end` is called, at most once.
   */
  add(end: () => void): () => void {
    this.#streams.add(end);
    this.#stopChecking ??= every(this.clock, this.member.electionTimeoutMs, () => this.#check());
    return () => {
      this.#streams.delete(end);
      if (this.#streams.size > 0) return;
      this.#stopChecking?.();
      this.#stopChecking = null;
      this.#checksWithoutLeader = 0;
    };
  }

  #check(): void {
    this.#checksWithoutLeader =
      this.member.status().leaderId === null ? this.#checksWithoutLeader + 1 : 0;
    if (this.#checksWithoutLeader >= CHECKS_WITHOUT_LEADER) {
      for (const end of [...this.#streams]) end();
    }
  }
}
