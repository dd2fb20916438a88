import { failureTolerance } from '../../lib/voters.js';
import { allMemberIds } from '../../raft/messages.js';
import { hasVote, type RaftNode, STALLED_AFTER, voterSets } from '../../raft/node.js';
import type { RaftStatus } from '../../raft/status.js';
import type { ClusterHealth } from '../../rpc/generated/raftkv.status.js';
import type { MemberContext } from '../context.js';

/** How often a check polls whether the members have stored its entry, in ms. */
const POLL_MS = 5;

/**
 * Answers questions about the health of the cluster on its leader.
 *
 * Only a write shows that a disk hangs. So the leader appends an empty entry when it is asked for
 * the health and its last such entry is too old. An idle cluster that receives no health queries
 * writes nothing.
 */
export class HealthCheck {
  /** The latest empty entry, and when (clock, ms) it was appended. */
  #entry = { term: 0, index: 0, at: -Infinity };

  constructor(
    private readonly context: MemberContext,
    private readonly node: Pick<RaftNode, 'appendEmptyEntry'>,
  ) {}

  /** Takes an election timeout at most. Undefined unless this member leads. */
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
      // Just after an election, no follower is healthy yet.
      const isUndecided = hasVote(consensus.configuration, id) && stalledMs < limitMs;
      return storedIndex < entry.index && (isHealthy || isUndecided);
    };
    for (; ; await clock.sleep(POLL_MS)) {
      const health = currentHealth(consensus);
      if (health === undefined || clock.now() >= at + limitMs) return health;
      const isWaiting = allMemberIds(consensus.configuration).some(isAwaited);
      const isComplete = clock.now() >= entry.at + limitMs || !isWaiting;
      // After a pause of this process, all other members seem to have failed until it has read
      // their replies.
      if (isComplete && health.tolerance >= 0) return health;
    }
  }
}

/** What the leader knows now. Undefined on other members. */
export function currentHealth(consensus: RaftStatus): ClusterHealth | undefined {
  if (!consensus.isLeader || consensus.isStopped) return undefined;
  const isHealthy = (id: bigint) => consensus.memberHealth(id).isHealthy;
  return {
    unhealthyIds: allMemberIds(consensus.configuration).filter((id) => !isHealthy(id)),
    tolerance: failureTolerance(voterSets(consensus.configuration), isHealthy),
  };
}
