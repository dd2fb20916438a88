import { failureTolerance } from '../../lib/voters.js';
import { allMemberIds } from '../../raft/messages.js';
import { hasVote, type RaftNode, STALLED_AFTER, voterSets } from '../../raft/node.js';
import type { RaftStatus } from '../../raft/status.js';
import type { ClusterHealth } from '../../rpc/generated/raftkv.status.js';
import type { MemberContext } from '../context.js';

/** The polling interval (ms) while a health check waits for the members to store an entry. */
const POLL_MS = 5;

/**
 * Runs on the leader, and answers questions about the health of the cluster.
 *
 * A hung disk can be detected only by writing to it. So when the leader is asked about the health,
 * it appends an empty entry, unless it has appended one recently. An idle cluster that receives no
 * health queries writes nothing.
 */
export class HealthCheck {
  /** The latest empty entry, and the clock reading (ms) at which it was appended. */
  #entry = { term: 0, index: 0, at: -Infinity };

  constructor(
    private readonly context: MemberContext,
    private readonly node: Pick<RaftNode, 'appendEmptyEntry'>,
  ) {}

  /**
   * Checks the health, which takes at most an election timeout. Resolves to undefined if this
   * member is not the leader.
   */
  async run(maxAgeMs: number): Promise<ClusterHealth | undefined> {
    const { clock, consensus, electionTimeoutMs } = this.context;
    const [term, at] = [consensus.term, clock.now()];
    if (this.#entry.term !== term || at - this.#entry.at >= maxAgeMs) {
      const index = this.node.appendEmptyEntry();
      if (index !== null) this.#entry = { term, index, at };
    }
    const entry = this.#entry;
    const limitMs = STALLED_AFTER * electionTimeoutMs;
    const isAwaited = (id: bigint): boolean => {
      const { isHealthy, stalledMs, storedIndex } = consensus.memberHealth(id);
      // Wait for healthy members to store the entry. Just after an election, no follower counts as
      // healthy yet, so also wait for every voter, unless it has been stalled for `limitMs`.
      const isUndecided = hasVote(consensus.configuration, id) && stalledMs < limitMs;
      return storedIndex < entry.index && (isHealthy || isUndecided);
    };
    for (; ; await clock.sleep(POLL_MS)) {
      const health = currentHealth(consensus);
      if (health === undefined || clock.now() >= at + limitMs) return health;
      const isWaiting = allMemberIds(consensus.configuration).some(isAwaited);
      const isComplete = clock.now() >= entry.at + limitMs || !isWaiting;
      // If the majority seems to be lost, keep polling until the time limit. This process may just
      // have been suspended. In that case, all other members seem to have failed until it has read
      // their replies.
      if (isComplete && health.tolerance >= 0) return health;
    }
  }
}

/** The health of the cluster as the leader sees it now. Undefined if this is not the leader. */
export function currentHealth(consensus: RaftStatus): ClusterHealth | undefined {
  if (!consensus.isLeader || consensus.isStopped) return undefined;
  const isHealthy = (id: bigint) => consensus.memberHealth(id).isHealthy;
  return {
    unhealthyIds: allMemberIds(consensus.configuration).filter((id) => !isHealthy(id)),
    tolerance: failureTolerance(voterSets(consensus.configuration), isHealthy),
  };
}
