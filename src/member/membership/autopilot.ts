import { asError } from '../../lib/errors.js';
import { formatId } from '../../lib/ids.js';
import type { RaftNode } from '../../raft/node.js';
import type { MemberContext } from '../context.js';
import { type Change, hasVacancy, type MemberHealth, nextChange } from './next-change.js';
import type { ReconfigurationQueue } from './reconfiguration.js';
import { voterCountOf } from './voter-count.js';

/** How often the autopilot checks whether the last change was applied, in ms. */
const BUSY_POLL_MS = 10;

/**
 * On the leader of a self-managed cluster: watches the members, and makes the changes that
 * `nextChange` asks for.
 *
 * Invariant: it decides only when all earlier changes are applied, and only on what it has seen in
 * this term. A change passes the same queue as one by hand, and never reaches a later leader.
 */
export class Autopilot {
  /** Identifies the changes of the autopilot, as the boot id of proposals does. */
  readonly #bootId: number;
  #sequence = 0;
  #term = 0;
  /** Since when (clock, ms) this leader has watched the members without a break. */
  #watchingSince = 0;
  #watchedAt = -Infinity;

  constructor(
    private readonly context: MemberContext,
    private readonly node: Pick<RaftNode, 'transferLeadership'>,
    private readonly queue: ReconfigurationQueue,
  ) {
    this.#bootId = context.random.below(2 ** 48 - 1);
  }

  /** Whether this member leads, and has a vote to give to a learner. */
  get hasVacancy(): boolean {
    const { consensus } = this.context;
    return consensus.isLeader && hasVacancy(this.#observe(), voterCountOf(this.context));
  }

  async run(): Promise<void> {
    const { consensus, clock, heartbeatIntervalMs } = this.context;
    while (!consensus.isStopped) {
      const isBusy = consensus.isLeader && (await this.#step());
      await clock.sleep(isBusy ? BUSY_POLL_MS : heartbeatIntervalMs);
    }
  }

  /** @returns whether a change is under way */
  async #step(): Promise<boolean> {
    const members = this.#observe();
    if (!this.queue.canAppend) return true;
    const change = nextChange(members, voterCountOf(this.context));
    return change !== undefined && this.#make(change);
  }

  /** @returns whether it was made. If not, the next step decides anew. */
  async #make({ kind, id, reason }: Change): Promise<boolean> {
    const { logger } = this.context;
    const memberId = formatId(id);
    if (kind === 'transferLeadership') {
      logger.info({ memberId, reason }, 'transferring the leadership');
      try {
        await this.node.transferLeadership(id);
        return true;
      } catch (thrown) {
        logger.warn({ memberId, err: asError(thrown) }, 'failed to transfer the leadership');
        return false;
      }
    }
    const sequence = ++this.#sequence;
    const change = { kind, id, reason };
    const answer = await this.queue.decide({
      bootId: this.#bootId,
      sequence,
      isRepeated: false,
      change,
    });
    if (answer?.case === 'refusal') {
      logger.debug({ memberId, kind, code: answer.value }, 'postponed a change of the members');
    }
    return answer?.case === 'appended';
  }

  #observe(): MemberHealth[] {
    const { memberId, clock, consensus, electionTimeoutMs, members } = this.context;
    const now = clock.now();
    // If this process was suspended, the silence of the others is not their fault.
    if (this.#term !== consensus.term || now - this.#watchedAt > 2 * electionTimeoutMs) {
      this.#term = consensus.term;
      this.#watchingSince = now;
    }
    this.#watchedAt = now;
    return members().map((member): MemberHealth => {
      const { isHealthy, stalledMs, silentMs } = consensus.healthOf(member.id);
      const needsSnapshot = consensus.followers.get(member.id)?.needsSnapshot === true;
      // A learner stores nothing while it installs a snapshot, which can take long.
      const silenceMs = member.isLearner ? silentMs : stalledMs;
      return {
        ...member,
        isLeader: member.id === memberId,
        silence: Math.min(silenceMs, now - this.#watchingSince) / electionTimeoutMs,
        isAnswering: isHealthy,
        isReady: isHealthy && !needsSnapshot && member.incarnation !== undefined,
      };
    });
  }
}
