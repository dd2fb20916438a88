import { RaftkvError } from '../lib/errors.js';
import { formatPaddedId } from '../lib/ids.js';
import { MalformedMessageError } from '../rpc/wire.js';

/**
 * An error that means that a request was rejected and has changed nothing. `api/errors.ts` converts
 * each error code to the gRPC status and message that etcd uses.
 */
export class KvError extends RaftkvError {
  constructor(
    readonly code: KvErrorCode,
    message: string,
  ) {
    super(message);
  }
}

export type KvErrorCode =
  | 'KV_EMPTY_KEY'
  | 'KV_KEY_NOT_FOUND'
  | 'KV_VALUE_PROVIDED'
  | 'KV_LEASE_PROVIDED'
  | 'KV_TOO_MANY_OPERATIONS'
  | 'KV_TXN_TOO_COSTLY'
  | 'KV_DUPLICATE_KEY'
  | 'KV_INVALID_SORT_OPTION'
  | 'KV_COMPACTED'
  | 'KV_FUTURE_REVISION'
  | 'KV_LEASE_NOT_FOUND'
  | 'KV_LEASE_EXISTS'
  | 'KV_LEASE_TTL_TOO_LARGE'
  | 'KV_TOO_MANY_LEASES'
  | 'KV_USER_EMPTY'
  | 'KV_USER_EXISTS'
  | 'KV_USER_NOT_FOUND'
  | 'KV_ROLE_EMPTY'
  | 'KV_ROLE_EXISTS'
  | 'KV_ROLE_NOT_FOUND'
  | 'KV_ROLE_NOT_GRANTED'
  | 'KV_PERMISSION_NOT_GIVEN'
  | 'KV_PERMISSION_NOT_GRANTED'
  | 'KV_PERMISSION_DENIED'
  | 'KV_ROOT_USER_NOT_FOUND'
  | 'KV_ROOT_ROLE_NOT_GRANTED'
  | 'KV_INVALID_AUTH_MANAGEMENT'
  | 'KV_AUTH_NOT_ENABLED'
  | 'KV_AUTH_FAILED'
  | 'KV_AUTH_NO_PASSWORD_USER'
  | 'KV_AUTH_PASSWORD_NOT_ALLOWED'
  | 'KV_AUTH_OLD_REVISION'
  | 'KV_AUTH_VERIFY_ONLY'
  | 'KV_NO_SPACE'
  | 'KV_REPLY_TOO_LARGE'
  | 'KV_CORRUPT'
  | 'KV_RESTORING'
  | 'KV_RESTORE_REFUSED'
  | 'KV_NOT_CAPABLE'
  | 'KV_MALFORMED_REQUEST';

export function compacted(revision: number, compactRevision: number): KvError {
  return new KvError(
    'KV_COMPACTED',
    `revision ${revision} has been compacted, the oldest available revision is ${compactRevision}`,
  );
}

export function futureRevision(revision: number, current: number): KvError {
  return new KvError(
    'KV_FUTURE_REVISION',
    `revision ${revision} is in the future, the current revision is ${current}`,
  );
}

export function keyNotFound(): KvError {
  return new KvError(
    'KV_KEY_NOT_FOUND',
    'the key does not exist, but ignore_value and ignore_lease require an existing key',
  );
}

/** etcd reports an empty operation as "key not found", so this error uses KV_KEY_NOT_FOUND. */
export function emptyOperation(): KvError {
  return new KvError('KV_KEY_NOT_FOUND', 'an operation of the transaction is empty');
}

export function leaseNotFound(lease: bigint): KvError {
  return new KvError(
    'KV_LEASE_NOT_FOUND',
    `lease ${formatPaddedId(lease)} does not exist; it was revoked, has expired, ` +
      'or was never granted',
  );
}

/**
 * The error for a command that at least one member does not understand. The command changes nothing
 * on any member.
 */
export function notCapable(problem: string): KvError {
  return new KvError('KV_NOT_CAPABLE', `${problem}; upgrade all members to the same version`);
}

/**
 * If `error` means that the request was rejected, returns the KvError to send to the client. If
 * `error` means that the member itself has failed, returns null.
 */
export function asKvError(error: unknown): KvError | null {
  if (error instanceof KvError) return error;
  if (!(error instanceof MalformedMessageError)) return null;
  return new KvError('KV_MALFORMED_REQUEST', `grpc: error unmarshalling request: ${error.message}`);
}

/** The error contains no details, so that it does not reveal which keys exist. */
export function permissionDenied(): KvError {
  return new KvError('KV_PERMISSION_DENIED', 'the user does not have permission for this request');
}

/**
 * The error for a request that is not authenticated. It is also the error for an attempt to add a
 * user with an empty name.
 */
export function userEmpty(): KvError {
  return new KvError('KV_USER_EMPTY', 'the user name is empty; authenticate first');
}

export function oldAuthRevision(asked: number, current: number): KvError {
  return new KvError(
    'KV_AUTH_OLD_REVISION',
    `users or roles have changed: the request has auth revision ${asked}, ` +
      `the current one is ${current}`,
  );
}

export function userNotFound(): KvError {
  return new KvError('KV_USER_NOT_FOUND', 'the user does not exist');
}

export function roleNotFound(): KvError {
  return new KvError('KV_ROLE_NOT_FOUND', 'the role does not exist');
}

export function authNotEnabled(): KvError {
  return new KvError('KV_AUTH_NOT_ENABLED', 'authentication is not enabled');
}

/** A login fails with this same error whether the user is unknown or the password is wrong. */
export function authFailed(): KvError {
  return new KvError('KV_AUTH_FAILED', 'the user does not exist, or the password is wrong');
}

/**
 * The error for a change that would leave nobody able to administer the cluster, such as deleting
 * the user `root`. It is also the error for an attempt to grant a permission on an empty key range.
 */
export function invalidAuthManagement(problem: string): KvError {
  return new KvError('KV_INVALID_AUTH_MANAGEMENT', problem);
}
