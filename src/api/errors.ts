import { asKvError, KvError, type KvErrorCode } from '../kv/errors.js';
import { asError } from '../lib/errors.js';
import type { Logger } from '../lib/logger.js';
import { MemberError, type MemberErrorCode } from '../member/errors.js';
import { type CallStatus, TOO_MANY_REQUESTS } from '../rpc/handlers.js';
import { EtcdError, ProtocolText, Status } from '../rpc/status.js';

function withCode(code: Status): (message: string) => CallStatus {
  return (message) => ({ code, message });
}

const invalidArgument = withCode(Status.INVALID_ARGUMENT);
const failedPrecondition = withCode(Status.FAILED_PRECONDITION);
const unavailable = withCode(Status.UNAVAILABLE);
const outOfRange = withCode(Status.OUT_OF_RANGE);
const unknown = withCode(Status.UNKNOWN);

export const SERVER_STOPPED = unavailable(EtcdError.stopped);

/*
 * The gRPC status for each error. The code and the text are exactly those of etcd, because clients
 * compare the text.
 *
 * A write with an unknown outcome must never end with one of the following codes, because clients
 * take them to mean that the write was not executed: INVALID_ARGUMENT, NOT_FOUND,
 * FAILED_PRECONDITION, OUT_OF_RANGE, PERMISSION_DENIED and UNAUTHENTICATED.
 */
const STATUSES: Readonly<
  Record<
    Exclude<KvErrorCode, 'KV_MALFORMED_REQUEST' | 'KV_RESTORE_REFUSED'> | MemberErrorCode,
    CallStatus
  >
