import { AlarmAction, AlarmType, encodeAlarmCommand, noSpace } from '../../kv/alarms.js';
import { TRUSTED } from '../../kv/auth/permissions.js';
import { COMMANDS } from '../../kv/command-table.js';
import { CommandKind } from '../../kv/commands.js';
import type { KvError } from '../../kv/errors.js';
import { hasPut } from '../../kv/txn.js';
import { formatId } from '../../lib/ids.js';
import { TxnRequest } from '../../rpc/generated/etcdserverpb.js';
import { RestoreRequest, RestoreRequest_Step as Step } from '../../rpc/generated/raftkv.status.js';
import type { Propose } from '../calls.js';
import type { MemberContext } from '../context.js';
import { type DiskSpace, TIMEOUTS_UNTIL_DOWN } from './disk-space.js';

/** The bytes that a write is assumed to need on disk in addition to its data, as in etcd. */
const CHANGE_OVERHEAD_BYTES = 256;
/**
 * The member clears its alarm when its usage is below this fraction of both the quota and the
 * memory limit.
 */
const CLEAR_BELOW = 0.9;
/**
 * How many copies of a write can be on disk: one in the log, one in the key space, and one more
 * while LevelDB compacts the key space.
 */
const COPIES = 3;
/**
 * The maximum number of rejected writes whose response is delayed until the alarm is raised. The
 * number is limited because each of these writes keeps its request in memory.
 */
const MAX_WAITING_WRITES = 16;

/**
 * Raises the alarm NOSPACE when the keys of this member exceed the quota or the memory limit, or
 * when the member's disk is almost full and the cluster needs this member. Clears the alarm when
 * the shortage is over. While the alarm is active, the cluster rejects writes that need space. The
 * alarm is replicated, so that all members reject the same writes.
 *
 * Invariant: a member has at most one alarm change in flight. It clears only alarms that were
 * raised automatically, never alarms that a user raised.
 */
export class NoSpaceAlarm {
  /**
   * The callbacks to call when the alarm change in progress ends, or null if no alarm is being
   * raised or cleared.
   */
  #waiting: (() => void)[] | null = null;
  /** Size of the writes that were accepted since the free space was measured. */
  #acceptedBytes = 0;

  constructor(
    private readonly context: MemberContext,
    private readonly diskSpace: DiskSpace,
    private readonly propose: Propose,
  ) {}

  /**
   * Reserves space for a write before it is appended to the log. If there is too little space,
   * returns an error and may also raise the alarm.
   */
  reserveSpace(kind: CommandKind, request: Uint8Array, copiedBytes = 0): KvError | null {
    const { reserveBytes } = this.context;
    const cost = request.length + copiedBytes + CHANGE_OVERHEAD_BYTES;
    this.#acceptedBytes += cost;
    const fitsDisk =
      this.diskSpace.freeBytes - COPIES * this.#acceptedBytes >= reserveBytes ||
      !this.diskSpace.isNeeded;
    // Restoring a backup may be the way to recover from an exceeded quota. So the upload of the
    // backup is limited only by the free disk space.
    const fits = fitsDisk && (kind === CommandKind.restore || this.#shortage(1, cost) === null);
    if (fits || !takesSpace(kind, request)) return null;
    this.#acceptedBytes -= cost;
    // Raise the alarm only if the member is close to a limit even without this write. A single
    // write that is too large is no reason for an alarm.
    this.#raiseAbove(CLEAR_BELOW);
    return noSpace();
  }

  /**
   * Calls `callback` when the alarm change in progress has been applied or has failed. Calls it at
   * once if no change is in progress, if there is no leader to apply the change, or if too many
   * callbacks are already waiting.
   */
  afterChange(callback: () => void): void {
    const hasLeader = this.context.consensus.leaderId !== null;
    if (hasLeader && this.#waiting !== null && this.#waiting.length < MAX_WAITING_WRITES) {
      this.#waiting.push(callback);
    } else {
      callback();
    }
  }

  /** Raises or clears the alarm if necessary. Called periodically, after DiskSpace.step(). */
  step(): void {
    if (this.context.consensus.isLeader) this.#clearForMembersDown();
    const isRaised = this.#alarm?.isAutomatic === true;
    this.#acceptedBytes = 0;
    this.#raiseAbove(1);
    if (isRaised && this.#shortage(CLEAR_BELOW) === null) this.#set(AlarmAction.deactivate);
  }

  /**
   * Waits for any alarm change in progress, calls `step`, and then waits for any alarm change that
   * `step` has started. The returned promise never rejects.
   */
  async update(): Promise<void> {
    const changed = () => new Promise<void>((resolve) => this.afterChange(resolve));
    await changed();
    this.step();
    await changed();
  }

  get #alarm() {
    const { kv, memberId } = this.context;
    return kv().alarms.find(AlarmType.noSpace, memberId);
  }

  /**
   * Returns the resource that this member is short of, or null if there is none. The member is
   * short of quota or memory if its usage is at least `part` times the limit. It is short of disk
   * space if its disk is almost full and the cluster needs this member.
   */
  #shortage(part: number, moreBytes = 0): 'quota' | 'memory' | 'disk' | null {
    const { kv, quotaBytes = Infinity, maxMemoryBytes = Infinity } = this.context;
    // Compacted history does not count, because SpaceReclaimer removes it from the files.
    if (kv().bytes + moreBytes >= part * quotaBytes) return 'quota';
    if (kv().memoryBytes >= part * maxMemoryBytes) return 'memory';
    return this.diskSpace.isLow && this.diskSpace.isNeeded ? 'disk' : null;
  }

