import { asError } from '../../lib/errors.js';
import { formatId } from '../../lib/ids.js';
import type { RaftNode } from '../../raft/node.js';
import type { MemberContext } from '../context.js';
import {
  type Change,
  hasVacancy,
  type MemberHealth,
  nextChange,
  UNREACHABLE_AFTER,
} from './next-change.js';
import type { ReconfigurationQueue } from './reconfiguration.js';

/** Election timeouts for which a member must keep up with the log before it is ready. */
const READY_AFTER = 0.5;
/** How often the autopilot checks whether the last change was applied, in ms. */
const BUSY_POLL_MS = 10;

/** How a follower keeps up with the log. Times are clock readings (ms). */
interface Pace {
  /** The commit index at `setAt`. The follower must reach it within an election timeout. */
  readonly goal: number;
  readonly setAt: number;
  /** Since then it has reached each goal in time. Infinity: it has missed the last one. */
  readonly steadySince: number;
}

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
  #paces = new Map<bigint, Pace>();

  constructor(
    private readonly context: MemberContext,
    /** The wanted number of voters. */
    private readonly voters: number,
    private readonly node: Pick<RaftNode, 'transferLeadership'>,
    private readonly queue: ReconfigurationQueue,
  ) {
    this.#bootId = context.random.below(2 ** 48 - 1);
  }

  /** Whether this member leads, and has a vote to give to a learner. */
  get hasVacancy(): boolean {
    const { consensus } = this.context;
    return consensus.isLeader && hasVacancy(this.#observe(), this.voters);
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
    const change = nextChange(members, this.voters);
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
      this.#paces.clear();
    }
    this.#watchedAt = now;
    const paces = new Map<bigint, Pace>();
    const health = members().map((member): MemberHealth => {
      const follower = consensus.followers.get(member.id);
      if (follower === undefined) {
        const isLeader = member.id === memberId;
        return { ...member, isLeader, silence: 0, isAnswering: isLeader, isReady: isLeader };
      }
      const { lastAckAt, matchIndex, needsSnapshot } = follower;
      const isAnswering = matchIndex > 0 && now - lastAckAt < UNREACHABLE_AFTER * electionTimeoutMs;
      const pace = this.#nextPace(this.#paces.get(member.id), isAnswering ? matchIndex : -1, now);
      paces.set(member.id, pace);
      const isSteady = now - pace.steadySince >= READY_AFTER * electionTimeoutMs;
      return {
        ...member,
        isLeader: false,
        silence: (now - Math.max(lastAckAt, this.#watchingSince)) / electionTimeoutMs,
        isAnswering,
        isReady: isAnswering && isSteady && !needsSnapshot && member.incarnation !== undefined,
      };
    });
    this.#paces = paces;
    return health;
  }

  #nextPace(pace: Pace | undefined, matchIndex: number, now: number): Pace {
    const { consensus, electionTimeoutMs } = this.context;
    const next = { goal: consensus.commitIndex, setAt: now };
    if (pace === undefined || now - pace.setAt > electionTimeoutMs) {
      return { ...next, steadySince: Infinity };
    }
    if (matchIndex < pace.goal) return pace;
    return { ...next, steadySince: Math.min(pace.steadySince, now) };
  }
}