> = {
  KV_EMPTY_KEY: invalidArgument(EtcdError.emptyKey),
  KV_KEY_NOT_FOUND: invalidArgument(EtcdError.keyNotFound),
  KV_VALUE_PROVIDED: invalidArgument('etcdserver: value is provided'),
  KV_LEASE_PROVIDED: invalidArgument('etcdserver: lease is provided'),
  KV_TOO_MANY_OPERATIONS: invalidArgument(EtcdError.tooManyOperations),
  KV_TXN_TOO_COSTLY: invalidArgument(EtcdError.requestTooLarge),
  KV_DUPLICATE_KEY: invalidArgument(EtcdError.duplicateKey),
  KV_INVALID_SORT_OPTION: invalidArgument('etcdserver: invalid sort option'),
  KV_COMPACTED: outOfRange(EtcdError.compacted),
  KV_FUTURE_REVISION: outOfRange(EtcdError.futureRevision),
  KV_LEASE_NOT_FOUND: { code: Status.NOT_FOUND, message: EtcdError.leaseNotFound },
  KV_LEASE_EXISTS: failedPrecondition(EtcdError.leaseExists),
  KV_LEASE_TTL_TOO_LARGE: outOfRange(EtcdError.leaseTtlTooLarge),
  KV_TOO_MANY_LEASES: failedPrecondition(
    'raftkv: the user has too many leases; revoke some, or raise --max-leases-per-user',
  ),
  KV_USER_EMPTY: invalidArgument(EtcdError.userEmpty),
  KV_USER_EXISTS: failedPrecondition(EtcdError.userExists),
  KV_USER_NOT_FOUND: failedPrecondition(EtcdError.userNotFound),
  KV_ROLE_EMPTY: invalidArgument('etcdserver: role name is empty'),
  KV_ROLE_EXISTS: failedPrecondition(EtcdError.roleExists),
  KV_ROLE_NOT_FOUND: failedPrecondition(EtcdError.roleNotFound),
  KV_ROLE_NOT_GRANTED: failedPrecondition('etcdserver: role is not granted to the user'),
  KV_PERMISSION_NOT_GIVEN: invalidArgument('etcdserver: permission not given'),
  KV_PERMISSION_NOT_GRANTED: failedPrecondition(
    'etcdserver: permission is not granted to the role',
  ),
  KV_PERMISSION_DENIED: { code: Status.PERMISSION_DENIED, message: EtcdError.permissionDenied },
  KV_ROOT_USER_NOT_FOUND: failedPrecondition(EtcdError.noRootUser),
  KV_ROOT_ROLE_NOT_GRANTED: failedPrecondition(EtcdError.noRootRole),
  KV_INVALID_AUTH_MANAGEMENT: invalidArgument('etcdserver: invalid auth management'),
  KV_AUTH_NOT_ENABLED: failedPrecondition(EtcdError.authNotEnabled),
  KV_AUTH_FAILED: invalidArgument(EtcdError.authFailed),
  // etcd defines no status for this error. In practice it sends the status below.
  KV_AUTH_NO_PASSWORD_USER: unknown(EtcdError.noPasswordUser),
  KV_AUTH_PASSWORD_NOT_ALLOWED: failedPrecondition(
    'raftkv: a user that was created without a password cannot be given one; ' +
      'add another user with a password, and grant it the same roles',
  ),
  KV_AUTH_VERIFY_ONLY: unknown('auth: token signing attempted with verify-only key'),
  KV_AUTH_OLD_REVISION: invalidArgument(EtcdError.oldAuthRevision),
  KV_NO_SPACE: {
    code: Status.RESOURCE_EXHAUSTED,
    message: EtcdError.noSpace,
    detail: ProtocolText.notApplied,
  },
  KV_REPLY_TOO_LARGE: { code: Status.RESOURCE_EXHAUSTED, message: ProtocolText.replyTooLarge },
  KV_CORRUPT: etcd(Status.DATA_LOSS, 'corrupt cluster'),
  KV_RESTORING: unavailable(ProtocolText.restoring),
  KV_NOT_CAPABLE: failedPrecondition(EtcdError.notCapable),
  MEMBER_TIMEOUT: unavailable(EtcdError.timeout),
  MEMBER_TIMEOUT_LEADER_FAILURE: unavailable(
    'etcdserver: request timed out, possibly due to previous leader failure',
  ),
  MEMBER_LEADER_CHANGED: unavailable(EtcdError.leaderChanged),
  MEMBER_NO_LEADER: unavailable(EtcdError.noLeader),
  // etcd defines RESOURCE_EXHAUSTED for this error, but actually sends UNKNOWN.
  MEMBER_TOO_MANY_REQUESTS: TOO_MANY_REQUESTS,
  MEMBER_REQUEST_TOO_LARGE: invalidArgument(EtcdError.requestTooLarge),
  MEMBER_STOPPED: SERVER_STOPPED,
  MEMBER_NOT_LEADER: failedPrecondition('etcdserver: not leader'),
  MEMBER_BAD_TRANSFEREE: failedPrecondition('etcdserver: bad leader transferee'),
  MEMBER_REMOVED: SERVER_STOPPED,
  MEMBER_DATA_LOST: SERVER_STOPPED,
  MEMBER_BACKUP_EXPIRED: {
    code: Status.ABORTED,
    message:
      'raftkv: the backup was aborted because it kept too much obsolete data on disk; ' +
      'download the backup faster, or free up disk space',
  },
  MEMBER_DATA_UNAVAILABLE: SERVER_STOPPED,
  MEMBER_DATA_DAMAGED: SERVER_STOPPED,
  MEMBER_DISK_FULL: SERVER_STOPPED,
  MEMBER_DATA_COPIED: SERVER_STOPPED,
  MEMBER_OUTDATED: SERVER_STOPPED,
  MEMBER_CANNOT_REPAIR: SERVER_STOPPED,
  MEMBER_REPLACED: SERVER_STOPPED,
  MEMBER_CANNOT_JOIN: SERVER_STOPPED,
  MEMBER_ID_EXISTS: failedPrecondition('etcdserver: member ID already exist'),
  MEMBER_URL_EXISTS: failedPrecondition(EtcdError.peerUrlsExist),
  MEMBER_NOT_FOUND: { code: Status.NOT_FOUND, message: EtcdError.memberNotFound },
  MEMBER_NOT_LEARNER: failedPrecondition('etcdserver: can only promote a learner member'),
  MEMBER_LEARNER_NOT_READY: failedPrecondition(EtcdError.learnerNotReady),
  MEMBER_TOO_MANY_LEARNERS: failedPrecondition('etcdserver: too many learner members in cluster'),
  // etcd defines FAILED_PRECONDITION for this error, but actually sends UNKNOWN.
  MEMBER_NOT_ENOUGH_STARTED: unknown(EtcdError.notEnoughStarted),
  MEMBER_UNHEALTHY: unavailable(EtcdError.unhealthyCluster),
};

