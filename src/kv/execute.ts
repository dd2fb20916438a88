import type { Gathered } from '../lib/parts.js';
import { voterCountProblem } from '../lib/voters.js';
import {
  AuthUserDeleteRequest,
  CompactionRequest,
  DeleteRangeRequest,
  LeaseGrantResponse,
  LeaseRevokeRequest,
  PutRequest,
  TxnRequest,
} from '../rpc/generated/etcdserverpb.js';
import {
  LeaseCheckpoints,
  LeaseExpire,
  LeaseGrant,
  SetTimeline,
  SetVoterCount,
} from '../rpc/generated/raftkv.commands.js';
import { Member } from '../rpc/generated/raftkv.store.js';
import type { AlarmTable } from './alarms.js';
import { type AuthStore, ROOT } from './auth/auth-store.js';
import { type CallerPermissions, callerPermissions } from './auth/caller-permissions.js';
import { executeAuth } from './auth/execute-auth.js';
import { capabilityRefusal } from './command-table.js';
import { AuthOperation, type Command, CommandKind, LEASE_OWNER_VERSION } from './commands.js';
import { compacted, futureRevision, KvError, leaseNotFound } from './errors.js';
import { compareKeys } from './key.js';
import { NO_LEASE, type StoredLease } from './lease-table.js';
import { decodeMemberChange } from './member-changes.js';
import type { MemberTable } from './member-table.js';
import type { Mvcc } from './mvcc.js';
import type { RestoreTable } from './restore.js';
import { sortInSteps, type StepBudget, type Steps } from './steps.js';
import { deleteRange, put, runTxn } from './txn.js';
import { refusalOfTxn, withinByteLimit } from './txn-cost.js';
import { EMPTY_BODY } from './wire/responses.js';

/** The parts of the replicated state other than keys and leases. */
export interface Tables {
  readonly members: MemberTable;
  readonly auth: AuthStore;
  readonly alarms: AlarmTable;
  readonly restore: RestoreTable;
}

/**
 * Executes a command at the next revision. The caller commits the changes.
 *
 * Only commands that run in steps can be rolled back. Any other command must not throw after it has
 * made its first change.
 *
 * @returns the response without its header. A command that can change or read many keys instead
 *   returns a generator, which runs the command in steps and then returns the response
 * @throws KvError
 */
export function execute(
  command: Command,
  position: Position,
  mvcc: Mvcc,
  { members, auth, alarms, restore }: Tables,
  budget: StepBudget,
): Buffer | Steps<Gathered> {
  const { kind, request } = command;
  const refusal = capabilityRefusal(kind, members.commandVersion);
  if (refusal !== null) throw refusal;
  alarms.admit(kind);
  restore.admit(command);
  const permissions = callerPermissions(auth, command.caller, mvcc.leases);
  switch (kind) {
    case CommandKind.put: {
      const decoded = PutRequest.decode(request);
      permissions?.checkPut(decoded);
      if (decoded.lease !== NO_LEASE) mvcc.leases.require(decoded.lease);
      return put(mvcc, decoded, budget);
    }
    case CommandKind.deleteRange: {
      const decoded = DeleteRangeRequest.decode(request);
      permissions?.checkDeleteRange(decoded);
      return deleteRange(mvcc, decoded, budget);
    }
    case CommandKind.txn: {
      const decoded = TxnRequest.decode(request);
      alarms.admitTxn(decoded);
      permissions?.checkTxn(decoded);
      const tooCostly = refusalOfTxn(mvcc.index, decoded, false);
      if (tooCostly !== null) throw tooCostly;
      return withinByteLimit(runTxn(mvcc, decoded, budget), budget);
    }
    case CommandKind.compact:
      permissions?.checkRoot();
      return executeCompact(mvcc, request);
    case CommandKind.publishMember:
      members.publish(Member.decode(request));
      return EMPTY_BODY;
    case CommandKind.setTimeline: {
      const { id, revision } = SetTimeline.decode(request);
      members.setTimelineId(id);
      restore.jumpTo(Math.max(revision, mvcc.revision + 1));
      return EMPTY_BODY;
    }
    case CommandKind.setVoterCount: {
      permissions?.checkRoot();
      const { voters } = SetVoterCount.decode(request);
      if (voterCountProblem(voters) === null) members.setVoterCount(voters);
      return EMPTY_BODY;
    }
    case CommandKind.restore:
      permissions?.checkRoot();
      restore.execute(request, position.index);
      return EMPTY_BODY;
    case CommandKind.changeMember:
      // The permission was checked before the proposal. The change has already taken effect in
      // Raft, so it must not be rejected here.
      members.change(decodeMemberChange(request));
      return EMPTY_BODY;
    case CommandKind.auth:
      // A login skips the permission check, because its caller has no credentials yet.
      if (request[0] !== AuthOperation.authenticate) permissions?.checkRoot();
      executeAuth(auth, request);
      if (request[0] !== AuthOperation.userDelete) return EMPTY_BODY;
      if (members.commandVersion < LEASE_OWNER_VERSION) return EMPTY_BODY;
      return removeEmptyLeases(mvcc, request.subarray(1), budget);
    case CommandKind.alarm:
      permissions?.checkRoot();
      return alarms.execute(request);
    case CommandKind.leaseGrant: {
      permissions?.checkUser();
      const hasOwner = permissions !== null && members.commandVersion >= LEASE_OWNER_VERSION;
      const owner = hasOwner ? (command.caller?.user ?? '') : '';
      return executeGrant(mvcc, request, position, owner, hasOwner && !auth.hasRole(owner, ROOT));
    }
    case CommandKind.leaseRevoke:
      return executeRevoke(mvcc, permissions, request, budget);
    case CommandKind.leaseExpire:
      return executeExpire(mvcc, request, position, budget);
    case CommandKind.leaseCheckpoint:
      return executeCheckpoints(mvcc, request, position);
  }
}

