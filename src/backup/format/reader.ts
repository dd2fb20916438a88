import { createReadStream } from 'node:fs';
import { encodeLeaseKey, LEASE_MEMORY_BYTES } from '../../kv/lease-table.js';
import { memoryOfKey, type StateRecord } from '../../kv/load.js';
import { FIRST_REVISION, NEVER_COMPACTED, OLDER_CHANGE_BYTES } from '../../kv/mvcc.js';
import type { KvWrite } from '../../kv/ports.js';
import { decodeKey, decodeKeyValue, type StoredKeyValue } from '../../kv/wire/key-value.js';
import { StringMap, StringSet } from '../../lib/seeded-map.js';
import { lowestVersion, VERSION } from '../../lib/version.js';
import { BackupOrigin } from '../../rpc/generated/raftkv.store.js';
import { MalformedMessageError } from '../../rpc/wire.js';
import { NewerFormatError, SnapshotStreamError } from '../../storage/errors.js';
import { BboltFile } from './bbolt.js';
import { decodeChanges, MAX_REVISION, parseRevisionKey } from './changes.js';
import { Conversion, isAuthEnabled, runToEnd } from './conversion.js';
import { checkHash } from './hash.js';

/*
 * This file reads backups, and writer.ts writes them. A backup is a bbolt database with the buckets
 * that etcd 3.4 to 3.7 use. The table lists each bucket with its keys and values:
 *
 *   key        a revision (see changes.ts)                 mvccpb.KeyValue
 *   lease      id (8 bytes)                                leasepb.Lease
 *   auth       authEnabled, authRevision                   1 byte, 8 bytes
 *   authUsers  name                                        authpb.User
 *   authRoles  name                                        authpb.Role
 *   meta       scheduledCompactRev, finishedCompactRev     a revision as in `key`
 *              raftkvOrigin                                BackupOrigin, which etcd ignores
 *              and others
 *
 * The members, the alarms and the version of the cluster are not restored. Numbers are big-endian.
 */
export const ORIGIN_KEY = 'raftkvOrigin';
/**
 * The highest supported `storageVersion` in the bucket `meta`. etcd has written this field since
 * 3.6.
 */
const NEWEST_FORMAT = '3.7.0';

/** How much of the file is read at once to verify its SHA-256. */
const READ_BYTES = 1024 * 1024;

/** Roughly how many bytes the store needs per key, in addition to the key's name and value. */
const RECORD_BYTES = 40;

/** See src/coordination/recipes/job-state.ts. */
const JOB_KEYS = '@raftkv/job/';

export interface BackupReading {
  /** If true, a file is accepted even if the SHA-256 at its end is missing or wrong. */
  readonly skipHashCheck?: boolean;
}

/**
 * Opens a backup, verifies its SHA-256, and keeps the backup open while `use` runs.
 *
 * @throws SnapshotStreamError, NewerFormatError, or an error of the file system
 */
export async function withBackup<T>(
  path: string,
  { skipHashCheck }: BackupReading,
  use: (backup: EtcdBackup) => T | Promise<T>,
): Promise<T> {
  let file: BboltFile | undefined;
  try {
    file = new BboltFile(path);
    if (!skipHashCheck) await checkHash(createReadStream(path, { highWaterMark: READ_BYTES }));
    return await use(new EtcdBackup(file));
  } catch (cause) {
    if (!(cause instanceof SnapshotStreamError || cause instanceof MalformedMessageError)) {
      throw cause;
    }
    throw new SnapshotStreamError(
      `${path}: ${cause.message}; take the backup again, or use another`,
      {
        cause,
      },
    );
  } finally {
    file?.close();
  }
}

/** Verifies the SHA-256 of a backup, and returns its revision. */
export function verifyBackup(path: string): Promise<number> {
  return withBackup(path, {}, ({ revision }) => revision);
}

/**
 * Verifies all records of a backup, and returns what `etcdutl snapshot status` prints. The names of
 * all keys are held in memory during the check.
 */
export function inspectBackup(path: string, reading: BackupReading = {}) {
  return withBackup(path, reading, (backup) => backup.status());
}

export interface Census {
  readonly revision: number;
  readonly timelineId: bigint | undefined;
  readonly hasJobs: boolean;
  readonly keys: number;
  readonly users: number;
  readonly isAuthEnabled: boolean;
  /**
   * `dataBytes` estimates how much of the storage quota the keys use without their history.
   * `memoryBytes` estimates the memory that the keys need.
   */
  readonly dataBytes: number;
  readonly memoryBytes: number;
}

/** The content of a backup. Of `status`, `verify` and `writes`, only one may be called, once. */
export class EtcdBackup {
  readonly revision: number;
  /** Reads below this revision are rejected. */
  readonly compactRevision: number;
  readonly #conversion: Conversion;

