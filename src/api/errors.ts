import { asKvError, KvError, type KvErrorCode } from '../kv/errors.js';
import type { Logger } from '../lib/logger.js';
import { MemberError, type MemberErrorCode } from '../member/errors.js';
import { type CallStatus, TOO_MANY_REQUESTS } from '../rpc/handlers.js';
import { EtcdError, RESTORING, Status } from '../rpc/status.js';

/*
 * The status for each error. It has etcd's code and exact text, because clients compare the text.
 * Clients conclude from INVALID_ARGUMENT, NOT_FOUND, FAILED_PRECONDITION, OUT_OF_RANGE,
 * PERMISSION_DENIED and UNAUTHENTICATED that a write was not executed, so a write with an unknown
 * outcome must never end with one of them.
 */
const STATUSES: Readonly<
  Record<
    Exclude<KvErrorCode, 'KV_MALFORMED_REQUEST' | 'KV_RESTORE_REFUSED'> | MemberErrorCode,
    CallStatus
  >
> = {
  KV_EMPTY_KEY: { code: Status.INVALID_ARGUMENT, message: EtcdError.emptyKey },
  KV_KEY_NOT_FOUND: { code: Status.INVALID_ARGUMENT, message: EtcdError.keyNotFound },
  KV_VALUE_PROVIDED: etcd(Status.INVALID_ARGUMENT, 'value is provided'),
  KV_LEASE_PROVIDED: etcd(Status.INVALID_ARGUMENT, 'lease is provided'),
  KV_TOO_MANY_OPERATIONS: { code: Status.INVALID_ARGUMENT, message: EtcdError.tooManyOperations },
  KV_TXN_TOO_COSTLY: { code: Status.INVALID_ARGUMENT, message: EtcdError.requestTooLarge },
  KV_DUPLICATE_KEY: { code: Status.INVALID_ARGUMENT, message: EtcdError.duplicateKey },
  KV_INVALID_SORT_OPTION: etcd(Status.INVALID_ARGUMENT, 'invalid sort option'),
  KV_COMPACTED: { code: Status.OUT_OF_RANGE, message: EtcdError.compacted },
  KV_FUTURE_REVISION: { code: Status.OUT_OF_RANGE, message: EtcdError.futureRevision },
  KV_LEASE_NOT_FOUND: { code: Status.NOT_FOUND, message: EtcdError.leaseNotFound },
  KV_LEASE_EXISTS: { code: Status.FAILED_PRECONDITION, message: EtcdError.leaseExists },
  KV_LEASE_TTL_TOO_LARGE: { code: Status.OUT_OF_RANGE, message: EtcdError.leaseTtlTooLarge },
  KV_TOO_MANY_LEASES: {
    code: Status.FAILED_PRECONDITION,
    message: 'raftkv: the user has too many leases; revoke some, or raise --max-leases-per-user',
  },
  KV_USER_EMPTY: { code: Status.INVALID_ARGUMENT, message: EtcdError.userEmpty },
  KV_USER_EXISTS: { code: Status.FAILED_PRECONDITION, message: EtcdError.userExists },
  KV_USER_NOT_FOUND: { code: Status.FAILED_PRECONDITION, message: EtcdError.userNotFound },
  KV_ROLE_EMPTY: etcd(Status.INVALID_ARGUMENT, 'role name is empty'),
  KV_ROLE_EXISTS: { code: Status.FAILED_PRECONDITION, message: EtcdError.roleExists },
  KV_ROLE_NOT_FOUND: { code: Status.FAILED_PRECONDITION, message: EtcdError.roleNotFound },
  KV_ROLE_NOT_GRANTED: etcd(Status.FAILED_PRECONDITION, 'role is not granted to the user'),
  KV_PERMISSION_NOT_GIVEN: etcd(Status.INVALID_ARGUMENT, 'permission not given'),
  KV_PERMISSION_NOT_GRANTED: etcd(
    Status.FAILED_PRECONDITION,
    'permission is not granted to the role',
  ),
  KV_PERMISSION_DENIED: { code: Status.PERMISSION_DENIED, message: EtcdError.permissionDenied },
  KV_ROOT_USER_NOT_FOUND: etcd(Status.FAILED_PRECONDITION, 'root user does not exist'),
  KV_ROOT_ROLE_NOT_GRANTED: { code: Status.FAILED_PRECONDITION, message: EtcdError.noRootRole },
  KV_INVALID_AUTH_MANAGEMENT: etcd(Status.INVALID_ARGUMENT, 'invalid auth management'),
  KV_AUTH_NOT_ENABLED: { code: Status.FAILED_PRECONDITION, message: EtcdError.authNotEnabled },
  KV_AUTH_FAILED: { code: Status.INVALID_ARGUMENT, message: EtcdError.authFailed },
  // etcd defines no status for this error. This is what it actually sends.
  KV_AUTH_NO_PASSWORD_USER: {
    code: Status.UNKNOWN,
    message: 'auth: authentication failed, password was given for no password user',
  },
  KV_AUTH_VERIFY_ONLY: {
    code: Status.UNKNOWN,
    message: 'auth: token signing attempted with verify-only key',
  },
  KV_AUTH_OLD_REVISION: { code: Status.INVALID_ARGUMENT, message: EtcdError.oldAuthRevision },
  KV_NO_SPACE: { code: Status.RESOURCE_EXHAUSTED, message: EtcdError.noSpace },
  // The text of Go's gRPC, which fails to send such a response.
  KV_REPLY_TOO_LARGE: {
    code: Status.RESOURCE_EXHAUSTED,
    message: 'grpc: trying to send message larger than max',
  },
  KV_CORRUPT: etcd(Status.DATA_LOSS, 'corrupt cluster'),
  KV_RESTORING: { code: Status.UNAVAILABLE, message: RESTORING },
  KV_NOT_CAPABLE: etcd(Status.FAILED_PRECONDITION, 'not capable'),
  MEMBER_TIMEOUT: etcd(Status.UNAVAILABLE, 'request timed out'),
  MEMBER_TIMEOUT_LEADER_FAILURE: etcd(
    Status.UNAVAILABLE,
    'request timed out, possibly due to previous leader failure',
  ),
  MEMBER_LEADER_CHANGED: etcd(Status.UNAVAILABLE, 'leader changed'),
  MEMBER_NO_LEADER: { code: Status.UNAVAILABLE, message: EtcdError.noLeader },
  // etcd defines RESOURCE_EXHAUSTED for this error, but actually sends this status.
  MEMBER_TOO_MANY_REQUESTS: TOO_MANY_REQUESTS,
  MEMBER_REQUEST_TOO_LARGE: { code: Status.INVALID_ARGUMENT, message: EtcdError.requestTooLarge },
  MEMBER_STOPPED: etcd(Status.UNAVAILABLE, 'server stopped'),
  MEMBER_NOT_LEADER: etcd(Status.FAILED_PRECONDITION, 'not leader'),
  MEMBER_BAD_TRANSFEREE: etcd(Status.FAILED_PRECONDITION, 'bad leader transferee'),
  MEMBER_REMOVED: etcd(Status.UNAVAILABLE, 'server stopped'),
  MEMBER_DATA_LOST: etcd(Status.UNAVAILABLE, 'server stopped'),
  MEMBER_BACKUP_EXPIRED: {
    code: Status.ABORTED,
    message:
      'raftkv: the backup kept too much compacted history on disk; read it faster, ' +
      'or free disk space',
  },
  MEMBER_DATA_UNAVAILABLE: etcd(Status.UNAVAILABLE, 'server stopped'),
  MEMBER_DATA_DAMAGED: etcd(Status.UNAVAILABLE, 'server stopped'),
  MEMBER_DISK_FULL: etcd(Status.UNAVAILABLE, 'server stopped'),
  MEMBER_DATA_COPIED: etcd(Status.UNAVAILABLE, 'server stopped'),
  MEMBER_OUTDATED: etcd(Status.UNAVAILABLE, 'server stopped'),
  MEMBER_CLUSTER_OUTDATED: etcd(Status.UNAVAILABLE, 'server stopped'),
  MEMBER_CANNOT_REPAIR: etcd(Status.UNAVAILABLE, 'server stopped'),
  MEMBER_REPLACED: etcd(Status.UNAVAILABLE, 'server stopped'),
  MEMBER_CANNOT_JOIN: etcd(Status.UNAVAILABLE, 'server stopped'),
  MEMBER_ID_EXISTS: etcd(Status.FAILED_PRECONDITION, 'member ID already exist'),
  MEMBER_URL_EXISTS: { code: Status.FAILED_PRECONDITION, message: EtcdError.peerUrlsExist },
  MEMBER_NOT_FOUND: { code: Status.NOT_FOUND, message: EtcdError.memberNotFound },
  MEMBER_NOT_LEARNER: etcd(Status.FAILED_PRECONDITION, 'can only promote a learner member'),
  MEMBER_LEARNER_NOT_READY: {
    code: Status.FAILED_PRECONDITION,
    message: EtcdError.learnerNotReady,
  },
  MEMBER_TOO_MANY_LEARNERS: etcd(Status.FAILED_PRECONDITION, 'too many learner members in cluster'),
  // etcd defines FAILED_PRECONDITION for this error, but actually sends this status.
  MEMBER_NOT_ENOUGH_STARTED: { code: Status.UNKNOWN, message: EtcdError.notEnoughStarted },
  MEMBER_UNHEALTHY: { code: Status.UNAVAILABLE, message: EtcdError.unhealthyCluster },
};

