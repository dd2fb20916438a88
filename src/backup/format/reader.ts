import {
  AuthSettings,
  bytewise,
  encodeUser,
  Role,
  roleKey,
  ROOT,
  SETTINGS_KEY,
  userKey,
} from '../../kv/auth/auth-store.js';
import { MAX_LEASE_TTL_SECONDS } from '../../kv/execute.js';
import {
  encodeLeaseKey,
  encodeLeaseRecord,
  LEASE_MEMORY_BYTES,
  NO_LEASE,
  toCheckpoint,
} from '../../kv/lease-table.js';
import { FRESH_STATE, memoryOfKey, type StateRecord } from '../../kv/load.js';
import { FIRST_REVISION, NEVER_COMPACTED, OLDER_CHANGE_BYTES } from '../../kv/mvcc.js';
import type { KvWrite, Revision } from '../../kv/ports.js';
import { chunkWrites, decodeChunk } from '../../kv/revision-chunks.js';
import { decodeKeyValue, encodeKeyValue, type StoredKeyValue } from '../../kv/wire/key-value.js';
import { SeededSet, StringMap, StringSet } from '../../lib/seeded-map.js';
import { lowestVersion, VERSION } from '../../lib/version.js';
import { Role as EtcdRole, User as EtcdUser } from '../../rpc/generated/authpb.js';
import { BackupLease, BackupOrigin } from '../../rpc/generated/raftkv.store.js';
import { MalformedMessageError } from '../../rpc/wire.js';
import { NewerFormatError, SnapshotStreamError } from '../../storage/errors.js';
import { BboltFile, type Pair } from './bbolt.js';
import { checkHash } from './hash.js';

/*
 * Reads backups; writer.ts writes them. A backup is a bbolt database with the buckets of etcd 3.4
 * to 3.7:
 *
 *   key        revision: main (8 bytes), `_`, sub (8),     mvccpb.KeyValue; for a deletion
 *              for a deletion also `t`                     only the key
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
const REVISION_BYTES = 17;
export const MAX_REVISION_BYTES = REVISION_BYTES + 1;
const SEPARATOR = 0x5f;
const SUB_AT = 9;
const DELETION = 0x74;
export const ORIGIN_KEY = 'raftkvOrigin';
/**
 * The highest supported `storageVersion` in the bucket `meta`. etcd has written this field since
 * 3.6.
 */
const NEWEST_FORMAT = '3.7.0';

/** The highest revision after `--bump-revision`. */
export const MAX_BUMPED_REVISION = 2 ** 52;
/**
 * The highest revision that a backup may have. It is far above MAX_BUMPED_REVISION, so that later
 * backups of a bumped cluster can be restored, and it leaves room for new revisions below 2^53. The
 * same limit applies to other counters.
 */
const MAX_REVISION = 1.5 * MAX_BUMPED_REVISION;

/**
 * The log of the new cluster starts after this entry. The positions in the old log have no meaning
 * for it.
 */
export const FIRST_ENTRY = { index: 1, term: 1 };

/**
 * The size of one write during a restore. It should not be small, because each write is synced, nor
 * large, because a member sends no heartbeats while it builds a batch.
 */
const BATCH_BYTES = 1024 * 1024;

/** The approximate bytes that the store needs for a key in addition to its name and value. */
const RECORD_BYTES = 40;

export interface BackupReading {
  /** Accepts a file without the SHA-256 at its end, or with a wrong one. */
  readonly skipHashCheck?: boolean;
}

/**
 * Verifies the SHA-256 of a backup, and keeps it open while `use` runs.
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
    if (!skipHashCheck) await checkHash(path);
    return await use(new EtcdBackup(file));
  } catch (cause) {
    if (!(cause instanceof SnapshotStreamError || cause instanceof MalformedMessageError)) {
      throw cause;
    }
    throw new SnapshotStreamError(`${path}: ${cause.message}; take it again, or use another`, {
      cause,
    });
  } finally {
    file?.close();
  }
}

/** Verifies the SHA-256 of a backup, and returns its revision. */
export function verifyBackup(path: string): Promise<number> {
  return withBackup(path, {}, ({ revision }) => revision);
}

/**
 * Verifies all records of a backup, and returns what `etcdutl snapshot status` prints. Needs memory
 * for the names of all keys.
 */
