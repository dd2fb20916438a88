import { StringMap } from '../lib/seeded-map.js';
import { StateRecord } from '../rpc/generated/raftkv.store.js';
import { EMPTY } from '../rpc/message.js';
import { FIRST_COMMAND_VERSION } from './commands.js';
import { KeyHistory } from './key-history.js';
import { KEY_BYTES, KeyIndex } from './key-index.js';
import { ATTACHED_KEY_BYTES, NO_LEASE } from './lease-table.js';
import {
  BOXED_REVISION,
  BOXED_REVISIONS_BYTES,
  FIRST_REVISION,
  NEVER_COMPACTED,
  OLDER_CHANGE_BYTES,
} from './mvcc.js';
import type { KvStore, KvWrite, Table } from './ports.js';
import { decodeChunk, RevisionChunks } from './revision-chunks.js';
import { storedBytes } from './revision-store.js';
import { decodeKeyValue, type StoredKeyValue } from './wire/key-value.js';

export type { StateRecord };

export const FRESH_STATE: StateRecord = {
  ...StateRecord.decode(EMPTY),
  revision: FIRST_REVISION,
  compactRevision: NEVER_COMPACTED,
  finishedCompactRevision: NEVER_COMPACTED,
  commandVersion: FIRST_COMMAND_VERSION,
};

/**
 * The state of an empty store that begins at `revision`. All earlier revisions count as compacted,
 * so a client that resumes a watch begun on a previous cluster gets an error and reads its keys
 * again.
 */
export function emptyStateAt(revision: number): StateRecord {
  if (revision === FIRST_REVISION) return FRESH_STATE;
  return { ...FRESH_STATE, revision, compactRevision: revision, finishedCompactRevision: revision };
}

/** The only key of the table `meta`. */
const STATE_KEY = Buffer.from('state');

/**
 * Stored in place of the command version while `awaitsJump` is set. A release that does not know
 * that field then refuses to start, instead of staying behind when the other members jump.
 */
const VERSION_BEFORE_JUMP = 1_000;

export function stateWrite(state: StateRecord): KvWrite {
  const stored = state.awaitsJump ? { ...state, commandVersion: VERSION_BEFORE_JUMP } : state;
  return { table: 'meta', key: STATE_KEY, value: StateRecord.encode(stored) };
}

/**
 * Reads the state record. Uses `scan` instead of `get`, because only a scan throws if the database
 * has lost the record or returns an old version of it.
 */
export async function loadState(store: Pick<KvStore, 'scan'>): Promise<StateRecord> {
  const [state = FRESH_STATE] = await loadTable(store, 'meta', (_key, record) =>
    StateRecord.decode(record),
  );
  return state.awaitsJump ? { ...state, commandVersion: FIRST_COMMAND_VERSION } : state;
}

export async function loadTable<T>(
  store: Pick<KvStore, 'scan'>,
  table: Table,
  decode: (key: Buffer, record: Buffer) => T,
): Promise<T[]> {
  const records: T[] = [];
  for await (const page of store.scan(table)) {
    for (const [key, record] of page) records.push(decode(key, record));
  }
  return records;
}

/** Returns how much memory one key uses, as estimated by `Mvcc.memoryBytes`. */
export function memoryOfKey({ key, lease, modRevision }: StoredKeyValue): number {
  const boxedBytes = modRevision < BOXED_REVISION ? 0 : BOXED_REVISIONS_BYTES;
  return KEY_BYTES + key.length + boxedBytes + (lease === NO_LEASE ? 0 : ATTACHED_KEY_BYTES);
}

/**
 * Reads all revisions and builds the index. Also returns the total size of the records, the size of
 * the largest record, and `attachments`, which maps each existing key that has a lease to the id of
 * that lease.
 *
 * @param batchKeys how many keys are sorted at a time. Each key needs about 50 bytes of memory
 *   until its batch is sorted
 * @param requireMemory called periodically with an estimate of the memory used so far. It may throw
 *   to abort the loading
 */
export async function loadIndex(
  store: KvStore,
  requireMemory?: (bytes: number) => void,
  batchKeys = 2 ** 20,
) {
  const index = new KeyIndex();
  const chunks = new RevisionChunks(store);
  const batch = new StringMap<KeyHistory>();
  const attachments = new StringMap<bigint>();
  let bytes = 0;
  let largestBytes = 0;
  let memoryBytes = 0;
  for await (const page of store.scan('revision')) {
    for (const [chunkKey, chunk] of page) {
      chunks.add(chunkKey, chunk.length);
      for (const { main, sub, kv: record } of decodeChunk(chunk)) {
        const kv = decodeKeyValue(record);
        const { key, createRevision, version, lease } = kv;
        const size = storedBytes(record);
        bytes += size;
        largestBytes = Math.max(largestBytes, size);
        const history = batch.get(key) ?? index.find(key);
        if (version === 0 || history?.isLive === false) index.setLive(key, version > 0);
        if (history) history.append(main, sub, createRevision, version, size);
        else batch.set(key, new KeyHistory(main, sub, createRevision, version, size));
        memoryBytes += history ? OLDER_CHANGE_BYTES : memoryOfKey(kv);
        if (lease !== NO_LEASE) attachments.set(key, lease);
        else if (attachments.size > 0) attachments.delete(key);
      }
    }
    requireMemory?.(memoryBytes);
    if (batch.size < batchKeys) continue;
    index.insertAll(batch);
    batch.clear();
  }
  index.insertAll(batch);
  return { index, chunks, bytes, largestBytes, attachments };
}