export const NO_LEADER = STATUSES.MEMBER_NO_LEADER;
export const SERVER_STOPPED = STATUSES.MEMBER_STOPPED;
export const BAD_MEMBER_URLS = etcd(Status.INVALID_ARGUMENT, 'given member URLs are invalid');
export const CONTEXT_CANCELED = { code: Status.CANCELLED, message: 'context canceled' };
export const NOT_FOR_LEARNERS = {
  code: Status.FAILED_PRECONDITION,
  message: EtcdError.notForLearners,
};
export const INVALID_AUTH_TOKEN = {
  code: Status.UNAUTHENTICATED,
  message: EtcdError.invalidAuthToken,
};
export const LEADER_TRANSFER_TIMEOUT = etcd(
  Status.UNKNOWN,
  'request timed out, leader transfer took too long',
);

/** Go's names of the gRPC codes, for metrics and for clients that search for them in texts. */
export const CODE_NAMES: readonly string[] = Object.entries(Status)
  .sort(([, a], [, b]) => a - b)
  .map(([name]) => (name === 'OK' ? name : pascalCase(name)));

function pascalCase(name: string): string {
  const words = name.split('_').map((word) => word.charAt(0) + word.slice(1).toLowerCase());
  return words.join('').replace('Cancelled', 'Canceled');
}

