import { RaftkvError } from '../lib/errors.js';
import { formatId } from '../lib/ids.js';

/** A log record is damaged. The member must stop. */
export class CorruptRecordError extends RaftkvError {
  readonly code = 'RAFT_CORRUPT_RECORD';
}

/**
 * A write or sync has failed, and the member must stop. Retrying is not safe, because a later sync
 * can succeed even though data was lost.
 */
export class StorageError extends RaftkvError {
  readonly code = 'RAFT_STORAGE';
  /** Whether the operation failed only because the disk is full. */
  readonly isFull: boolean;

  constructor(
    message: string,
    { isFull = false, ...options }: ErrorOptions & { readonly isFull?: boolean } = {},
  ) {
    super(message, options);
    this.isFull = isFull;
  }
}

/**
 * This member is not the leader. Nothing was appended, so the caller can propose again elsewhere.
 */
export class NotLeaderError extends RaftkvError {
  readonly code = 'RAFT_NOT_LEADER';
}

/** Too many requests are waiting. Nothing was appended. */
export class OverloadedError extends RaftkvError {
  readonly code = 'RAFT_OVERLOADED';
}

/** The member is stopping or has stopped. */
export class StoppedError extends RaftkvError {
  readonly code = 'RAFT_STOPPED';
}

/** Leadership was not transferred. */
export class TransferError extends RaftkvError {
  readonly code = 'RAFT_TRANSFER';
}

/**
 * The state machine closed a snapshot before the leader had finished reading it. The leader then
 * opens a new snapshot.
 */
export class SnapshotExpiredError extends RaftkvError {
  readonly code = 'RAFT_SNAPSHOT_EXPIRED';
}

/**
 * An invariant of Raft does not hold, because of a bug or undetected damage. The member must stop.
 */
export class InvariantError extends RaftkvError {
  readonly code = 'RAFT_INVARIANT';
}

/**
 * The other members have a leader whose log lacks entries that this member knows to be committed.
 * The member stops without changing its data.
 */
export class DivergedError extends RaftkvError {
  readonly code = 'RAFT_DIVERGED';

  constructor(peer: bigint, commitIndex: number) {
    super(
      `the log of this member, committed through index ${commitIndex}, has diverged from the log ` +
        `of member ${formatId(peer)} and its cluster. The disks of that cluster were probably ` +
        'rolled back to snapshots, so this data directory may have the only copy of ' +
        'acknowledged writes. Keep this directory, and decide which data to use: ' +
        'see docs/how-to/runbooks.md, "Logs that have diverged"',
    );
  }
}
