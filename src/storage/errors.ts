import { DamagedStoreError } from '../kv/ports.js';
import { RaftkvError } from '../lib/errors.js';
import type { Logger } from '../lib/logger.js';

/**
 * Data on disk are damaged or missing. The member must not start, because it may have lost votes
 * and acknowledged entries. Code that would give up such data must use `retryIfDamaged`.
 */
export class DamageError extends RaftkvError {
  readonly code: string = 'STORAGE_DAMAGE';

  constructor(
    /** The path of the damaged database or file. */
    readonly path: string,
    found: string,
    remedy = RUNBOOK,
    options?: ErrorOptions,
  ) {
    super(`${path}: ${found}; ${remedy}`, options);
  }
}

export function isDamage(error: unknown): error is DamageError | DamagedStoreError {
  return error instanceof DamageError || error instanceof DamagedStoreError;
}

/**
 * Calls `load` a second time if it finds damage, because damage counts only if it is found twice.
 * After one failed system call, LevelDB can report that intact files or records are missing.
 */
export async function retryIfDamaged<T>(load: () => Promise<T>, logger?: Logger): Promise<T> {
  try {
    return await load();
  } catch (error) {
    if (!isDamage(error)) throw error;
    logger?.warn({ reason: error.message }, 'failed to load the data, trying once more');
    return load();
  }
}

/** The advice in messages about damaged data. */
const RUNBOOK = 'see docs/how-to/runbooks.md, "A member refuses its data"';

/**
 * The disk has reported an I/O error. A member replaces such data like damaged data, because a bad
 * sector stays unreadable. But the error may also pass, so a restart can help.
 */
export class UnreadableError extends DamageError {
  override readonly code = 'STORAGE_UNREADABLE';

  constructor(path: string, cause: Error) {
    const remedy = `check the disk, then restart. If the error persists, ${RUNBOOK}`;
    super(path, cause.message, remedy, { cause });
  }
}

/** Another process, or another member of this process, uses the data directory. */
export class DirectoryLockedError extends RaftkvError {
  readonly code = 'STORAGE_LOCKED';

  constructor(path: string, holder: string) {
    super(
      `data directory ${path} is in use by ${holder}; ` +
        'stop it first, or give this member another data directory',
    );
  }
}

/** The Raft log that belongs to a data directory is not in the location given by `--wal-dir`. */
export class LogElsewhereError extends RaftkvError {
  readonly code = 'STORAGE_LOG_ELSEWHERE';

  constructor(dataDir: string, found: string) {
    super(
      `the log of data directory ${dataDir} is missing: ${found}; check --wal-dir. ` +
        `If the log is lost, ${RUNBOOK}`,
    );
  }
}

/** The data directory contains only a part of a backup. */
export class IncompleteRestoreError extends RaftkvError {
  readonly code = 'STORAGE_INCOMPLETE_RESTORE';

  constructor(dataDir: string) {
    super(
      `the restore of a backup to ${dataDir} is incomplete; ` +
        'if the restore is no longer running, run `raftkv snapshot restore` again',
    );
  }
}

/** The data directory belongs to another member or another cluster. */
export class OtherMemberError extends RaftkvError {
  readonly code = 'STORAGE_OTHER_MEMBER';
}

/** A data directory or backup has a format that this version cannot read. Nothing was changed. */
export class NewerFormatError extends RaftkvError {
  readonly code = 'STORAGE_NEWER_FORMAT';
}

/** A snapshot or backup is damaged. */
export class SnapshotStreamError extends RaftkvError {
  readonly code = 'STORAGE_SNAPSHOT_STREAM';
}
