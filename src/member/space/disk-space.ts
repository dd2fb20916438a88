import { asError } from '../../lib/errors.js';
import { majorityOf } from '../../raft/configuration.js';
import type { MemberId } from '../../raft/messages.js';
import type { PeerClient } from '../../raft/ports.js';
import { bestSuccessor } from '../../raft/rpc/timeout-now.js';
import type { DiskSpaceResponse } from '../../rpc/generated/raftkv.raft.js';
import { MemberError } from '../errors.js';
import type { Member } from '../member.js';

/**
 * The disk has enough space again when this many times the reserve is free. A compaction of LevelDB
 * changes the free space less.
 */
const RECOVERED = 1.5;
/**
 * With less than this part of the reserve the member stops, unless the cluster needs it. A
 * compaction of LevelDB temporarily needs up to 64 MiB. A member starts only with the same free
 * space (MIN_FREE_BYTES_TO_START), so that it does not stop again at once.
 */
const STOP_PART = 0.5;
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
 */
export class DiskSpace {
  /** Less than the reserve is free, or was free and the disk has not recovered yet. */
  isLow = false;
  #lacksMajority = false;
  /**
   * When too few voters responded for the first time (clock, ms). Null: enough respond, or it does
   * not matter.
   */
  #silentSince: number | null = null;
  /**
   * Free space for the log, for elections, and for requests that delete data. 0 disables the check.
   */
  readonly reserveBytes: number;

  constructor(
    private readonly member: Member,
    private readonly peerClient: PeerClient | null,
  ) {
    this.reserveBytes = member.options.leastFreeBytes ?? 0;
  }

  /** The last measurement; Infinity: not measured yet. */
  get freeBytes(): number {
    return this.member.freeBytes;
  }

  /** Whether the voters with enough space are no majority without this member. */
  get isNeeded(): boolean {
    const { isVoter, peers } = this.member.node.raft;
    return isVoter && (this.#lacksMajority || peers.length === 0);
  }

  /** Measures the free space and reacts. Called periodically. */
  async step(): Promise<void> {
    if (this.reserveBytes === 0) return;
    await this.#measure();
    if (!this.isLow) {
      this.#lacksMajority = false;
      this.#silentSince = null;
      return;
    }
    const { member } = this;
    const { raft } = member.node;
    const isExhausted = this.freeBytes < STOP_PART * this.reserveBytes;
    const answers = await Promise.all(
      raft.peers.map(async (voter) => ({ voter, hasSpace: await this.#ask(voter) })),
    );
    const withSpace = answers.filter(({ hasSpace }) => hasSpace === true).map(({ voter }) => voter);
    const majority = majorityOf(raft.configuration.voters.length);
    const now = member.clock.now();
    // Without a leader, this member may be partitioned itself.
    const isSilent = isExhausted && withSpace.length < majority && raft.hasActiveLeader();
    this.#silentSince = isSilent ? (this.#silentSince ?? now) : null;
    const areDown =
      now - (this.#silentSince ?? now) >= TIMEOUTS_UNTIL_DOWN * member.electionTimeoutMs;
    this.#lacksMajority =
      areDown || answers.filter(({ hasSpace }) => hasSpace !== false).length < majority;
    if (!isExhausted || withSpace.length < majority || member.isStopped) return;
    if (member.isLeader) await this.#transferLeadership(withSpace);
    const free = Math.floor(this.freeBytes / 1024 / 1024);
    const text =
      `only ${free} MiB of disk space are free; free more space and restart the member, ` +
      'it then catches up';
    member.leave(new MemberError('MEMBER_DISK_FULL', text));
  }

  /** Responds to a peer whose disk is almost full. */
  async answer(): Promise<DiskSpaceResponse> {
    await this.#measure();
    return { hasSpace: !this.isLow };
  }

  async #measure(): Promise<void> {
    const { member, reserveBytes } = this;
    await member.measureFreeSpace();
    const { freeBytes } = member;
    const wasLow = this.isLow;
    this.isLow = freeBytes < (wasLow ? RECOVERED * reserveBytes : reserveBytes);
    const fields = { freeBytes, reserveBytes };
    if (this.isLow && !wasLow) member.logger.warn(fields, 'disk is almost full');
    if (wasLow && !this.isLow) member.logger.info(fields, 'disk has enough free space again');
  }

  /** Null: no response. */
  async #ask(voter: MemberId): Promise<boolean | null> {
    const { memberId, electionTimeoutMs } = this.member;
    const request = { case: 'diskSpace', value: {} } as const;
    const reply = await this.peerClient?.callPeer(
      voter,
      { originId: memberId, request },
      electionTimeoutMs,
    );
    return reply?.response?.case === 'diskSpace' ? reply.response.value.hasSpace : null;
  }

  async #transferLeadership(withSpace: readonly MemberId[]): Promise<void> {
    const { node, logger } = this.member;
    const target = bestSuccessor(node.raft, (peer) => withSpace.includes(peer));
    try {
      if (target !== null) await node.transferLeadership(target);
    } catch (thrown) {
      logger.warn({ err: asError(thrown) }, 'leadership was not transferred');
    }
  }
}

export type DiskSpaceStatus = Pick<DiskSpace, 'freeBytes' | 'isLow' | 'isNeeded'>;