export function inspectBackup(path: string, reading: BackupReading = {}): Promise<BackupStatus> {
  return withBackup(path, reading, (backup) => backup.status());
}

export interface Census {
  readonly keys: number;
  readonly users: number;
  readonly isAuthEnabled: boolean;
  /**
   * Estimates of the quota that the keys use without their history, and of the memory that they
   * need.
   */
  readonly dataBytes: number;
  readonly memoryBytes: number;
}

interface BackupStatus {
  readonly hash: number;
  readonly revision: number;
  readonly totalKey: number;
}

/**
 * Converts a backup to the tables of kv/ports.ts. It can be read once. The state machine trusts its
 * tables, so this class rejects records that break its rules.
 */
export class EtcdBackup {
  readonly revision: number;
  readonly #file: BboltFile;
  readonly #leases = new SeededSet<bigint>();
  #revisionRecords = 0;
  #hasRoot = false;
  /**
   * The keys whose latest change so far refers to a lease that does not exist. Usually the lease
   * was revoked, and a later change deletes the key.
   */
  readonly #orphans = new StringMap<Revision>();

  /**
   * @param leaseMask if it is not 0, each lease gets a different id, so that no client can renew
   *   the lease and keep keys alive that it does not know about
   */
  constructor(
    file: BboltFile,
    private readonly leaseMask = 0n,
  ) {
    this.#file = file;
    if (!file.has('key')) {
      throw new SnapshotStreamError('this is a bbolt database, but not of etcd');
    }
    this.#requireKnownFormat();
    this.revision = Math.max(
      FIRST_REVISION,
      this.#compactRevision(),
      mainOrNever(file.last('key')?.[0]),
    );
    if (this.revision > MAX_REVISION) {
      throw new SnapshotStreamError(`its revision ${this.revision} is above ${MAX_REVISION}`);
    }
  }

  /**
   * The origin that is recorded in the backup. Backups from etcd and from release 0.2.0 have none.
   */
  origin(): BackupOrigin | undefined {
    const record = this.#value('meta', ORIGIN_KEY);
    return record && BackupOrigin.decode(record);
  }

