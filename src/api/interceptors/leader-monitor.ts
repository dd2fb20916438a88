import { type Clock, every } from '../../lib/clock.js';
import type { MemberApi } from '../../member/api.js';

/**
 * Streams end after this many consecutive checks without a leader, as in etcd. There is one check
 * per election timeout.
 */
const CHECKS_WITHOUT_LEADER = 4;

/**
 * Ends streams that require a leader when the member has known none for some time. A stream may be
 * opened during an election: etcd's clients give up a watch for good when they are rejected, and
 * after the leader has died, many clients open their watches again at members that do not know the
 * next one yet.
 */
export class LeaderMonitor {
  readonly #streams = new Set<() => void>();
  #checksWithoutLeader = 0;
  #stopChecking: (() => void) | null = null;

  constructor(
    private readonly member: Pick<MemberApi, 'status' | 'electionTimeoutMs'>,
    private readonly clock: Clock,
  ) {}

  /** Calls `end` at most once. @returns removes the stream */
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
