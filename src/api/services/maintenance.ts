import { CallerTree } from '../../admission/callers.js';
import { type Backup, readDatabaseSize } from '../../backup/format/writer.js';
import { AlarmAction, encodeAlarms } from '../../kv/alarms.js';
import type { Logger } from '../../lib/logger.js';
import { joined } from '../../lib/parts.js';
import {
  ETCD_CLUSTER_VERSION,
  ETCD_VERSION,
  VERSION as RAFTKV_VERSION,
  withoutPatch,
} from '../../lib/version.js';
import type { MemberApi, RequestContext } from '../../member/api.js';
import { MemberError } from '../../member/errors.js';
import { etcdErrors } from '../../member/status/own-findings.js';
import {
  type AlarmRequest,
  type DowngradeRequest,
  DowngradeRequest_DowngradeAction,
  DowngradeResponse,
  HashKVResponse,
  HashResponse,
  MaintenanceService,
  SnapshotResponse,
  StatusResponse,
} from '../../rpc/generated/etcdserverpb.js';
import {
  type CallContext,
  type ServiceTable,
  type StreamHandler,
  TOO_MANY_REQUESTS,
} from '../../rpc/handlers.js';
import { Status } from '../../rpc/status.js';
import { etcd, LEADER_TRANSFER_TIMEOUT, NO_LEADER, StatusError } from '../errors.js';
import { type ResponseEncoder, responseStream, type SendResponse, unary } from './handler.js';

const EMPTY = Buffer.alloc(0);

/** etcdserverpb.Maintenance. */
export function maintenanceService(
  member: MemberApi,
  encoder: ResponseEncoder,
  logger: Logger,
): ServiceTable {
  return {
    unary: new Map([
      unary(MaintenanceService.Status, logger, async () =>
        encoder.encode(member.revision, encodeStatus(member)),
      ),
      unary(MaintenanceService.HashKV, logger, async ({ revision }) => {
        const {
          hash,
          compactRevision,
          revision: hashRevision,
        } = await member.maintenance.hashKV(revision);
        return encoder.encode(
          member.revision,
          HashKVResponse.encode({ hash, compactRevision, hashRevision }),
        );
      }),
      // etcd's Hash method returns the CRC of the database file. raftkv returns the hash of the
      // keys, which can be compared between members.
      unary(MaintenanceService.Hash, logger, async () => {
        const { hash } = await member.maintenance.hashKV(0);
        return encoder.encode(member.revision, HashResponse.encode({ hash }));
      }),
      unary(MaintenanceService.Alarm, logger, async (request, call) => {
        const alarms = await alarm(member, request, call);
        return encoder.encode(member.revision, alarms);
      }),
      unary(MaintenanceService.Defragment, logger, async () => {
        await member.maintenance.defragment();
        return EMPTY;
      }),
      unary(MaintenanceService.MoveLeader, logger, async ({ targetID }) => {
        await moveLeader(member, targetID);
        return EMPTY;
      }),
      unary(MaintenanceService.Downgrade, logger, async (request, call) => {
        await checkDowngrade(member, request, call);
        const version = withoutPatch(ETCD_VERSION);
        return encoder.encode(member.revision, DowngradeResponse.encode({ version }));
      }),
    ]),
    streams: new Map([[MaintenanceService.Snapshot.path, snapshotHandler(member, logger)]]),
  };
}

async function moveLeader(member: MemberApi, target: bigint): Promise<void> {
  try {
    await member.membership.transferLeadership(target);
  } catch (thrown) {
    const isTimeout = thrown instanceof MemberError && thrown.code === 'MEMBER_TIMEOUT';
    throw isTimeout ? new StatusError(LEADER_TRANSFER_TIMEOUT) : thrown;
  }
}

/** Encodes a StatusResponse without its header. */
function encodeStatus(member: MemberApi): Buffer {
  const status = member.status();
  const { quotaBytes } = member.maintenance;
  const errors = etcdErrors(member.maintenance);
  return StatusResponse.encode({
    version: ETCD_VERSION,
    dbSize: status.dbSizeBytes,
    leader: status.leaderId ?? 0n,
    raftIndex: status.commitIndex,
    raftTerm: status.term,
    raftAppliedIndex: status.lastApplied,
    errors: status.leaderId === null ? [NO_LEADER.message, ...errors] : errors,
    dbSizeInUse: status.dbSizeInUseBytes,
    isLearner: status.isLearner,
    storageVersion: ETCD_CLUSTER_VERSION,
    dbSizeQuota: quotaBytes ?? 0,
    downgradeInfo: { enabled: false, targetVersion: '' },
    raftkvVersion: RAFTKV_VERSION,
  });
}

/**
 * The maximum number of active alarms. A limit is needed because, as in etcd, an alarm can be
 * raised for any member id, even one that does not exist.
 */
const MAX_ALARMS = 1000;