  status(): BackupStatus {
    const keys = new StringSet();
    for (const writes of this.#records(true)) {
      for (const { table, value } of writes) {
        if (table !== 'revision' || value === null) continue;
        for (const { kv } of decodeChunk(value)) {
          const { key, version } = decodeKeyValue(kv);
          if (version === 0) keys.delete(key);
          else keys.add(key);
        }
      }
    }
    return { hash: this.#file.hash(), revision: this.revision, totalKey: keys.size };
  }

  /**
   * Counts the content. Call it before a restore, because a member whose heap is too small would
   * abort.
   *
   * @param maxMemoryBytes counting stops above this estimate, because counting also needs memory
   *   for the keys
   */
  census(maxMemoryBytes: number): Census {
    const steps = this.censusInSteps(maxMemoryBytes);
    for (;;) {
      const step = steps.next();
      if (step.done) return step.value;
    }
  }

  /** Like `census`, but in steps, for a member that is serving requests at the same time. */
  *censusInSteps(maxMemoryBytes: number): Generator<void, Census> {
    /** The size of each key with its value, or 0 if the key is deleted. */
    const sizes = new StringMap<number>();
    let keys = 0;
    let dataBytes = 0;
    let memoryBytes = LEASE_MEMORY_BYTES * this.#count('lease');
    for (const page of this.#file.pages('key')) {
      for (const { kv } of changesOf(page)) {
        const former = sizes.get(kv.key);
        const size = kv.version > 0 ? kv.key.length + kv.value.length + RECORD_BYTES : 0;
        sizes.set(kv.key, size);
        keys += Math.sign(size) - Math.sign(former ?? 0);
        dataBytes += size - (former ?? 0);
        memoryBytes += former === undefined ? memoryOfKey(kv) : OLDER_CHANGE_BYTES;
      }
      if (memoryBytes > maxMemoryBytes) break;
      yield;
    }
    const users = this.#count('authUsers');
    return { keys, users, isAuthEnabled: this.#isAuthEnabled(), dataBytes, memoryBytes };
  }

  /** Reads all records, as a restore that drops the history does. */
  verify(): void {
    const pages = this.#records(false)[Symbol.iterator]();
    while (pages.next().done !== true);
  }

  hasLease(id: bigint): boolean {
    const key = encodeLeaseKey(id);
    return [...this.#file.pages('lease')].flat().some(([one]) => one.equals(key));
  }

  #count(bucket: string): number {
    let count = 0;
    for (const page of this.#file.pages(bucket)) count += page.length;
    return count;
  }

  #isAuthEnabled(): boolean {
    return this.#value('auth', 'authEnabled')?.[0] === 1;
  }

  /**
   * The state record of a store that contains everything from writes(). Call it after writes() is
   * complete.
   */
  state(): StateRecord {
    return {
      ...FRESH_STATE,
      appliedIndex: FIRST_ENTRY.index,
      appliedTerm: FIRST_ENTRY.term,
      revision: this.revision,
      compactRevision: this.#compactRevision(),
      // The member compacts again after it starts, because the earlier compaction may have been
      // interrupted, and because etcd keeps some deletions that raftkv removes.
      finishedCompactRevision: NEVER_COMPACTED,
      revisionRecords: this.#revisionRecords,
    };
  }

  /**
   * @param keepsHistory false if the caller marks all revisions as compacted, in which case some
   *   may be missing
   */
  *writes(keepsHistory: boolean): Iterable<KvWrite[]> {
    yield* this.#records(keepsHistory);
    yield* this.#withoutLease();
  }

  *#records(keepsHistory: boolean): Iterable<KvWrite[]> {
    // The leases come first, because the keys refer to them.
    for (const page of this.#file.pages('lease')) {
      yield page.map(([key, value]) => this.#lease(key, value));
    }
    const history = new HistoryCheck(
      keepsHistory ? this.#compactRevision() : this.revision,
      this.revision,
    );
    for (const page of this.#file.pages('key')) {
      const changes = changesOf(page);
      for (const change of changes) history.add(change);
      yield this.#chunks(changes);
    }
    history.end();
    for (const page of this.#file.pages('authUsers')) {
      yield page.map(([name, value]) => this.#user(name, value));
    }
    for (const page of this.#file.pages('authRoles')) {
      yield page.map(([name, value]) => this.#role(name, value));
    }
    yield [this.#settings()];
  }

  /** A later format may contain data that a restore would drop without noticing. */
  #requireKnownFormat(): void {
    const format = this.#value('meta', 'storageVersion')?.toString() ?? NEWEST_FORMAT;
    if (lowestVersion([format, NEWEST_FORMAT]) === format) return;
    throw new NewerFormatError(
      `the backup has storage version ${format}, raftkv ${VERSION} reads versions up to ` +
        `${NEWEST_FORMAT}; use a later version of raftkv, or a backup from before the upgrade`,
    );
  }

  /** Reads below this revision are rejected. */
  #compactRevision(): number {
    const names = ['scheduledCompactRev', 'finishedCompactRev'];
    return Math.max(
      NEVER_COMPACTED,
      ...names.map((name) => mainOrNever(this.#value('meta', name))),
    );
  }

  /** Looks up a value with a linear search, so the bucket should be small. */
  #value(bucket: string, name: string): Buffer | undefined {
    for (const page of this.#file.pages(bucket)) {
      for (const [key, value] of page) if (key.toString() === name) return value;
    }
    return undefined;
  }

  #lease(key: Buffer, value: Buffer): KvWrite {
    const lease = BackupLease.decode(value);
    const { id, ttlSeconds } = lease;
    if (key.length !== 8 || key.readBigInt64BE() !== id) throw inconsistent('lease', key);
    if (id === NO_LEASE || ttlSeconds < 0 || ttlSeconds > MAX_LEASE_TTL_SECONDS) {
      throw inconsistent('lease', key);
    }
    this.#leases.add(id);
    const remainingSeconds = toCheckpoint(lease.remainingSeconds, ttlSeconds);
    const grantIndex = FIRST_ENTRY.index;
    const record = encodeLeaseRecord({ id, ttlSeconds, grantIndex, remainingSeconds, owner: '' });
    return { table: 'lease', key: encodeLeaseKey(masked(id, this.leaseMask)), value: record };
  }

  #chunks(changes: readonly Change[]): KvWrite[] {
    for (const { main, sub, kv } of changes) {
      const isOrphan = kv.version > 0 && kv.lease !== NO_LEASE && !this.#leases.has(kv.lease);
      if (isOrphan) this.#orphans.set(kv.key, { main, sub });
      else if (this.#orphans.size > 0) this.#orphans.delete(kv.key);
    }
    this.#revisionRecords += changes.length;
    return chunksOf(changes, this.leaseMask);
  }

  /**
   * Rewrites the remaining keys whose lease is missing, this time without a lease. etcd also keeps
   * such keys, and logs an error. A raftkv member would refuse to start if they still referred to
   * the lease.
   */
  *#withoutLease(): Iterable<KvWrite[]> {
    if (this.#orphans.size === 0) return;
    const isOrphan = ({ main, sub, kv }: Change): boolean => {
      const orphan = this.#orphans.get(kv.key);
      return orphan?.main === main && orphan.sub === sub;
    };
    for (const page of this.#file.pages('key')) {
      const changes = changesOf(page);
      if (!changes.some(isOrphan)) continue;
      // A chunk cannot be overwritten, so the chunks of this page are removed first.
      yield chunksOf(changes, this.leaseMask).map((write) => ({ ...write, value: null }));
      yield chunksOf(
        changes.map((one) =>
          isOrphan(one) ? { ...one, kv: { ...one.kv, lease: NO_LEASE } } : one,
        ),
        this.leaseMask,
      );
    }
  }

  /** Must be called after the users have been converted. */
  #settings(): KvWrite {
    const isEnabled = this.#isAuthEnabled();
    const revision = this.#value('auth', 'authRevision');
    const settings = {
      isEnabled,
      revision: revision?.length === 8 ? Math.max(1, Number(revision.readBigUInt64BE())) : 1,
    };
    if (settings.revision > MAX_REVISION) {
      throw new SnapshotStreamError(`its auth revision is above ${MAX_REVISION}`);
    }
    if (isEnabled && !this.#hasRoot) {
      throw new SnapshotStreamError(
        'authentication is enabled, but there is no user root with the role root',
      );
    }
    return { table: 'auth', key: SETTINGS_KEY, value: AuthSettings.encode(settings) };
  }

  /** The user keeps the password hash from etcd (see api/auth/passwords.ts). */
  #user(name: Buffer, value: Buffer): KvWrite {
    const { password, roles, options } = EtcdUser.decode(value);
    const user = {
      name: nameOf('user', name),
      passwordHash: password.toString(),
      hasPassword: options?.noPassword !== true,
      roles: roles.toSorted(bytewise),
    };
    if (user.name === ROOT) this.#hasRoot = roles.includes(ROOT);
    return { table: 'auth', key: userKey(user.name), value: encodeUser(user) };
  }

  #role(key: Buffer, value: Buffer): KvWrite {
    const name = nameOf('role', key);
    const permissions = EtcdRole.decode(value).keyPermission.map(
      ({ permType: type, ...range }) => ({
        type,
        ...range,
      }),
    );
    return { table: 'auth', key: roleKey(name), value: Role.encode({ name, permissions }) };
  }
}

