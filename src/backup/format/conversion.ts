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
import { encodeLeaseKey, encodeLeaseRecord, NO_LEASE, toCheckpoint } from '../../kv/lease-table.js';
import { FRESH_STATE, type StateRecord } from '../../kv/load.js';
import { NEVER_COMPACTED } from '../../kv/mvcc.js';
import type { KvWrite, Revision } from '../../kv/ports.js';
import { decodeKey } from '../../kv/wire/key-value.js';
import { SeededSet, StringMap } from '../../lib/seeded-map.js';
import { Role as EtcdRole, User as EtcdUser } from '../../rpc/generated/authpb.js';
import { BackupLease } from '../../rpc/generated/raftkv.store.js';
import { SnapshotStreamError } from '../../storage/errors.js';
import type { BboltFile } from './bbolt.js';
import {
  type Change,
  decodeChanges,
  HistoryCheck,
  inconsistent,
  maskLease,
  MAX_REVISION,
  toChunks,
  withLease,
} from './changes.js';

/**
 * The log of the new cluster starts after this entry. The indexes and terms of the old cluster's
 * log have no meaning in the new one.
 */
export const FIRST_ENTRY = { index: 1, term: 1 };

/**
 * The size of one write during a restore. Much smaller writes would be slow, because each one is
 * synced. Much larger ones would delay heartbeats, because building a batch blocks the event loop.
 */
const BATCH_BYTES = 1024 * 1024;

/**
 * Converts a backup to the tables of kv/ports.ts. An instance can be read only once. The state
 * machine does not validate its tables, so this class rejects records that break the state
 * machine's rules.
 */
export class Conversion {
  readonly #leases = new SeededSet<bigint>();
  #revisionRecords = 0;
  #hasRoot = false;
  /**
   * The keys that refer to a missing lease, according to the changes that have been read so far.
   * Usually the lease was revoked, and a later change deletes the key.
   */
  readonly #orphans = new StringMap<Revision>();

  /** See EtcdBackup for the parameters. */
  constructor(
    private readonly file: BboltFile,
    private readonly revision: number,
    private readonly compactRevision: number,
  ) {}

  /**
   * Returns the state record for a store that has been filled with the output of `writes()`. Call
   * this method only after `writes()` has finished.
   */
  state(): StateRecord {
    return {
      ...FRESH_STATE,
      appliedIndex: FIRST_ENTRY.index,
      appliedTerm: FIRST_ENTRY.term,
      revision: this.revision,
      compactRevision: this.compactRevision,
      // Mark the backup's last compaction as unfinished, so that the member repeats it after it
      // starts. That compaction may have been interrupted. Besides, etcd's compaction keeps some
      // deletion records that raftkv's compaction removes.
      finishedCompactRevision: NEVER_COMPACTED,
      revisionRecords: this.#revisionRecords,
    };
  }