/** Ends a call with a status that has no KvError or MemberError. */
export class StatusError extends Error {
  constructor(readonly status: CallStatus) {
    super(status.message);
  }
}

/**
 * Returns the status for a call whose handler threw `thrown`. An unknown error is a bug, and is
 * logged.
 */
export function statusOf(thrown: Error, logger: Logger): CallStatus {
  if (thrown instanceof StatusError) return thrown.status;
  const error = asKvError(thrown) ?? thrown;
  if (error instanceof KvError) {
    if (error.code === 'KV_RESTORE_REFUSED') {
      const reason = error.message && `: ${error.message}`;
      return {
        code: Status.FAILED_PRECONDITION,
        message: `raftkv: the restore has failed${reason}`,
      };
    }
    if (error.code !== 'KV_MALFORMED_REQUEST') return STATUSES[error.code];
    return { code: Status.INTERNAL, message: error.message };
  }
  if (error instanceof MemberError) return STATUSES[error.code];
  logger.error({ err: error }, 'request failed unexpectedly');
  return {
    code: Status.UNKNOWN,
    message: `unexpected error, see the log of this member: ${error.message}`,
  };
}

/** A status with the prefix of most of etcd's texts. */
export function etcd(code: Status, text: string): CallStatus {
  return { code, message: `etcdserver: ${text}` };
}
