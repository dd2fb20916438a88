/**
 * A position in the history of the key space: `main` is etcd's revision, `sub` orders the changes
 * within it.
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
 * | `revision` | see kv/revision-chunks.ts     | the same              |
 * | `member`   | member id (8 bytes BE)        | see kv/members.ts     |
 * | `lease`    | lease id (8 bytes BE, signed) | see kv/lease-table.ts |
 * | `auth`     | see kv/auth/auth-store.ts     | the same              |
 * | `alarm`    | see kv/alarms.ts              | the same              |
 * | `meta`     | a short name                  | see kv/load.ts        |
 * | `upload`   | see kv/restore.ts             | the same              |
 */
export type Table = 'revision' | 'member' | 'lease' | 'auth' | 'alarm' | 'meta' | 'upload';

/** A write to the store. A null `value` removes the key. */
export interface KvWrite {
  readonly table: Table;
  readonly key: Buffer;
  readonly value: Buffer | null;
}

/**
 * The store of the state machine. `storage` implements it with LevelDB. Reads throw if a record is
 * damaged.
 */
export interface KvStore {
  /** Takes a few microseconds. The value is a copy that the caller may keep. */
  get(table: Table, key: Buffer): Buffer | undefined;
  /**
   * Writes all of `writes` or none, after all earlier calls. The writes are on disk when the
   * promise resolves. `writes` may have millions of elements, and is iterated once, after the
   * earlier calls are complete. A key of `revision` or `upload` may be put only if it does not
   * exist, and removed only if it does. In the other tables, a key may occur at most once per call.
   */
  write(writes: Iterable<KvWrite>): Promise<void>;
  /**
   * Reads a table in key order, in pages, as it was when the scan began. Throws at the end if
   * records are missing or outdated.
   */
  scan(table: Table): AsyncIterable<readonly (readonly [Buffer, Buffer])[]>;
}