/**
 * Decodes a name and rejects invalid UTF-8. Decoding would replace invalid bytes, so two different
 * names could become the same.
 */
function nameOf(kind: 'user' | 'role', name: Buffer): string {
  if (!Buffer.from(name.toString()).equals(name)) {
    throw new SnapshotStreamError(`the name of ${kind} ${name.toString('hex')} is not UTF-8`);
  }
  return name.toString();
}

/**
 * Checks that the changes are in order, and that none is missing after the compact revision,
 * because watches read the changes consecutively.
 */
class HistoryCheck {
  #last: Revision = { main: FIRST_REVISION, sub: Infinity };

  constructor(
    private readonly compactRevision: number,
    private readonly revision: number,
  ) {}

  add(change: Revision): void {
    const { main, sub } = change;
    const last = this.#last;
    if (main < last.main || (main === last.main && sub <= last.sub) || main > this.revision) {
      throw new SnapshotStreamError(`change ${sub} of revision ${main} is not in order`);
    }
    this.#requireAllBefore(main);
    const nextSub = main === last.main ? last.sub + 1 : 0;
    if (main > this.compactRevision && sub !== nextSub) throw missingHistory(main);
    this.#last = change;
  }

  end(): void {
    this.#requireAllBefore(this.revision + 1);
  }

