import { asError, RaftkvError } from '../../lib/errors.js';
import { StorageError } from '../../raft/errors.js';
import { DamageError, DirectoryLockedError, UnreadableError } from '../errors.js';
import { errorCode } from '../files.js';
import { isMissing, lostError } from './presence.js';

/**
 * Converts an error from the `level` package, LevelDB or the file system to a RaftkvError. `doing`
 * names the operation that failed, and appears in messages such as "database X cannot be opened".
 */
export function storageFailure(
  location: string,
  doing: 'opened' | 'read' | 'written' | 'compacted',
  thrown: unknown,
): Error {
  if (thrown instanceof RaftkvError) return thrown;
  const error = asError(thrown);
  // If opening a database fails, the `level` package wraps LevelDB's error in an error of its own.
  const cause =
    errorCode(error) === 'LEVEL_DATABASE_NOT_OPEN' ? asError(error.cause ?? error) : error;
  const code = errorCode(cause);
  if (code === 'LEVEL_LOCKED') return new DirectoryLockedError(location, 'another process');
  // Detects a bad sector or a truncated table. Write errors are not treated as damage, because they
  // mean that the disk is failing, and replacing the data on that disk would not help.
  const isRead = doing !== 'written';
  if (isRead && (code === 'EIO' || cause.message.includes('Input/output error'))) {
    return new UnreadableError(location, cause);
  }
  if (!isRead && isMissing(cause)) return lostError(location);
  if (code === 'LEVEL_CORRUPTION' || (isRead && cause.message.includes('.ldb: Invalid argument'))) {
    return new DamageError(location, cause.message, undefined, { cause });
  }
  return new StorageError(
    `database ${location} cannot be ${doing}: ${cause.message}; check the disk, then restart`,
    {
      cause,
      // LevelDB reports a full disk only in the message text.
      isFull: code === 'ENOSPC' || /No space left on device/.test(cause.message),
    },
  );
}
