import { LeaseRevokeRequest } from '../rpc/generated/etcdserverpb.js';
import {
  AuthOperation,
  CommandKind,
  decodeAuthCommand,
  readKind,
  readRequest,
} from './commands.js';
import { type KvError, notCapable } from './errors.js';

interface CommandDescription {
  /** The command version that introduced this kind of command. */
  readonly version: number;
  /** The name of the command in etcd's metrics. */
  readonly metricName: string;
  /**
   * The situations in which the state machine refuses the command: while the CORRUPT alarm is
   * active, while the NOSPACE alarm is active, or while a backup is being restored (the restore
   * would discard the command's changes). Changing this list requires a new command version.
   */
  readonly refusedDuring: readonly ('corrupt' | 'noSpace' | 'restore')[];
  /**
   * Whether `maxRequestBytes` applies to the command. A command is exempt if no client controls its
   * size. Without this exemption, a small limit would prevent the cluster from expiring leases and
   * from restoring backups.
   */
  readonly isSizeLimited: boolean;
  /** Whether the command changes the member list, the cluster settings or the timeline. */
  readonly changesMembers: boolean;
  /**
   * Whether a renewal of one of the leases in `ids` must wait until the command is applied, because
   * the command could remove that lease.
   */
  readonly mayEndLease: boolean | ((request: Buffer, ids: ReadonlySet<bigint>) => boolean);
  /** Whether the command changes users or roles, or enables or disables authentication. */
  readonly changesAuth: boolean | ((request: Buffer) => boolean);
  /**
   * The lane of admission control (docs/contributing/design/overload.md). If the proposer receives
   * the decoded put, deletion or transaction, its content decides instead; see `laneOf`.
   */
  readonly lane: 'writes' | 'urgentWrites';
}

/**
 * This table describes each kind of command, and the function `execute` implements each kind. The
 * compiler checks that both the table and the function cover every kind.
 */