  constructor(private readonly file: BboltFile) {
    if (!file.has('key')) {
      throw new SnapshotStreamError('this is a bbolt database, but not an etcd backup');
    }
    // Reject a newer format, because it may contain data that a restore would silently drop.
    const format = this.file.get('meta', 'storageVersion')?.toString() ?? NEWEST_FORMAT;
    if (lowestVersion([format, NEWEST_FORMAT]) !== format) {
      throw new NewerFormatError(
        `the backup has storage version ${format}, but raftkv ${VERSION} reads versions up to ` +
          `${NEWEST_FORMAT}; use a later version of raftkv, ` +
          'or a backup that was taken before etcd was upgraded',
      );
    }
    this.compactRevision = Math.max(
      mainOrNever(this.file.get('meta', 'scheduledCompactRev')),
      mainOrNever(this.file.get('meta', 'finishedCompactRev')),
    );
    const lastChange = mainOrNever(file.last('key')?.[0]);
    this.revision = Math.max(FIRST_REVISION, this.compactRevision, lastChange);
    if (this.revision > MAX_REVISION) {
      throw new SnapshotStreamError(
        `its revision ${this.revision} is above the limit of ${MAX_REVISION}`,
      );
    }
    this.#conversion = new Conversion(file, this.revision, this.compactRevision);
  }

  /**
   * Returns the record that identifies the backup's cluster and timeline, or undefined if it has
   * none, like a backup from etcd.
   */
  origin(): BackupOrigin | undefined {
    const record = this.file.get('meta', ORIGIN_KEY);
    return record && BackupOrigin.decode(record);
  }

  status() {
    const keys = new StringSet();
    this.#conversion.check(true, ({ kv, isDeletion }) => {
      if (isDeletion) keys.delete(decodeKey(kv));
      else keys.add(decodeKey(kv));
    });
    return { hash: this.file.hash(), revision: this.revision, totalKey: keys.size };
  }

  /**
   * Counts the keys and users in the backup, and estimates the memory that its content needs. Call
   * this method before a restore, because a member would crash if the content does not fit into its
   * heap.
   *
   * @param maxMemoryBytes counting stops once the estimate exceeds this limit, because the counting
   *   itself also keeps the keys in memory
   */
  census(maxMemoryBytes: number): Census {
    return runToEnd(this.censusInSteps(maxMemoryBytes));
  }

  /** Like `census`, but works in steps, so that the member can serve requests in between. */
  *censusInSteps(maxMemoryBytes: number): Generator<void, Census> {
    /** The size of each key with its value, or 0 if the key is deleted. */
    const sizes = new StringMap<number>();
    let keys = 0;
    let hasJobs = false;
    let dataBytes = 0;
    let memoryBytes = LEASE_MEMORY_BYTES * this.#count('lease');
    for (const leaf of this.file.leaves('key')) {
      for (const change of decodeChanges(leaf)) {
        const kv = decodeKeyValue(change.kv);
        const former = sizes.get(kv.key);
        const size = kv.version > 0 ? kv.key.length + kv.value.length + RECORD_BYTES : 0;
        sizes.set(kv.key, size);
        hasJobs ||= kv.key.includes(JOB_KEYS);
        keys += Math.sign(size) - Math.sign(former ?? 0);
        dataBytes += size - (former ?? 0);
        memoryBytes += former === undefined ? memoryOfKey(kv) : OLDER_CHANGE_BYTES;
      }
      if (memoryBytes > maxMemoryBytes) break;
      yield;
    }
    const users = this.#count('authUsers');
    return {
      revision: this.revision,
      timelineId: this.origin()?.timelineId,
      hasJobs,
      keys,
      users,
      isAuthEnabled: isAuthEnabled(this.file),
      dataBytes,
      memoryBytes,
    };
  }

  /** Reads and checks all records, in the same way as a restore that drops the history. */
  verify(): void {
    this.#conversion.check(false);
  }

  /** The changes of the keys that begin with `prefix`, oldest first. Can be called repeatedly. */
  *changes(prefix: string): Generator<{ readonly main: number; readonly kv: StoredKeyValue }> {
    for (const leaf of this.file.leaves('key')) {
      for (const { main, kv } of decodeChanges(leaf)) {
        if (decodeKey(kv).startsWith(prefix)) yield { main, kv: decodeKeyValue(kv) };
      }
    }
  }

  hasLease(id: bigint): boolean {
    const key = encodeLeaseKey(id);
    return [...this.file.pages('lease')].flat().some(([leaseKey]) => leaseKey.equals(key));
  }

  #count(bucket: string): number {
    let count = 0;
    for (const leaf of this.file.leaves(bucket)) count += leaf.elements.length;
    return count;
  }

  /** See Conversion.state. */
  state(): StateRecord {
    return this.#conversion.state();
  }

  /** See Conversion.writes. */
  writes(leaseMask: bigint): Iterable<KvWrite[]> {
    return this.#conversion.writes(leaseMask);
  }
}

function mainOrNever(revision: Buffer | undefined): number {
  return revision === undefined ? NEVER_COMPACTED : parseRevisionKey(revision).main;
}