  #requireAllBefore(main: number): void {
    const next = Math.max(this.#last.main, this.compactRevision) + 1;
    if (next < main) throw missingHistory(next);
  }
}

function missingHistory(revision: number): SnapshotStreamError {
  return new SnapshotStreamError(
    `changes of revision ${revision} are missing, but it is not compacted (a restore with ` +
      '--bump-revision 1 --mark-compacted keeps the keys that the file has, without history)',
  );
}

interface Change extends Revision {
  readonly kv: StoredKeyValue;
}

/** Decodes a page of the bucket `key`. */
function changesOf(page: readonly Pair[]): Change[] {
  // `etcdutl snapshot restore --bump-revision` writes an empty record to increase the revision.
  const records = page.filter(([, value]) => value.length > 0);
  return records.map(([revision, value]) => {
    const { main, sub, isDeletion } = revisionOf(revision);
    const kv = decodeKeyValue(value);
    const isValidPut =
      kv.modRevision === main &&
      isCount(kv.createRevision, main) &&
      isCount(kv.version, MAX_REVISION);
    if (kv.key === '' || !(isDeletion || isValidPut)) throw inconsistent('revision', revision);
    return { main, sub, kv: isDeletion ? { ...kv, version: 0 } : kv };
  });
}

function isCount(number: number, max: number): boolean {
  return number >= 1 && number <= max;
}

/** Maps a lease id to a new one. Distinct ids stay distinct, and only NO_LEASE maps to NO_LEASE. */
function masked(lease: bigint, mask: bigint): bigint {
  return lease === NO_LEASE || lease === mask ? lease : lease ^ mask;
}

/** Groups the writes of a backup into batches for the store. */
export function* inBatches(pages: Iterable<readonly KvWrite[]>): Iterable<KvWrite[]> {
  const batch: KvWrite[] = [];
  let batchBytes = 0;
  for (const writes of pages) {
    for (const write of writes) {
      batch.push(write);
      batchBytes += write.key.length + (write.value?.length ?? 0);
    }
    if (batchBytes < BATCH_BYTES) continue;
    yield batch.splice(0);
    batchBytes = 0;
  }
  yield batch;
}

function chunksOf(changes: readonly Change[], leaseMask: bigint): KvWrite[] {
  const stored = changes.map(({ main, sub, kv }) => ({
    main,
    sub,
    kv: encodeKeyValue(
      kv.key,
      kv.createRevision,
      main,
      kv.version,
      kv.value,
      masked(kv.lease, leaseMask),
    ),
  }));
  return [...chunkWrites(stored)];
}

/** A key of the bucket `key`. */
export function revisionKey(main: number, sub = 0, isDeletion = false): Buffer {
  const key = Buffer.allocUnsafe(isDeletion ? MAX_REVISION_BYTES : REVISION_BYTES);
  key.writeUInt32BE(Math.floor(main / 2 ** 32), 0);
  key.writeUInt32BE(main % 2 ** 32, 4);
  key[SUB_AT - 1] = SEPARATOR;
  key.writeUInt32BE(0, SUB_AT);
  key.writeUInt32BE(sub, SUB_AT + 4);
  if (isDeletion) key[REVISION_BYTES] = DELETION;
  return key;
}

function revisionOf(key: Buffer): Revision & { readonly isDeletion: boolean } {
  const isDeletion = key.length === MAX_REVISION_BYTES && key[REVISION_BYTES] === DELETION;
  if (key.length !== REVISION_BYTES && !isDeletion) throw inconsistent('revision', key);
  const main = key.readBigUInt64BE();
  const sub = key.readBigUInt64BE(SUB_AT);
  if (main > Number.MAX_SAFE_INTEGER || sub >= 2 ** 32) throw inconsistent('revision', key);
  return { main: Number(main), sub: Number(sub), isDeletion };
}

function mainOrNever(revision: Buffer | undefined): number {
  return revision === undefined ? NEVER_COMPACTED : revisionOf(revision).main;
}

function inconsistent(kind: string, key: Buffer): SnapshotStreamError {
  return new SnapshotStreamError(`the record of ${kind} ${key.toString('hex')} is inconsistent`);
}
