import { RaftkvError } from '../lib/errors.js';
import type { Gathered } from '../lib/parts.js';

/**
 * A position in the history of the key space. `main` is the revision as etcd defines it, and `sub`
 * orders the changes within that revision.
 */
export interface Revision {
  readonly main: number;
  readonly sub: number;
}

/**
 * The tables that the state machine keeps in its store.
 *
 * | table      | key                           | value                 |
 * |------------|-------------------------------|-----------------------|
 * | `revision` | see kv/revision-chunks.ts     | see the same file     |
 * | `member`   | member id (8 bytes BE)        | see kv/members.ts     |
 * | `lease`    | lease id (8 bytes BE, signed) | see kv/lease-table.ts |
 * | `auth`     | see kv/auth/auth-store.ts     | see the same file     |
 * | `alarm`    | see kv/alarms.ts              | see the same file     |
 * | `meta`     | a short name                  | see kv/load.ts        |
 * | `upload`   | see kv/restore.ts             | see the same file     |
 */
export type Table = 'revision' | 'member' | 'lease' | 'auth' | 'alarm' | 'meta' | 'upload';

/** A write to the store. A null `value` removes the key. */
export interface KvWrite {
  readonly table: Table;
  readonly key: Buffer;
  readonly value: Gathered | null;
}

/**
 * The store of the state machine. The `storage` module implements it with LevelDB. Reads throw if a
 * record is damaged.
 */
export interface KvStore {
  /**
   * Reads the value of a key. A read takes a few microseconds. The result is a copy that the caller
   * may keep.
   */
  get(table: Table, key: Buffer): Buffer | undefined;
  /**
   * Applies `writes` atomically, after all earlier calls of write() have completed. The writes are
   * on disk when the promise resolves. `writes` may have millions of elements. The store iterates
   * over it once, after the earlier calls have completed.
   *
   * In the tables `revision` and `upload`, a key may be put only if it does not exist, and removed
   * only if it exists. In the other tables, a key may occur at most once per call.
   */
  write(writes: Iterable<KvWrite>): Promise<void>;
  /**
   * Reads a table in key order, one page at a time. The scan sees the table as it was when the scan
   * began. Throws at the end of the scan if records are missing or outdated.
   */
  scan(table: Table): AsyncIterable<readonly (readonly [Buffer, Buffer])[]>;
}

/**
 * A record in the store is damaged or missing. The data must be replaced by a copy from another
 * member.
 */
export class DamagedStoreError extends RaftkvError {
  readonly code = 'KV_DAMAGED_STORE';

  constructor(table: string, key: string, problem: string) {
    super(`table ${table}, key ${key}: ${problem}; see docs/how-to/runbooks.md, "Damaged data"`);
  }
}
