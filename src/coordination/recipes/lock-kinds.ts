import type { Bytes, KeyValue } from '../../client/types.js';
import { namesLease } from '../../lib/lease-names.js';
import { type LockMode as Mode, lockOwners } from '../../lib/lock-owners.js';
import {
  PERMITS_VALUE,
  permitsIn,
  PLAIN_LOCK_VALUE,
  READ_WRITE_LOCK_VALUE,
} from '../../lib/recipe-keys.js';
import type { QueueRules } from './lock-queue.js';
import { candidateKeys, endsLikeMode, type OwnKeys } from './own-keys.js';

/*
 * Which key each kind of lock creates, and which older keys it waits for. All locks and elections
 * with one name form one queue:
 *
 *   kind            key                   waits for
 *   lock, election  <name>/<lease>        all
 *   permit          <name>/<lease>        all readers and writers, and a free permit
 *   writer          <name>/write/<lease>  all
 *   reader          <name>/read/<lease>   all except readers
 */

/**
 * Matches a Unix time in nanoseconds. The read-write lock of etcd's Go client ends its keys with
 * such a timestamp instead of a lease ID.
 */
const GO_TIME = /^\d{19}$/;

const MODES: readonly Mode[] = ['read', 'write'];

/** Describes the lock that a client wants to acquire. */
export interface Wanted {
  readonly name: string;
  /** The key of the client is `<queue>/<lease id>`. */
  readonly queue: string;
  readonly value: Bytes;
  /** The keys that can block the client. It waits only for keys that are older than its own. */
  readonly blockers: OwnKeys;
  /** The client owns the lock when fewer than `permits` older keys remain. */
  readonly permits: number;
  /** Whether any number of such clients can own the lock together. */
  readonly isShared?: boolean;
  /**
   * The kind of callback that the lock protects, if any. `close()` gives finite work time to
   * finish, and aborts endless work at once.
   */
  readonly work?: 'finite' | 'endless';
}

export function exclusiveLock(name: string): Wanted {
  const value = endsLikeMode(name) ? PLAIN_LOCK_VALUE : '';
  // The other keys that look like a reader or a writer can belong to an election or an etcd lock
  // named `<name>/read` or `<name>/write`, and names do not form a hierarchy.
  const isCertain = (id: string, kv: KeyValue) =>
    isReaderOrWriter(id, kv) && (kv.value.length > 0 || !namesLease(id, kv.lease));
  const blockers = candidatesAnd(name, ['read', 'write'], isCertain);
  return { name, queue: name, value, blockers, permits: 1 };
}

export function permit(name: string, permits: number): Wanted {
  return { ...exclusiveLock(name), permits, value: PERMITS_VALUE + permits };
}

export function readerOrWriter(name: string, mode: Mode): Wanted {
  const isShared = mode === 'read';
  return {
    name,
    queue: `${name}/${mode}`,
    value: READ_WRITE_LOCK_VALUE,
    blockers: isShared ? candidatesAnd(name, ['write']) : anyLockKeys(name),
    permits: 1,
    isShared,
  };
}

/** Describes the keys of any lock, semaphore, read-write lock or election with this name. */
export function anyLockKeys(name: string): OwnKeys {
  return candidatesAnd(name, ['read', 'write']);
}

/** Whether one of the keys of `anyLockKeys(name)` belongs to a read-write lock. */
export function hasMode(name: string, kv: KeyValue, ...modes: Mode[]): boolean {
  return modes.some((mode) => kv.key.toString().startsWith(`${name}/${mode}/`));
}

/** Whether one of the keys of `anyLockKeys(name)` belongs to a permit or a reader. */
export function mayShare(name: string, kv: KeyValue): boolean {
  return hasMode(name, kv, 'read') || permitsOf(kv) !== undefined;
}

/**
 * Returns the keys that own the lock.
 * @param queue all keys of `anyLockKeys(name)`, oldest first
 */
export function ownersAmong(name: string, queue: readonly KeyValue[]): KeyValue[] {
  return lockOwners(queue, (kv) => ({
    mode: MODES.find((mode) => hasMode(name, kv, mode)),
    permits: permitsOf(kv),
  }));
}

function permitsOf({ value }: KeyValue): number | undefined {
  return permitsIn(value.toString());
}

export function queueRules({ name, queue, permits, isShared }: Wanted): QueueRules {
  const rules = { prefix: `${queue}/`, blockedBy: `${name}/`, permits };
  if (!isShared) {
    return { ...rules, takesAllPermits: (kv) => hasMode(name, kv, 'read', 'write') };
  }
  // A reader does not read the keys of other readers, of which there can be thousands. The keys of
  // plain locks end in a lease ID, which begins with a minus sign or a hexadecimal digit.
  const alsoBlockedBy = { key: `${name}/-`, rangeEnd: `${name}/g` };
  return { ...rules, blockedBy: `${name}/write/`, alsoBlockedBy };
}

/** Describes the keys of plain locks and elections, and of a read-write lock in these modes. */
function candidatesAnd(name: string, modes: readonly Mode[], accepts = isReaderOrWriter): OwnKeys {
  const plain = candidateKeys(name);
  const matches = (suffix: string, kv: KeyValue): boolean => {
    const mode = modes.find((candidate) => suffix.startsWith(`${candidate}/`));
    return mode ? accepts(suffix.slice(mode.length + 1), kv) : plain.matches(suffix, kv);
  };
  return { ...plain, matches };
}

function isReaderOrWriter(id: string, { lease, value }: KeyValue): boolean {
  // The keys of a read-write lock have either an empty value or READ_WRITE_LOCK_VALUE. A key with
  // any other value belongs to a plain lock or an election.
  if (value.length > 0 && value.toString() !== READ_WRITE_LOCK_VALUE) return false;
  return namesLease(id, lease) || (lease !== 0n && GO_TIME.test(id));
}
