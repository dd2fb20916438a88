import { toleranceOf } from '../../lib/voters.js';
import { STALLED_AFTER } from '../../raft/health.js';
import { hasVote, type RaftNode, voterSets } from '../../raft/node.js';
import type { RaftStatus } from '../../raft/status.js';
import type { ClusterHealth } from '../../rpc/generated/raftkv.status.js';
import type { MemberContext } from '../context.js';

/** How often a check looks whether the members have stored its entry, in ms. */
const POLL_MS = 5;

/**
 * Answers questions about the health of the cluster on its leader.
 *
 * Only a write shows that a disk hangs. So the leader appends an empty entry when it is asked, and
 * its last one is too old. An idle cluster that nobody asks writes nothing.
 */
export class HealthCheck {
  #latest: { readonly term: number; readonly at: number; readonly ended: Promise<void> } | null =
    null;

  constructor(
    private readonly context: MemberContext,
    private readonly node: Pick<RaftNode, 'appendEmptyEntry'>,
  ) {}

  /** Takes an election timeout at most. Undefined unless this member leads. */
  async run(maxAgeMs: number): Promise<ClusterHealth | undefined> {
    const { clock, consensus } = this.context;
    const [term, at] = [consensus.term, clock.now()];
    if (this.#latest?.term !== term || at - this.#latest.at >= maxAgeMs) {
      const index = this.node.appendEmptyEntry();
      if (index !== null) this.#latest = { term, at, ended: this.#untilStored(index) };
    }
    await this.#latest?.ended;
    return clusterHealthOf(consensus);
  }

  /** Waits until each member that matters has stored the entry, or has had the time for it. */
  async #untilStored(index: number): Promise<void> {
    const { clock, consensus, electionTimeoutMs } = this.context;
    const limitMs = STALLED_AFTER * electionTimeoutMs;
    const deadline = clock.now() + limitMs;
    const isAwaited = (id: bigint): boolean => {
      const { isHealthy, stalledMs, storedIndex } = consensus.healthOf(id);
      // Just after an election, no follower is healthy yet.
      const isUndecided = hasVote(consensus.configuration, id) && stalledMs < limitMs;
      return storedIndex < index && (isHealthy || isUndecided);
    };
    while (consensus.isLeader && !consensus.isStopped && clock.now() < deadline) {
      if (!membersIn(consensus).some(isAwaited)) return;
      await clock.sleep(POLL_MS);
    }
  }
}

/** What the leader knows now. Undefined on other members. */
export function clusterHealthOf(consensus: RaftStatus): ClusterHealth | undefined {
  if (!consensus.isLeader || consensus.isStopped) return undefined;
  const isHealthy = (id: bigint) => consensus.healthOf(id).isHealthy;
  return {
    unhealthyIds: membersIn(consensus).filter((id) => !isHealthy(id)),
    tolerance: toleranceOf(voterSets(consensus.configuration), isHealthy),
  };
}

function membersIn({ configuration }: RaftStatus): bigint[] {
  return [...configuration.voters, ...configuration.learners];
}