/** Sets the compact revision. The older revisions are removed later, by `compaction.ts`. */
function executeCompact(mvcc: Mvcc, request: Buffer): Buffer {
  const { revision } = CompactionRequest.decode(request);
  if (revision <= mvcc.compactRevision) throw compacted(revision, mvcc.compactRevision);
  if (revision > mvcc.revision) throw futureRevision(revision, mvcc.revision);
  mvcc.compactRevision = revision;
  return EMPTY_BODY;
}

/** The maximum TTL of a lease, which is the same as in etcd. */
export const MAX_LEASE_TTL_SECONDS = 9_000_000_000;

/** The position of a command in the log. */
export interface Position {
  readonly index: number;
  readonly term: number;
}

/**
 * Grants a lease. The member that proposed the command has already chosen the lease id. If the
 * requested TTL was below the minimum TTL, that member has also raised it to the minimum.
 *
 * @throws KvError KV_LEASE_NOT_FOUND (if the id is 0), KV_LEASE_TTL_TOO_LARGE, KV_LEASE_EXISTS,
 *   KV_TOO_MANY_LEASES
 */
function executeGrant(
  mvcc: Mvcc,
  request: Buffer,
  { index }: Position,
  owner: string,
  isLimited: boolean,
): Buffer {
  const { id, ttlSeconds, maxLeasesPerUser } = LeaseGrant.decode(request);
  if (id === 0n) throw leaseNotFound(id);
  if (ttlSeconds > MAX_LEASE_TTL_SECONDS) {
    throw new KvError('KV_LEASE_TTL_TOO_LARGE', `the TTL exceeds ${MAX_LEASE_TTL_SECONDS} seconds`);
  }
  const granted = Math.max(1, ttlSeconds);
  const record = { id, ttlSeconds: granted, grantIndex: index, remainingSeconds: 0, owner };
  mvcc.leases.grant(record, isLimited ? maxLeasesPerUser : 0);
  return LeaseGrantResponse.encode({ ID: id, TTL: granted });
}

/**
 * @throws KvError KV_LEASE_NOT_FOUND, or a permission error if the caller is not a user with write
 *   permission for all keys of the lease
 */
function executeRevoke(
  mvcc: Mvcc,
  permissions: CallerPermissions | null,
  request: Buffer,
  budget: StepBudget,
): Steps<Gathered> {
  const { ID: id } = LeaseRevokeRequest.decode(request);
  permissions?.checkUser();
  permissions?.checkWriteLease(id);
  return removeLease(mvcc, mvcc.leases.require(id), budget);
}

/**
 * Removes an expired lease. Does nothing if the term has changed since the leader detected the
 * expiry, or if the id now belongs to a newer lease.
 */
function executeExpire(
  mvcc: Mvcc,
  request: Buffer,
  { term }: Position,
  budget: StepBudget,
): Buffer | Steps<Gathered> {
  const expiry = LeaseExpire.decode(request);
  const lease = mvcc.leases.find(expiry.id);
  if (expiry.term !== term || lease?.grantIndex !== expiry.grantIndex) return EMPTY_BODY;
  return removeLease(mvcc, lease, budget);
}

/**
 * Records the remaining time of leases. A checkpoint is ignored if the term has changed since it
 * was taken, because a later leader may have renewed the lease. It is also ignored if the id now
 * belongs to a newer lease.
 */
function executeCheckpoints(mvcc: Mvcc, request: Buffer, position: Position): Buffer {
  const { term, checkpoints } = LeaseCheckpoints.decode(request);
  if (term !== position.term) return EMPTY_BODY;
  for (const { id, grantIndex, remainingSeconds } of checkpoints) {
    if (mvcc.leases.find(id)?.grantIndex !== grantIndex) continue;
    mvcc.leases.setCheckpoint(id, remainingSeconds);
  }
  return EMPTY_BODY;
}

/**
 * Deletes the keys of the lease in key order, all in the same revision. Then removes the lease
 * itself.
 */
function* removeLease(mvcc: Mvcc, lease: StoredLease, budget: StepBudget): Steps<Gathered> {
  for (const key of yield* sortInSteps([...lease.keys], compareKeys, budget)) {
    const history = mvcc.findLive(key);
    if (history === undefined) throw new Error('a key is attached to a lease but does not exist');
    mvcc.delete(key, history);
    mvcc.counts.deletes++;
    budget.spend(0);
    if (budget.isOver) yield;
  }
  yield* mvcc.leases.commitInSteps(budget);
  mvcc.leases.remove(lease.id);
  return EMPTY_BODY;
}

/**
 * After a user is deleted, removes each of the user's leases that has no keys. Leases with keys
 * remain, so that deleting a user neither deletes a key nor releases a lock.
 */
function* removeEmptyLeases(mvcc: Mvcc, userDelete: Buffer, budget: StepBudget): Steps<Gathered> {
  const { name } = AuthUserDeleteRequest.decode(userDelete);
  for (const lease of mvcc.leases.all()) {
    if (lease.owner === name && lease.keys.size === 0) mvcc.leases.remove(lease.id);
    budget.spend(0);
    if (budget.isOver) yield;
  }
  return EMPTY_BODY;
}