/** Returns AlarmResponse without its header. */
async function alarm(
  member: MemberApi,
  request: AlarmRequest,
  call: CallContext,
): Promise<Uint8Array> {
  const { action, memberID: memberId, alarm: type } = request;
  const { maintenance } = member;
  if (action === AlarmAction.get) return encodeAlarms(maintenance.alarms(type));
  // Like the methods that only root may call, confirm that the token has not been revoked.
  if (call.caller?.isRevoked) await member.linearizableRead(call);
  member.auth.permissionsFor(call.caller ?? null)?.checkRoot();
  if (action === AlarmAction.activate && maintenance.alarms().length >= MAX_ALARMS) {
    throw new StatusError(TOO_MANY_REQUESTS);
  }
  const { body } = await maintenance.setAlarm({ action, memberId, type }, call);
  return joined(body);
}

const { VALIDATE, ENABLE, CANCEL } = DowngradeRequest_DowngradeAction;

const WRONG_FORMAT = etcd(Status.INVALID_ARGUMENT, 'wrong downgrade target version format');
const INVALID_TARGET = etcd(Status.INVALID_ARGUMENT, 'invalid downgrade target version');
const UNKNOWN_ACTION = etcd(Status.UNKNOWN, 'unknown method');

/** The versions that etcd accepts: 3.4, 3.4.23, 3.4.23-rc.1+x. */
const VERSION = /^\d{1,18}\.\d{1,18}(\.\d{1,18}(-[0-9A-Za-z.-]*)?(\+.*)?)?$/;

/**
 * Rejects a Downgrade request with the same errors as etcd. There is no earlier version that can
 * read raftkv's data, so no target version is valid and no downgrade is ever in progress. As in
 * etcd, CANCEL succeeds anyway.
 */
async function checkDowngrade(
  member: MemberApi,
  { action, version }: DowngradeRequest,
  call: CallContext,
): Promise<void> {
  if (action === CANCEL) return;
  if (action !== VALIDATE && action !== ENABLE) throw new StatusError(UNKNOWN_ACTION);
  if (!VERSION.test(version)) throw new StatusError(WRONG_FORMAT);
  await member.linearizableRead(call);
  throw new StatusError(INVALID_TARGET);
}

/**
 * The maximum size of one SnapshotResponse. etcd uses 32 KiB, but such small chunks cost more CPU
 * time in both the member and the client.
 */
const CHUNK_BYTES = 256 * 1024;
/**
 * The maximum number of snapshots that a member sends concurrently. While a snapshot is being sent,
 * deleting data does not free its disk space.
 */
const MAX_SNAPSHOTS = 8;

/** Maintenance.Snapshot: sends a backup of this member. */
export function snapshotHandler(
  member: Pick<MemberApi, 'openBackup' | 'linearizableRead' | 'reporter'>,
  logger: Logger,
): StreamHandler {
  const open = new CallerTree();
  return responseStream(MaintenanceService.Snapshot, logger, async (_request, send, call) => {
    const { budget } = call;
    // The last two of the MAX_SNAPSHOTS slots are reserved, so that one caller cannot take every
    // slot. A caller may use a reserved slot only if another caller has more than twice as many
    // downloads in progress as this caller.
    const limit = open.hasLargerRival(budget.owner.path) ? MAX_SNAPSHOTS : MAX_SNAPSHOTS - 2;
    if (open.amount >= limit) throw new StatusError(TOO_MANY_REQUESTS);
    const usage = open.at(budget.owner.path);
    usage.add(1);
    try {
      const isConfirmed = await catchUp(member, { budget });
      await sendBackup(await member.openBackup(), isConfirmed, send, call);
    } finally {
      usage.release(1);
    }
  });
}

/**
 * Waits until the member has applied all acknowledged writes. This requires a majority of the
 * voters to be reachable and able to store entries. Without such a majority, the function resolves
 * to false instead of failing, because a backup is needed most in that situation.
 */
async function catchUp(
  member: Pick<MemberApi, 'linearizableRead' | 'reporter'>,
  call: RequestContext,
): Promise<boolean> {
  try {
    await member.linearizableRead(call);
    return true;
  } catch (thrown) {
    const health = await member.reporter.recentHealth();
    if (health && health.tolerance >= 0) throw thrown;
    return false;
  }
}

/**
 * Sends the backup and always closes it. As in etcd, `remaining_bytes` counts only the bytes of the
 * database, not the SHA-256 checksum that follows them. The field is therefore already 0 in the
 * response that ends the database, although the checksum is still to come.
 */
async function sendBackup(
  backup: Backup,
  isConfirmed: boolean,
  send: SendResponse,
  call: CallContext,
): Promise<void> {
  const fields = { version: ETCD_CLUSTER_VERSION, raftkvIsUnconfirmed: !isConfirmed };
  try {
    await call.reauthorize?.();
    let bytes = await backup.nextChunk();
    let remainingBytes = bytes === null ? 0 : readDatabaseSize(bytes);
    for (; bytes !== null; bytes = await backup.nextChunk()) {
      for (let at = 0; at < bytes.length; at += CHUNK_BYTES) {
        const blob = bytes.subarray(at, at + CHUNK_BYTES);
        remainingBytes = Math.max(0, remainingBytes - blob.length);
        if (!(await send(SnapshotResponse.encode({ ...fields, remainingBytes, blob })))) return;
      }
    }
  } finally {
    await backup.close();
  }
}
