/*
 * The last step of a restore into a running cluster. Every member does it with its own copy of the
 * backup, and all must get the same result (src/kv/restore.ts, docs/design/backups.md).
 */
import {
  AuthSettings,
  AuthStore,
  decodeAuthRecord,
  FIRST_AUTH_REVISION,
  ROOT,
  SETTINGS_KEY,
  userKey,
} from '../../kv/auth/auth-store.js';
import { encodeLeaseKey } from '../../kv/lease-table.js';
import { loadState, loadTable, type StateRecord, stateWrite } from '../../kv/load.js';
import type { KvStore, KvWrite, Table } from '../../kv/ports.js';
import { BLOCK_BYTES, blockKey, blockRemovals, restoreRefused } from '../../kv/restore.js';
import { beginTimeline, raisedRevision } from '../../kv/timeline.js';
import { formatId } from '../../lib/ids.js';
import type { Logger } from '../../lib/logger.js';
import type { DescribedMember } from '../../rpc/generated/raftkv.status.js';
import type { Upload } from '../../rpc/generated/raftkv.store.js';
import { MalformedMessageError } from '../../rpc/wire.js';
import { DamageError, NewerFormatError, SnapshotStreamError } from '../../storage/errors.js';
import { BboltFile, type ByteSource } from './bbolt.js';
import { type Census, EtcdBackup, inBatches } from './reader.js';

/**
 * If a restore is due, replaces the keys, leases, users and alarms in the store with the contents
 * of the uploaded backup. An invalid backup replaces nothing. Call it before the state machine is
 * opened.
 *
 * The upload is kept until the last write, so after a crash the next call starts over.
 *
 * @returns fields for the log message, or null if nothing was replaced
 */
export async function completeRestore(store: KvStore, logger: Logger): Promise<object | null> {
  const { upload, ...rest } = await loadState(store);
  if (upload === undefined || upload.finishedMs === 0) return null;
  const state = { ...rest, upload: undefined };
  const open = () => backupOf(store, upload);
  const problem = await problemOf(store, open);
  if (problem !== null) {
    const lease: KvWrite = { table: 'lease', key: encodeLeaseKey(upload.id), value: null };
    await store.write([lease, ...blockRemovals(upload), stateWrite(state)]);
    logger.error({ reason: problem }, 'did not restore an invalid backup');
    return null;
  }

  logger.info({ sizeBytes: upload.sizeBytes }, 'replacing the data by those of a backup');
  for (const table of ['revision', 'lease', 'alarm'] as const) await clear(store, table);
  const backup = open();
  const authWrites: KvWrite[] = [];
  for (const batch of inBatches(backup.writes(false))) {
    for (const write of batch) if (write.table === 'auth') authWrites.push(write);
    await store.write(batch.filter(({ table }) => table !== 'auth'));
  }
  const restored = restoredState(state, backup, upload, logger);
  const auth = await mergedAuth(store, authWrites);
  await store.write([...auth, ...blockRemovals(upload), stateWrite(restored)]);
  return {
    timelineId: formatId(upload.id),
    backupRevision: backup.revision,
    formerRevision: state.revision,
    revision: restored.revision,
  };
}

/**
 * Counts the content of a complete upload in steps. See `EtcdBackup.census`.
 * @throws KvError KV_RESTORE_REFUSED
 */
export function* censusOfUpload(
  store: Pick<KvStore, 'get'>,
  upload: Upload,
  maxMemoryBytes: number,
): Generator<void, Census> {
  if (upload.receivedBytes < upload.sizeBytes) throw restoreRefused('the backup is incomplete');
  try {
    return yield* backupOf(store, upload).censusInSteps(maxMemoryBytes);
  } catch (thrown) {
    throw isInvalid(thrown) ? restoreRefused(`the backup is invalid: ${thrown.message}`) : thrown;
  }
}

/**
 * Explains why a backup does not fit into one of the members that reported their status. Returns
 * null if it fits into all of them.
 * @param sizeText formats a number of bytes
 */
