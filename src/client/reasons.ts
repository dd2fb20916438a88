import { EtcdError } from '../rpc/status.js';

/**
 * Why a member has refused a request. The etcd API sends only a gRPC status and an error message,
 * so the client derives the reason from the message. docs/reference/errors.md lists the reasons.
 */
export type ClientErrorReason =
  | 'AUTH_FAILED'
  | 'AUTH_NOT_ENABLED'
  | 'AUTH_OLD_REVISION'
  | 'COMPACTED'
  | 'DUPLICATE_KEY'
  | 'EMPTY_KEY'
  | 'FUTURE_REVISION'
  | 'INVALID_AUTH_TOKEN'
  | 'KEY_NOT_FOUND'
  | 'LEARNER_NOT_READY'
  | 'LEASE_EXISTS'
  | 'LEASE_NOT_FOUND'
  | 'LEASE_TTL_TOO_LARGE'
  | 'NOT_ENOUGH_STARTED'
  | 'NOT_FOR_LEARNERS'
  | 'NO_LEADER'
  | 'NO_SPACE'
  | 'NO_SUCH_MEMBER'
  | 'PEER_URL_EXISTS'
  | 'PERMISSION_DENIED'
  | 'REQUEST_TOO_LARGE'
  | 'ROLE_EXISTS'
  | 'ROLE_NOT_FOUND'
  | 'TOO_MANY_OPERATIONS'
  | 'TOO_MANY_REQUESTS'
  | 'UNHEALTHY_CLUSTER'
  | 'USER_EMPTY'
  | 'USER_EXISTS'
  | 'USER_NOT_FOUND';

const TEXTS: Readonly<Record<ClientErrorReason, string>> = {
  AUTH_FAILED: EtcdError.authFailed,
  AUTH_NOT_ENABLED: EtcdError.authNotEnabled,
  AUTH_OLD_REVISION: EtcdError.oldAuthRevision,
  COMPACTED: EtcdError.compacted,
  DUPLICATE_KEY: EtcdError.duplicateKey,
  EMPTY_KEY: EtcdError.emptyKey,
  FUTURE_REVISION: EtcdError.futureRevision,
  INVALID_AUTH_TOKEN: EtcdError.invalidAuthToken,
  KEY_NOT_FOUND: EtcdError.keyNotFound,
  LEARNER_NOT_READY: EtcdError.learnerNotReady,
  LEASE_EXISTS: EtcdError.leaseExists,
  LEASE_NOT_FOUND: EtcdError.leaseNotFound,
  LEASE_TTL_TOO_LARGE: EtcdError.leaseTtlTooLarge,
  NOT_ENOUGH_STARTED: EtcdError.notEnoughStarted,
  NOT_FOR_LEARNERS: EtcdError.notForLearners,
  NO_LEADER: EtcdError.noLeader,
  NO_SPACE: EtcdError.noSpace,
  NO_SUCH_MEMBER: EtcdError.memberNotFound,
  PEER_URL_EXISTS: EtcdError.peerUrlsExist,
  PERMISSION_DENIED: EtcdError.permissionDenied,
  REQUEST_TOO_LARGE: EtcdError.requestTooLarge,
  ROLE_EXISTS: EtcdError.roleExists,
  ROLE_NOT_FOUND: EtcdError.roleNotFound,
  TOO_MANY_OPERATIONS: EtcdError.tooManyOperations,
  TOO_MANY_REQUESTS: EtcdError.tooManyRequests,
  UNHEALTHY_CLUSTER: EtcdError.unhealthyCluster,
  USER_EMPTY: EtcdError.userEmpty,
  USER_EXISTS: EtcdError.userExists,
  USER_NOT_FOUND: EtcdError.userNotFound,
};

const REASONS = Object.keys(TEXTS) as readonly ClientErrorReason[];

/**
 * Finds the reason in a member's error text. It matches substrings, because etcd adds a prefix to
 * some texts, and because an embedded member appends an explanation to its "no leader" error.
 */
export function findReason(text: string): ClientErrorReason | null {
  return REASONS.find((reason) => text.includes(TEXTS[reason])) ?? null;
}
