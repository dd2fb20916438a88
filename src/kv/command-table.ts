import * as etcd from '../rpc/generated/etcdserverpb.js';
import * as own from '../rpc/generated/raftkv.commands.js';
import { RestoreRequest } from '../rpc/generated/raftkv.status.js';
import { Member } from '../rpc/generated/raftkv.store.js';
import type { MessageType } from '../rpc/message.js';
import { CommandKind } from './commands.js';
import { type KvError, notCapable } from './errors.js';

interface CommandDescription {
  /** The command version that introduced the kind. */
  readonly version: number;
  /** Its name in etcd's metrics. */
  readonly metricName: string;
  /** The messages that it carries. test/kv/command-fields.txt states the version of each field. */
  readonly requests: readonly MessageType<unknown>[];
  /**
   * When the state machine refuses it: during the alarm CORRUPT, during the alarm NOSPACE, or
   * during a restore, which would discard the change. A change of this list needs a new version.
   */
  readonly refusedDuring: readonly ('corrupt' | 'noSpace' | 'restore')[];
  /**
   * Whether `maxRequestBytes` applies. It does not if no client chooses the size, because a small
   * limit would keep leases from expiring, and backups from being restored.
   */
  readonly isSizeLimited: boolean;
  /** Whether it changes the member list or the settings of the cluster. */
  readonly changesMembers: boolean;
}

/** Describes each kind of command. `execute` has what it does. The compiler checks both. */
export const COMMANDS: Readonly<Record<CommandKind, CommandDescription>> = {
  [CommandKind.put]: {
    version: 4,
    metricName: 'Put',
    requests: [etcd.PutRequest],
    refusedDuring: ['corrupt', 'noSpace', 'restore'],
    isSizeLimited: true,
    changesMembers: false,
  },
  [CommandKind.deleteRange]: {
    version: 4,
    metricName: 'DeleteRange',
    requests: [etcd.DeleteRangeRequest],
    refusedDuring: ['corrupt', 'restore'],
    isSizeLimited: true,
    changesMembers: false,
  },
  // The alarm NOSPACE refuses only a transaction with a put; see `AlarmTable.admitTxn`.
  [CommandKind.txn]: {
    version: 4,
    metricName: 'Txn',
    requests: [etcd.TxnRequest],
    refusedDuring: ['corrupt', 'restore'],
    isSizeLimited: true,
    changesMembers: false,
  },
  [CommandKind.compact]: {
    version: 4,
    metricName: 'Compaction',
    requests: [etcd.CompactionRequest],
    refusedDuring: ['corrupt'],
    isSizeLimited: true,
    changesMembers: false,
  },
  // A started member publishes its name and client URLs.
  [CommandKind.publishMember]: {
    version: 4,
    metricName: 'ClusterMemberAttrSet',
    requests: [Member],
    refusedDuring: [],
    isSizeLimited: false,
    changesMembers: true,
  },
  [CommandKind.leaseGrant]: {
    version: 4,
    metricName: 'LeaseGrant',
    requests: [own.LeaseGrant],
    refusedDuring: ['corrupt', 'noSpace', 'restore'],
    isSizeLimited: true,
    changesMembers: false,
  },
  [CommandKind.leaseRevoke]: {
    version: 4,
    metricName: 'LeaseRevoke',
    requests: [etcd.LeaseRevokeRequest],
    refusedDuring: ['corrupt', 'restore'],
    isSizeLimited: true,
    changesMembers: false,
  },
  // The leader has found a lease expired.
  [CommandKind.leaseExpire]: {
    version: 4,
    metricName: 'LeaseRevoke',
    requests: [own.LeaseExpire],
    refusedDuring: [],
    isSizeLimited: false,
    changesMembers: false,
  },
  // Records the remaining time of leases.
  [CommandKind.leaseCheckpoint]: {
    version: 4,
    metricName: 'LeaseCheckpoint',
    requests: [own.LeaseCheckpoints],
    refusedDuring: [],
    isSizeLimited: false,
    changesMembers: false,
  },
  // Changes users and roles; see `encodeAuthCommand`. A restore still permits a login.
  [CommandKind.auth]: {
    version: 4,
    metricName: 'Auth',
    requests: [
      own.Authenticate,
      etcd.AuthUserAddRequest,
      etcd.AuthUserDeleteRequest,
      etcd.AuthUserChangePasswordRequest,
      etcd.AuthUserGrantRoleRequest,
      etcd.AuthUserRevokeRoleRequest,
      etcd.AuthRoleAddRequest,
      etcd.AuthRoleDeleteRequest,
      etcd.AuthRoleGrantPermissionRequest,
      etcd.AuthRoleRevokePermissionRequest,
    ],
    refusedDuring: ['restore'],
    isSizeLimited: true,
    changesMembers: false,
  },
  // Raises or clears an alarm.
  [CommandKind.alarm]: {
    version: 4,
    metricName: 'Alarm',
    requests: [own.Alarm],
    refusedDuring: [],
    isSizeLimited: false,
    changesMembers: false,
  },
  // The change is already in force in consensus, so nothing may refuse it.
  [CommandKind.changeMember]: {
    version: 4,
    metricName: 'ConfChange',
    requests: [own.MemberChange],
    refusedDuring: [],
    isSizeLimited: true,
    changesMembers: true,
  },
  // Sets the id of the timeline, unless it has one.
  [CommandKind.setTimeline]: {
    version: 4,
    metricName: 'ClusterMemberAttrSet',
    requests: [own.SetTimeline],
    refusedDuring: [],
    isSizeLimited: false,
    changesMembers: false,
  },
  // Sets the number of voters of a self-managed cluster.
  [CommandKind.setVoterCount]: {
    version: 5,
    metricName: 'ConfChange',
    requests: [own.SetVoterCount],
    refusedDuring: [],
    isSizeLimited: true,
    changesMembers: true,
  },
  // A step of the restore of a backup into the running cluster.
  [CommandKind.restore]: {
    version: 5,
    metricName: 'Restore',
    requests: [RestoreRequest],
    refusedDuring: [],
    isSizeLimited: false,
    changesMembers: false,
  },
};

/**
 * The error if not all members understand a command; otherwise null. Checked before a proposal, and
 * again when a command is applied: then members that know the kind and members that do not know it
 * have the same result.
 *
 * @param commandVersion the version of the cluster, see MemberTable
 */
export function capabilityRefusal(kind: CommandKind, commandVersion: number): KvError | null {
  const needed = COMMANDS[kind].version;
  if (needed <= commandVersion) return null;
  return notCapable(
    `command ${kind} needs command version ${needed}, the cluster has version ${commandVersion}`,
  );
}