export function shortageOf(
  members: readonly DescribedMember[],
  needs: Pick<Census, 'dataBytes' | 'memoryBytes'> & { readonly diskBytes: number },
  sizeText: (bytes: number) => string,
): string | null {
  for (const { name, status } of members) {
    if (status === undefined) continue;
    const limits = [
      ['the quota', needs.dataBytes, status.quotaBytes, 'raise --quota-backend-bytes'],
      ['memory for keys', needs.memoryBytes, status.maxMemoryBytes, 'give it more memory'],
      ['free disk space', needs.diskBytes, status.freeDiskBytes, 'make room on its disk'],
    ] as const;
    for (const [what, needed, limit, remedy] of limits) {
      if (limit <= 0 || needed < limit) continue;
      const lack = `needs ${sizeText(needed)} of ${what}, and ${name} has ${sizeText(limit)}`;
      return `the backup ${lack}; ${remedy}`;
    }
  }
  return null;
}

function backupOf(store: Pick<KvStore, 'get'>, upload: Upload): EtcdBackup {
  return new EtcdBackup(new BboltFile(sourceOf(store, upload)), upload.id);
}

function isInvalid(thrown: unknown): thrown is Error {
  const kinds = [SnapshotStreamError, MalformedMessageError, NewerFormatError];
  return kinds.some((kind) => thrown instanceof kind);
}

/** Reads all records of the backup. Returns why they are invalid, or null if they are valid. */
async function problemOf(store: KvStore, open: () => EtcdBackup): Promise<string | null> {
  try {
    // The empty writes yield to the event loop.
    const batches = inBatches(open().writes(false))[Symbol.iterator]();
    while (batches.next().done !== true) await store.write([]);
    return null;
  } catch (thrown) {
    if (!isInvalid(thrown)) throw thrown;
    return thrown.message;
  }
}

async function clear(store: KvStore, table: Table): Promise<void> {
  for await (const page of store.scan(table)) {
    await store.write(page.map(([key]) => ({ table, key, value: null })));
  }
}

function restoredState(
  state: StateRecord,
  backup: EtcdBackup,
  { id, finishedMs, backupTimelineId }: Upload,
  logger: Logger,
): StateRecord {
  const { revisionRecords, finishedCompactRevision } = backup.state();
  const revision = raisedRevision(Math.max(state.revision, backup.revision), finishedMs, logger);
  return {
    ...beginTimeline(state, revision, { kind: 'liveRestore', id, from: backupTimelineId }),
    finishedCompactRevision,
    revisionRecords,
    automaticRestore: undefined,
  };
}

/**
 * Returns the writes that give the store the users and roles of the backup. A restore must neither
 * leave the store unprotected nor lock out its administrators. If authentication is enabled, it
 * therefore stays enabled, and the current users with the role root are kept. The auth revision
 * increases, so that existing signed tokens become outdated.
 */
async function mergedAuth(store: KvStore, restored: readonly KvWrite[]): Promise<KvWrite[]> {
  const present = new AuthStore(await loadTable(store, 'auth', decodeAuthRecord));
  const removals = await loadTable<KvWrite>(store, 'auth', (key) => ({
    table: 'auth',
    key,
    value: null,
  }));
  const nameOf = (key: Buffer) => key.toString('latin1');
  const writes = new Map([...removals, ...restored].map((write) => [nameOf(write.key), write]));
  for (const user of present.isEnabled ? present.userNames() : []) {
    if (present.hasRole(user, ROOT)) writes.delete(nameOf(userKey(user)));
  }
  const former = AuthSettings.decode(writes.get(nameOf(SETTINGS_KEY))?.value as Buffer);
  const highest = Math.max(present.revision, former.revision);
  const value = AuthSettings.encode({
    isEnabled: present.isEnabled || former.isEnabled,
    // `--initial-root-password-file` must still see that the store has never had users.
    revision: highest === FIRST_AUTH_REVISION ? highest : highest + 1,
  });
  writes.set(nameOf(SETTINGS_KEY), { table: 'auth', key: SETTINGS_KEY, value });
  return [...writes.values()];
}

function sourceOf(store: Pick<KvStore, 'get'>, { sizeBytes }: Upload): ByteSource {
  let last: { readonly block: number; readonly bytes: Buffer | undefined } | undefined;
  return {
    sizeBytes,
    read(target, at, position) {
      if (position >= sizeBytes) return 0;
      const block = Math.floor(position / BLOCK_BYTES);
      if (last?.block !== block) last = { block, bytes: store.get('upload', blockKey(block)) };
      if (!last.bytes) throw new DamageError('the uploaded backup', `block ${block} is missing`);
      return last.bytes.copy(target, at, position % BLOCK_BYTES);
    },
    close() {},
  };
}