export const NO_LEADER = STATUSES.MEMBER_NO_LEADER;
export const NO_LEADER_YET = unavailable(
  `${EtcdError.noLeader}; this member has had none since it started`,
);
export const BAD_MEMBER_URLS = invalidArgument('etcdserver: given member URLs are invalid');
export const CONTEXT_CANCELED = { code: Status.CANCELLED, message: 'context canceled' };
export const NOT_FOR_LEARNERS = failedPrecondition(EtcdError.notForLearners);
export const INVALID_AUTH_TOKEN = {
  code: Status.UNAUTHENTICATED,
  message: EtcdError.invalidAuthToken,
};
export const TOKEN_FORGOTTEN = unavailable(
  'raftkv: this member has just started and does not know the token; log in again',
);
export const REPLY_DISCARDED = {
  ...unknown(ProtocolText.replyDiscarded),
  detail: 'the write was applied, but its response is larger than --max-response-bytes',
};
export const LEADER_TRANSFER_TIMEOUT = unknown(
  'etcdserver: request timed out, leader transfer took too long',
);

/**
 * The names of the gRPC codes as Go spells them. They are used in metrics, and some clients search
 * error messages for them.
 */
export const CODE_NAMES: readonly string[] = Object.entries(Status)
  .sort(([, a], [, b]) => a - b)
  .map(([name]) => (name === 'OK' ? name : pascalCase(name)));

function pascalCase(name: string): string {
  const words = name.split('_').map((word) => word.charAt(0) + word.slice(1).toLowerCase());
  return words.join('').replace('Cancelled', 'Canceled');
}

/** Thrown to end a call with a status for which no KvError or MemberError exists. */
export class StatusError extends Error {
  constructor(readonly status: CallStatus) {
    super(status.message);
  }
}

/**
 * Returns the status for a call whose handler threw `thrown`. An unknown error is a bug, and is
 * logged.
 */
export function toStatus(thrown: unknown, logger: Logger): CallStatus {
  if (thrown instanceof StatusError) return thrown.status;
  const error = asKvError(thrown) ?? asError(thrown);
  if (error instanceof KvError) {
    if (error.code === 'KV_RESTORE_REFUSED') {
      const reason = error.message && `: ${error.message}`;
      return failedPrecondition(ProtocolText.restoreFailed + reason);
    }
    if (error.code === 'KV_REPLY_TOO_LARGE' || error.code === 'KV_TXN_TOO_COSTLY') {
      return { ...STATUSES[error.code], detail: error.message };
    }
    if (error.code !== 'KV_MALFORMED_REQUEST') return STATUSES[error.code];
    return { code: Status.INTERNAL, message: error.message };
  }
  if (error instanceof MemberError) return STATUSES[error.code];
  logger.error({ err: error }, 'request failed unexpectedly');
  return unknown(`unexpected error, see the log of this member: ${error.message}`);
}

/** Whether the member has failed with an error that clients get as UNAVAILABLE. */
export function isUnavailable(thrown: unknown): boolean {
  return thrown instanceof MemberError && STATUSES[thrown.code].code === Status.UNAVAILABLE;
}

/** Returns a status whose message has the prefix `etcdserver:`, like most of etcd's errors. */
export function etcd(code: Status, text: string): CallStatus {
  return { code, message: `etcdserver: ${text}` };
}