  /**
   * @param mask 0 keeps the IDs of the leases, and the history. If the revision jumps, pass a
   *   `leaseMask`, so that no client can continue with a lease from before. The caller then marks
   *   all revisions as compacted, so the backup's history may have gaps
   */
  *writes(mask: bigint): Iterable<KvWrite[]> {
    // The leases come first, because the keys refer to them.
    yield* this.#leaseWrites(mask);
    for (const changes of this.#checkedChanges(mask === 0n)) yield this.#chunks(changes, mask);
    yield* this.#authWrites();
    yield* this.#withoutLease(mask);
  }

  /** Makes the same checks as `writes`, but saves the work of building chunks. */
  check(keepsHistory: boolean, onChange?: (change: Change) => void): void {
    runToEnd(this.#leaseWrites(0n));
    for (const changes of this.#checkedChanges(keepsHistory)) {
      if (onChange) changes.forEach(onChange);
    }
    runToEnd(this.#authWrites());
  }

  *#leaseWrites(mask: bigint): Generator<KvWrite[]> {
    for (const page of this.file.pages('lease')) {
      yield page.map(([key, value]) => this.#lease(key, value, mask));
    }
  }

  *#checkedChanges(keepsHistory: boolean): Generator<Change[]> {
    const history = new HistoryCheck(
      keepsHistory ? this.compactRevision : this.revision,
      this.revision,
    );
    for (const leaf of this.file.leaves('key')) {
      const changes = decodeChanges(leaf);
      for (const change of changes) history.add(change);
      yield changes;
    }
    history.end();
  }

  *#authWrites(): Generator<KvWrite[]> {
    for (const page of this.file.pages('authUsers')) {
      yield page.map(([name, value]) => this.#user(name, value));
    }
    for (const page of this.file.pages('authRoles')) {
      yield page.map(([name, value]) => this.#role(name, value));
    }
    yield [this.#settings()];
  }

  #lease(key: Buffer, value: Buffer, mask: bigint): KvWrite {
    const lease = BackupLease.decode(value);
    const { id, ttlSeconds } = lease;
    const hasValidId = id !== NO_LEASE && key.equals(encodeLeaseKey(id));
    const hasValidTtl = ttlSeconds >= 0 && ttlSeconds <= MAX_LEASE_TTL_SECONDS;
    if (!hasValidId || !hasValidTtl) throw inconsistent('lease', key);
    this.#leases.add(id);
    const remainingSeconds = toCheckpoint(lease.remainingSeconds, ttlSeconds);
    const grantIndex = FIRST_ENTRY.index;
    const record = encodeLeaseRecord({ id, ttlSeconds, grantIndex, remainingSeconds, owner: '' });
    return { table: 'lease', key: encodeLeaseKey(maskLease(id, mask)), value: record };
  }

  #chunks(changes: readonly Change[], mask: bigint): KvWrite[] {
    for (const { main, sub, kv, lease } of changes) {
      const isOrphan = lease !== NO_LEASE && !this.#leases.has(lease);
      if (isOrphan) this.#orphans.set(decodeKey(kv), { main, sub });
      else if (this.#orphans.size > 0) this.#orphans.delete(decodeKey(kv));
    }
    this.#revisionRecords += changes.length;
    return toChunks(changes, mask);
  }

  /**
   * If a key still refers to a missing lease after all changes have been read, writes that key
   * again without a lease. The restored member would refuse to start if the reference remained. The
   * key is kept because etcd keeps it too, although etcd logs an error.
   */
  *#withoutLease(mask: bigint): Iterable<KvWrite[]> {
    if (this.#orphans.size === 0) return;
    const isOrphan = ({ main, sub, kv }: Change): boolean => {
      const orphan = this.#orphans.get(decodeKey(kv));
      return orphan?.main === main && orphan.sub === sub;
    };
    for (const leaf of this.file.leaves('key')) {
      const changes = decodeChanges(leaf);
      if (!changes.some(isOrphan)) continue;
      // A stored chunk of changes cannot be overwritten, so first remove the chunks that were
      // written for this page.
      yield toChunks(changes, mask).map((write) => ({ ...write, value: null }));
      yield toChunks(
        changes.map((change) => (isOrphan(change) ? withLease(change, NO_LEASE) : change)),
        mask,
      );
    }
  }

  /** Must be called after the users have been converted. */
  #settings(): KvWrite {
    const isEnabled = isAuthEnabled(this.file);
    const revision = this.file.get('auth', 'authRevision');
    const settings = {
      isEnabled,
      revision: revision?.length === 8 ? Math.max(1, Number(revision.readBigUInt64BE())) : 1,
    };
    if (settings.revision > MAX_REVISION) {
      throw new SnapshotStreamError(`its auth revision is above the limit of ${MAX_REVISION}`);
    }
    if (isEnabled && !this.#hasRoot) {
      throw new SnapshotStreamError(
        'authentication is enabled, but there is no user root with the role root',
      );
    }
    return { table: 'auth', key: SETTINGS_KEY, value: AuthSettings.encode(settings) };
  }

  /** Converts a user. etcd's password hash is kept unchanged (see api/auth/passwords.ts). */
  #user(name: Buffer, value: Buffer): KvWrite {
    const { password, roles, options } = EtcdUser.decode(value);
    const user = {
      name: decodeName('user', name),
      passwordHash: password.toString(),
      hasPassword: options?.noPassword !== true,
      roles: roles.toSorted(bytewise),
    };
    if (user.name === ROOT) this.#hasRoot = roles.includes(ROOT);
    return { table: 'auth', key: userKey(user.name), value: encodeUser(user) };
  }

  #role(key: Buffer, value: Buffer): KvWrite {
    const name = decodeName('role', key);
    const { keyPermission } = EtcdRole.decode(value);
    const permissions = keyPermission.map((permission) => ({
      ...permission,
      type: permission.permType,
    }));
    return { table: 'auth', key: roleKey(name), value: Role.encode({ name, permissions }) };
  }
}

export function isAuthEnabled(file: BboltFile): boolean {
  return file.get('auth', 'authEnabled')?.[0] === 1;
}

/**
 * Decodes a name and rejects invalid UTF-8. Without this check, invalid bytes would turn into
 * replacement characters, and two different names could become the same.
 */
function decodeName(kind: 'user' | 'role', name: Buffer): string {
  if (!Buffer.from(name.toString()).equals(name)) {
    throw new SnapshotStreamError(`a ${kind} name is not UTF-8 (in hex: ${name.toString('hex')})`);
  }
  return name.toString();
}

/** Groups the writes of a backup into batches for the store. */
export function* inBatches(pages: Iterable<readonly KvWrite[]>): Generator<KvWrite[]> {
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
  if (batch.length > 0) yield batch;
}

export function runToEnd<T>(steps: Generator<unknown, T>): T {
  for (;;) {
    const step = steps.next();
    if (step.done) return step.value;
  }
}
