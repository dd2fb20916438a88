import { NO_LEASE } from '../../kv/lease-table.js';
import { FIRST_REVISION } from '../../kv/mvcc.js';
import type { Revision } from '../../kv/ports.js';
import { chunkWrites } from '../../kv/revision-chunks.js';
import { decodeKeyValue, encodeKeyValue, type StoredKeyValue } from '../../kv/wire/key-value.js';
import { SnapshotStreamError } from '../../storage/errors.js';
import type { Pair } from './bbolt.js';

/*
 * In a backup, the bucket named `key` has one record for each change. The record's key is the
 * revision of the change: main (8 bytes), `_`, sub (8 bytes), and a final `t` if the change is a
 * deletion. The record's value is an mvccpb.KeyValue. For a deletion, only its `key` field is set.
 */
const REVISION_BYTES = 17;
export const MAX_REVISION_BYTES = REVISION_BYTES + 1;
const SEPARATOR = 0x5f;
const SUB_AT = 9;
const DELETION = 0x74;

/** The highest revision that `--bump-revision` may produce. */
export const MAX_BUMPED_REVISION = 2 ** 52;
/**
 * The highest revision that a backup may have. It is far above MAX_BUMPED_REVISION, so that backups
 * remain restorable when a cluster keeps writing after `--bump-revision`. It is also far below
 * 2^53, so that the restored cluster has room for new revisions. The same limit applies to the auth
 * revision and to the version of a key.
 */
export const MAX_REVISION = 1.5 * MAX_BUMPED_REVISION;

export interface Change extends Revision {
  readonly kv: StoredKeyValue;
}

/** Encodes a revision as the key of a record in the bucket named `key`. */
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

export function parseRevisionKey(key: Buffer) {
  const isDeletion = key.length === MAX_REVISION_BYTES && key[REVISION_BYTES] === DELETION;
  if (key.length !== REVISION_BYTES && !isDeletion) throw inconsistent('revision', key);
  const main = Number(key.readBigUInt64BE());
  const sub = Number(key.readBigUInt64BE(SUB_AT));
  if (main > Number.MAX_SAFE_INTEGER || sub >= 2 ** 32) throw inconsistent('revision', key);
  return { main, sub, isDeletion };
}

/** Decodes and checks the records in one page of the bucket named `key`. */
export function decodeChanges(page: readonly Pair[]): Change[] {
  // Skip empty records. `etcdutl snapshot restore --bump-revision` writes one to raise the
  // revision.
  const records = page.filter(([, value]) => value.length > 0);
  return records.map(([revision, value]) => {
    const { main, sub, isDeletion } = parseRevisionKey(revision);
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

/** The writes that store these changes in the table `revision`. */
export function toChunks(changes: readonly Change[], leaseMask: bigint) {
  const stored = changes.map(({ main, sub, kv }) => {
    const lease = maskLease(kv.lease, leaseMask);
    const encoded = encodeKeyValue(kv.key, kv.createRevision, main, kv.version, kv.value, lease);
    return { main, sub, kv: encoded };
  });
  return [...chunkWrites(stored)];
}

/** Maps a lease id to a new one. Distinct ids stay distinct, and only NO_LEASE maps to NO_LEASE. */
export function maskLease(lease: bigint, mask: bigint): bigint {
  return lease === NO_LEASE || lease === mask ? lease : lease ^ mask;
}

/**
 * Checks that the changes are in order and have no gaps after the compact revision. Watches rely on
 * this, because they read the changes consecutively.
 */
export class HistoryCheck {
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
    `changes of revision ${revision} are missing, although that revision is not compacted ` +
      '(to restore the keys in the file without their history, ' +
      'use --bump-revision 1 --mark-compacted)',
  );
}

export function inconsistent(kind: string, key: Buffer): SnapshotStreamError {
  return new SnapshotStreamError(`the record of ${kind} ${key.toString('hex')} is inconsistent`);
}
