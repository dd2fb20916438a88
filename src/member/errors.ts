import { RaftkvError } from '../lib/errors.js';
import { formatId } from '../lib/ids.js';

/**
 * A request to a member has failed, or the member must stop. api/errors.ts maps each code to the
 * gRPC status and text of etcd.
 */
export class MemberError extends RaftkvError {
  /** @internal */
  constructor(
    /** Identifies the kind of error. Unlike the message, the code is stable across releases. */
    readonly code: MemberErrorCode,
    message: string,
    options?: ErrorOptions,
  ) {
    super(message, options);
  }
}

/** The data on disk differ from the data of the peers. The member must not start. */
export class InconsistentError extends RaftkvError {
  readonly code = 'MEMBER_INCONSISTENT';

  constructor(memberId: bigint) {
    super(
      `${formatId(memberId)} found data inconsistency with peers; ` +
        'see docs/how-to/runbooks.md, "Members that differ"',
    );
  }
}

/**
 * | code                          | was a write applied?                            |
 * |-------------------------------|-------------------------------------------------|
 * | MEMBER_TIMEOUT                | unknown                                         |
 * | MEMBER_TIMEOUT_LEADER_FAILURE | unknown; the leader changed during the request  |
 * | MEMBER_LEADER_CHANGED         | no: another entry replaced it                   |
 * | MEMBER_NO_LEADER              | no                                              |
 * | MEMBER_TOO_MANY_REQUESTS      | no: rejected before it was appended             |
 * | MEMBER_REQUEST_TOO_LARGE      | no: rejected before it was appended             |
 * | MEMBER_DATA_UNAVAILABLE       | no                                              |
 * | MEMBER_STOPPED                | unknown for a pending write; no for a new one   |
 * | all other codes               | no: the request was rejected, or is not a write |
 */
export type MemberErrorCode =
  | 'MEMBER_TIMEOUT'
  | 'MEMBER_TIMEOUT_LEADER_FAILURE'
  | 'MEMBER_LEADER_CHANGED'
  | 'MEMBER_NO_LEADER'
  | 'MEMBER_TOO_MANY_REQUESTS'
  | 'MEMBER_REQUEST_TOO_LARGE'
  | 'MEMBER_STOPPED'
  | 'MEMBER_NOT_LEADER'
  | 'MEMBER_BAD_TRANSFEREE'
  /** The member was removed from the cluster. It stops, or does not start. */
  | 'MEMBER_REMOVED'
  /** The member has lost its data directory. It stops, or does not start. */
  | 'MEMBER_DATA_LOST'
  /**
   * The member has no usable data, for example because its key space is damaged. This lasts until a
   * snapshot or a restore has replaced the data. Other members can answer the request.
   */
  | 'MEMBER_DATA_UNAVAILABLE'
  /** The key space is damaged. The member stops, and replaces the key space at its next start. */
  | 'MEMBER_DATA_DAMAGED'
  /**
   * The disk is almost full, and the other members have a majority without this one. The member
   * stops.
   */
  | 'MEMBER_DISK_FULL'
  /**
   * A backup was aborted because it forced the member to keep too much obsolete data on disk.
   * Either the client read the backup too slowly, or the disk is almost full.
   */
  | 'MEMBER_BACKUP_EXPIRED'
  /** The data directory is a copy, or was restored from an older copy. The member stops. */
  | 'MEMBER_DATA_COPIED'
  /**
   * The cluster uses commands that this build does not understand. The member stops, or does not
   * start.
   */
  | 'MEMBER_OUTDATED'
  /** The cluster that the member tries to join has an unexpected id, or does not respond. */
  | 'MEMBER_CANNOT_JOIN'
  /** `--force-new-cluster` was refused. The member does not start, and its data is unchanged. */
  | 'MEMBER_CANNOT_REPAIR'
  /** The cluster was repaired with the data of another member, so this member stops. */
  | 'MEMBER_REPLACED'
  | 'MEMBER_ID_EXISTS'
  | 'MEMBER_URL_EXISTS'
  | 'MEMBER_NOT_FOUND'
  | 'MEMBER_NOT_LEARNER'
  | 'MEMBER_LEARNER_NOT_READY'
  | 'MEMBER_TOO_MANY_LEARNERS'
  | 'MEMBER_NOT_ENOUGH_STARTED'
  | 'MEMBER_UNHEALTHY';

/**
 * One error object is shared by all rejected requests, because capturing a stack trace costs more
 * than serving a request.
 */
export const OVERLOADED = new MemberError(
  'MEMBER_TOO_MANY_REQUESTS',
  'the member cannot finish the request in time; send fewer requests',
);

export function stoppedError(): MemberError {
  return new MemberError('MEMBER_STOPPED', 'the member has stopped');
}