  #raiseAbove(part: number): void {
    const reason = this.#shortage(part);
    if (reason !== null && this.#alarm === null) this.#set(AlarmAction.activate, { reason });
  }

  /**
   * Clears the alarms of members that were removed or are down, because those members cannot clear
   * their own alarms. This is safe: writes do not need the disks of those members, and any running
   * member that is short of space raises its own alarm.
   */
  #clearForMembersDown(): void {
    const { kv, consensus, clock, memberId, electionTimeoutMs } = this.context;
    const downSince = clock.now() - TIMEOUTS_UNTIL_DOWN * electionTimeoutMs;
    for (const alarm of kv().alarms.list(AlarmType.noSpace)) {
      if (!alarm.isAutomatic || alarm.memberId === memberId) continue;
      const lastAckAt = consensus.followers.get(alarm.memberId)?.liveness.lastAckAt ?? -Infinity;
      if (lastAckAt < downSince) this.#set(AlarmAction.deactivate, {}, alarm.memberId);
    }
  }

  /**
   * Proposes to raise or clear an alarm. The proposal is dropped if no leader becomes available
   * within an election timeout, because the reason for the proposal may no longer hold by then.
   */
  #set(
    action: number,
    why: { readonly reason?: string } = {},
    memberId = this.context.memberId,
  ): void {
    if (this.#waiting !== null) return;
    const waiting: (() => void)[] = (this.#waiting = []);
    const { logger, kv, quotaBytes, maxMemoryBytes, electionTimeoutMs } = this.context;
    const { dbSizeBytes, freeBytes } = this.diskSpace;
    const { bytes: inUseBytes, memoryBytes } = kv();
    const sizes = { dbSizeBytes, inUseBytes, quotaBytes, memoryBytes, maxMemoryBytes, freeBytes };
    const fields = { alarmOf: formatId(memberId), ...why, ...sizes };
    const command = encodeAlarmCommand({ action, memberId, type: AlarmType.noSpace }, true);
    const call = { caller: TRUSTED, remainingMs: electionTimeoutMs };
    this.propose(CommandKind.alarm, command, call, (error) => {
      this.#waiting = null;
      if (error) {
        logger.debug({ err: error }, 'failed to change the alarm NOSPACE, trying again');
      } else if (action === AlarmAction.activate) {
        logger.warn(fields, 'raised alarm NOSPACE, writes are refused');
      } else {
        logger.info(fields, 'cleared alarm NOSPACE');
      }
      for (const callback of waiting) callback();
    });
  }
}

function takesSpace(kind: CommandKind, request: Uint8Array): boolean {
  if (kind === CommandKind.txn) return hasPut(TxnRequest.decode(request));
  if (kind === CommandKind.restore) return RestoreRequest.decode(request).step === Step.UPLOAD;
  return COMMANDS[kind].refusedDuring.includes('noSpace');
}
