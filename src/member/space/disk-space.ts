import { asError } from '../../lib/errors.js';
import { STOP_PART } from '../../lib/limits.js';
import type { MemberId } from '../../raft/messages.js';
import { hasQuorum, type RaftNode } from '../../raft/node.js';
import type { DiskSpaceResponse } from '../../rpc/generated/raftkv.raft.js';
import type { DiskSpaceStatus } from '../api.js';
import type { MemberContext } from '../context.js';
import { MemberError } from '../errors.js';
import type { DiskUsage } from './disk-usage.js';

/**
 * The disk has enough space again when this many times the reserve is free. This margin is larger
 * than the fluctuation that a LevelDB compaction causes.
 */
const RECOVERED = 1.5;
/**
 * Voters that have not responded for this many election timeouts count as down. Before that, they
 * may be restarting.
 */
const TIMEOUTS_UNTIL_DOWN = 10;

/**
 * Checks the free space on the disk of this member. Below the reserve the member logs a warning,
 * and asks the other voters whether they have enough space. If they are a majority without this
 * member, it stops before a write fails. Otherwise the cluster needs this member, and NoSpaceAlarm
 * rejects writes.
 *
 * Invariant: it stops the member only if a majority of all voters, not counting this member, has
 * answered in the same step that it has space. A voter that does not answer never counts as having
 * space.
 */
export class DiskSpace implements DiskSpaceStatus {
  isLow = false;
  #lacksMajority = false;
  /**
   * The clock reading (ms) since which too few voters have responded. Null if enough respond, or if
   * it does not matter.
   */
  #silentSince: number | null = null;

  constructor(
    private readonly context: MemberContext,
    private readonly node: Pick<RaftNode, 'transferLeadership'>,
    private readonly usage: DiskUsage,
    /** See NoSpaceAlarm.update. */
    private readonly updateAlarm: () => Promise<void>,
    /** Stops the member permanently. */
    private readonly leave: (reason: MemberError) => void,
  ) {}

  get freeBytes(): number {
    return this.usage.freeBytes;
  }

  get isNeeded(): boolean {
    const { isVoter, otherVoters } = this.context.consensus;
    return isVoter && (this.#lacksMajority || otherVoters.length === 0);
  }

  /** Measures the free space and reacts. Called periodically. */
  async step(): Promise<void> {
    const { clock, consensus, electionTimeoutMs, reserveBytes } = this.context;
    if (reserveBytes === 0) return;
    await this.#measure();
    if (!this.isLow) {
      this.#lacksMajority = false;
      this.#silentSince = null;
      return;
    }

    const isExhausted = this.freeBytes < STOP_PART * reserveBytes;
    const answers = await Promise.all(
      consensus.otherVoters.map(async (voter) => ({ voter, hasSpace: await this.#ask(voter) })),
    );
    const withSpace = answers.filter(({ hasSpace }) => hasSpace === true).map(({ voter }) => voter);
    const { configuration } = consensus;
    const canLeave = hasQuorum(configuration, (id) => withSpace.includes(id));
    const now = clock.now();
    // Without a leader, this member may be partitioned itself.
    const isSilent = isExhausted && !canLeave && consensus.hasActiveLeader();
    this.#silentSince = isSilent ? (this.#silentSince ?? now) : null;
    const areDown = now - (this.#silentSince ?? now) >= TIMEOUTS_UNTIL_DOWN * electionTimeoutMs;
    const mayHaveSpace = (id: bigint) =>
      answers.some(({ voter, hasSpace }) => voter === id && hasSpace !== false);
    this.#lacksMajority = areDown || !hasQuorum(configuration, mayHaveSpace);
    if (!isExhausted || !canLeave || consensus.isStopped) return;
    // Update the alarm first. Otherwise this member's alarm would block all puts until the leader
    // counts the member as down.
    await this.updateAlarm();
    if (this.context.consensus.isStopped) return;
    if (consensus.isLeader) await this.#transferLeadership(withSpace);
    const free = Math.floor(this.freeBytes / 1024 / 1024);
    const text =
      `only ${free} MiB of disk space are free; free more space and restart the member, ` +
      'it then catches up';
    this.leave(new MemberError('MEMBER_DISK_FULL', text));
  }

  /** Responds to a peer whose disk is almost full. */
  async answer(): Promise<DiskSpaceResponse> {
    await this.#measure();
    return { hasSpace: !this.isLow };
  }

  async #measure(): Promise<void> {
    const { logger, reserveBytes } = this.context;
    await this.usage.measureFreeSpace();
    const { freeBytes } = this.usage;
    const wasLow = this.isLow;
    this.isLow = freeBytes < (wasLow ? RECOVERED * reserveBytes : reserveBytes);
    const fields = { freeBytes, reserveBytes };
    if (this.isLow && !wasLow) logger.warn(fields, 'disk is almost full');
    if (wasLow && !this.isLow) logger.info(fields, 'disk has enough free space again');
  }

  /** Null: no response. */
  async #ask(voter: MemberId): Promise<boolean | null> {
    const { memberId, electionTimeoutMs, peerClient } = this.context;
    const request = { case: 'diskSpace', value: {} } as const;
    const reply = await peerClient?.callPeer(
      voter,
      { originId: memberId, request },
      electionTimeoutMs,
    );
    return reply?.response?.case === 'diskSpace' ? reply.response.value.hasSpace : null;
  }

  async #transferLeadership(withSpace: readonly MemberId[]): Promise<void> {
    const { consensus, logger } = this.context;
    const target = consensus.bestSuccessor((peer) => withSpace.includes(peer));
    try {
      if (target !== null) await this.node.transferLeadership(target);
    } catch (thrown) {
      logger.warn({ err: asError(thrown) }, 'leadership was not transferred');
    }
  }
}