export const COMMANDS: Readonly<Record<CommandKind, CommandDescription>> = {
  [CommandKind.put]: {
    version: 4,
    metricName: 'Put',
    refusedDuring: ['corrupt', 'noSpace', 'restore'],
    isSizeLimited: true,
    changesMembers: false,
    mayEndLease: false,
    changesAuth: false,
    lane: 'writes',
  },
  [CommandKind.deleteRange]: {
    version: 4,
    metricName: 'DeleteRange',
    refusedDuring: ['corrupt', 'restore'],
    isSizeLimited: true,
    changesMembers: false,
    mayEndLease: false,
    changesAuth: false,
    lane: 'urgentWrites',
  },
  // During the alarm NOSPACE, a transaction is refused only if it contains a put; see
  // `AlarmTable.admitTxn`.
  [CommandKind.txn]: {
    version: 4,
    metricName: 'Txn',
    refusedDuring: ['corrupt', 'restore'],
    isSizeLimited: true,
    changesMembers: false,
    mayEndLease: false,
    changesAuth: false,
    lane: 'urgentWrites',
  },
  [CommandKind.compact]: {
    version: 4,
    metricName: 'Compaction',
    refusedDuring: ['corrupt'],
    isSizeLimited: true,
    changesMembers: false,
    mayEndLease: false,
    changesAuth: false,
    lane: 'urgentWrites',
  },
  // Publishes the name and client URLs of a member that has started.
  [CommandKind.publishMember]: {
    version: 4,
    metricName: 'ClusterMemberAttrSet',
    refusedDuring: [],
    isSizeLimited: false,
    changesMembers: true,
    mayEndLease: false,
    changesAuth: false,
    lane: 'urgentWrites',
  },
  [CommandKind.leaseGrant]: {
    version: 4,
    metricName: 'LeaseGrant',
    refusedDuring: ['corrupt', 'noSpace', 'restore'],
    isSizeLimited: true,
    changesMembers: false,
    mayEndLease: false,
    changesAuth: false,
    lane: 'writes',
  },
  [CommandKind.leaseRevoke]: {
    version: 4,
    metricName: 'LeaseRevoke',
    refusedDuring: ['corrupt', 'restore'],
    isSizeLimited: true,
    changesMembers: false,
    mayEndLease: (request, ids) => ids.has(LeaseRevokeRequest.decode(request).ID),
    changesAuth: false,
    lane: 'urgentWrites',
  },
  // Removes a lease that the leader has found to be expired.
  [CommandKind.leaseExpire]: {
    version: 4,
    metricName: 'LeaseRevoke',
    refusedDuring: [],
    isSizeLimited: false,
    changesMembers: false,
    // The leader that proposed this command already refuses to renew the lease.
    mayEndLease: false,
    changesAuth: false,
    lane: 'urgentWrites',
  },
  // Records the remaining time of leases.
  [CommandKind.leaseCheckpoint]: {
    version: 4,
    metricName: 'LeaseCheckpoint',
    refusedDuring: [],
    isSizeLimited: false,
    changesMembers: false,
    mayEndLease: false,
    changesAuth: false,
    lane: 'urgentWrites',
  },
  // Changes users and roles; see `encodeAuthCommand`. A login is also a command of this kind, but
  // `RestoreTable.admit` exempts logins from `refusedDuring`, so users can log in during a restore.
  [CommandKind.auth]: {
    version: 4,
    metricName: 'Auth',
    refusedDuring: ['restore'],
    isSizeLimited: true,
    changesMembers: false,
    mayEndLease: (request) => decodeAuthCommand(request).operation === AuthOperation.userDelete,
    changesAuth: (request) => decodeAuthCommand(request).operation !== AuthOperation.authenticate,
    lane: 'urgentWrites',
  },
  // Raises or clears an alarm.
  [CommandKind.alarm]: {
    version: 4,
    metricName: 'Alarm',
    refusedDuring: [],
    isSizeLimited: false,
    changesMembers: false,
    mayEndLease: false,
    changesAuth: false,
    lane: 'urgentWrites',
  },
  // By the time the state machine applies a membership change, the change has already taken effect
  // in Raft. The state machine must therefore never refuse it.
  [CommandKind.changeMember]: {
    version: 4,
    metricName: 'ConfChange',
    refusedDuring: [],
    isSizeLimited: true,
    changesMembers: true,
    mayEndLease: false,
    changesAuth: false,
    lane: 'urgentWrites',
  },
  // Sets the timeline id, unless it is already set.
  [CommandKind.setTimeline]: {
    version: 4,
    metricName: 'ClusterMemberAttrSet',
    refusedDuring: [],
    isSizeLimited: false,
    changesMembers: true,
    mayEndLease: false,
    changesAuth: false,
    lane: 'urgentWrites',
  },
  // Sets the number of voters of a self-managed cluster.
  [CommandKind.setVoterCount]: {
    version: 5,
    metricName: 'ConfChange',
    refusedDuring: [],
    isSizeLimited: true,
    changesMembers: true,
    mayEndLease: false,
    changesAuth: false,
    lane: 'urgentWrites',
  },
  // Performs one step of restoring a backup into the running cluster.
  [CommandKind.restore]: {
    version: 5,
    metricName: 'Restore',
    refusedDuring: [],
    isSizeLimited: false,
    changesMembers: false,
    mayEndLease: true,
    changesAuth: false,
    lane: 'urgentWrites',
  },
};

/**
 * Returns an error if some member does not understand this kind of command, and null otherwise. The
 * check runs before a command is proposed, and again when the command is applied. The second check
 * ensures that all members get the same result, whether or not they know the kind.
 *
 * @param commandVersion the command version of the cluster; see MemberTable
 */
export function capabilityRefusal(kind: CommandKind, commandVersion: number): KvError | null {
  const needed = COMMANDS[kind].version;
  if (needed <= commandVersion) return null;
  return notCapable(
    `command ${kind} needs command version ${needed}, ` +
      `but the cluster has version ${commandVersion}`,
  );
}

/** Whether a renewal of one of the leases in `ids` must wait for the log entry `payload`. */
export function mayEndLease(payload: Buffer, ids: ReadonlySet<bigint>): boolean {
  return evaluate(COMMANDS[readKind(payload) as CommandKind]?.mayEndLease, payload, ids);
}

/** Whether the command in the log entry `payload` changes users, roles or authentication. */
export function changesAuth(payload: Buffer): boolean {
  return evaluate(COMMANDS[readKind(payload) as CommandKind]?.changesAuth, payload, undefined);
}

/** The result is false for an empty, unknown or malformed command, because it has no effect. */
function evaluate<T>(
  column: boolean | ((request: Buffer, argument: T) => boolean) | undefined,
  payload: Buffer,
  argument: T,
): boolean {
  if (typeof column !== 'function') return column === true;
  return readRequest(payload, (request) => column(request, argument)) ?? false;
}
