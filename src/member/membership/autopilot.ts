import type { MemberRecord } from '../../kv/members.js';
import type { Clock } from '../../lib/clock.js';
import { asError } from '../../lib/errors.js';
import { formatId } from '../../lib/ids.js';
import type { Logger } from '../../lib/logger.js';
import type { RaftNode } from '../../raft/node.js';
import type { RaftStatus } from '../../raft/status.js';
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

export interface AutopilotParts {
  readonly memberId: bigint;
  /** Random, below 2^48. Identifies the changes of the autopilot, as that of proposals does. */
  readonly bootId: number;
  /** The wanted number of voters. */
  readonly voters: number;
  readonly clock: Clock;
  readonly logger: Logger;
  readonly electionTimeoutMs: number;
  readonly heartbeatIntervalMs: number;
  readonly consensus: Pick<
    RaftStatus,
    'isStopped' | 'isLeader' | 'term' | 'commitIndex' | 'followers'
  >;
  readonly node: Pick<RaftNode, 'transferLeadership'>;
  readonly queue: Pick<ReconfigurationQueue, 'canAppend' | 'decide'>;
  readonly members: () => readonly MemberRecord[];
}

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
  #sequence = 0;
  #term = 0;
  /** Since when (clock, ms) this leader has watched the members without a break. */
  #watchingSince = 0;
  #watchedAt = -Infinity;
  #paces = new Map<bigint, Pace>();

  constructor(private readonly parts: AutopilotParts) {}

  /** Whether this member leads, and has a vote to give to a learner. */
  get hasVacancy(): boolean {
    const { consensus, voters } = this.parts;
    return consensus.isLeader && hasVacancy(this.#observe(), voters);
  }

  async run(): Promise<void> {
    const { consensus, clock, heartbeatIntervalMs } = this.parts;
    while (!consensus.isStopped) {
      const isBusy = consensus.isLeader && (await this.#step());
      await clock.sleep(isBusy ? BUSY_POLL_MS : heartbeatIntervalMs);
    }
  }

  /** @returns whether a change is under way */
  async #step(): Promise<boolean> {
    const { queue, voters } = this.parts;
    const members = this.#observe();
    if (!queue.canAppend) return true;
    const change = nextChange(members, voters);
    return change !== undefined && this.#make(change);
  }

  /** @returns whether it was made. If not, the next step decides anew. */
  async #make({ kind, id, reason }: Change): Promise<boolean> {
    const { bootId, logger, node, queue } = this.parts;
    const memberId = formatId(id);
    if (kind === 'transferLeadership') {
      logger.info({ memberId, reason }, 'transferring the leadership');
      try {
        await node.transferLeadership(id);
        return true;
      } catch (thrown) {
        logger.warn({ memberId, err: asError(thrown) }, 'failed to transfer the leadership');
        return false;
      }
    }
    const sequence = ++this.#sequence;
    const change = { kind, id, reason };
    const answer = await queue.decide({ bootId, sequence, isRepeated: false, change });
    if (answer?.case === 'refusal') {
      logger.debug({ memberId, kind, code: answer.value }, 'postponed a change of the members');
    }
    return answer?.case === 'appended';
  }

  #observe(): MemberHealth[] {
    const { memberId, clock, consensus, electionTimeoutMs, members } = this.parts;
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
    const { consensus, electionTimeoutMs } = this.parts;
    const next = { goal: consensus.commitIndex, setAt: now };
    if (pace === undefined || now - pace.setAt > electionTimeoutMs) {
      return { ...next, steadySince: Infinity };
    }
    if (matchIndex < pace.goal) return pace;
    return { ...next, steadySince: Math.min(pace.steadySince, now) };
  }
}
