/*
 * The last step of a restore into a running cluster. Every member performs this step with its own
 * copy of the backup, and all must get the same result (src/kv/restore.ts,
 * docs/contributing/design/backups.md).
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
import { loadState, loadTable, stateWrite } from '../../kv/load.js';
import type { KvStore, KvWrite } from '../../kv/ports.js';
import { BLOCK_BYTES, blockKey, blockRemovals, restoreRefused } from '../../kv/restore.js';
import { beginTimeline, raisedRevision, restoreTimeMs } from '../../kv/timeline.js';
import { formatId } from '../../lib/ids.js';
import { type Logger, silentLogger } from '../../lib/logger.js';
import type { DescribedMember } from '../../rpc/generated/raftkv.status.js';
import type { Upload } from '../../rpc/generated/raftkv.store.js';
import { MalformedMessageError } from '../../rpc/wire.js';
import { DamageError, NewerFormatError, SnapshotStreamError } from '../../storage/errors.js';
import { BboltFile } from './bbolt.js';
import { inBatches } from './conversion.js';
import { type Census, EtcdBackup } from './reader.js';

/**
 * If a client has finished uploading a backup for a restore, replaces the keys, leases, users and
 * alarms in the store with the contents of that backup. If the backup is invalid, nothing is
 * replaced. Call this function before the state machine is opened.
 *
 * The uploaded backup stays in the store until the final write, so after a crash the next call can
 * start over.
 *
 * @returns fields for the log message, or null if nothing was replaced
 */
export async function completeRestore(store: KvStore, logger: Logger): Promise<object | null> {
  const { upload, ...rest } = await loadState(store);
  if (upload === undefined || upload.finishedMs === 0) return null;
  const state = { ...rest, upload: undefined };
  try {
    // All records are checked before anything is replaced. The empty writes serve only to yield to
    // the event loop.
    const batches = inBatches(openUpload(store, upload).writes(upload.id));
    while (!batches.next().done) await store.write([]);
  } catch (thrown) {
    if (!isInvalid(thrown)) throw thrown;
    const lease: KvWrite = { table: 'lease', key: encodeLeaseKey(upload.id), value: null };
    await store.write([lease, ...blockRemovals(upload), stateWrite(state)]);
    logger.error({ reason: thrown.message }, 'did not restore the backup because it is invalid');
    return null;
  }

  logger.info({ sizeBytes: upload.sizeBytes }, 'replacing the data with a backup');
  for (const table of ['revision', 'lease', 'alarm'] as const) {
    for await (const page of store.scan(table)) {
      await store.write(page.map(([key]) => ({ table, key, value: null })));
    }
  }
  const backup = openUpload(store, upload);
  const authWrites: KvWrite[] = [];
  for (const batch of inBatches(backup.writes(upload.id))) {
    for (const write of batch) if (write.table === 'auth') authWrites.push(write);
    await store.write(batch.filter(({ table }) => table !== 'auth'));
  }
  const { id, finishedMs, backupTimelineId: from } = upload;
  const { revisionRecords, finishedCompactRevision } = backup.state();
  const revision = raisedRevision(Math.max(state.revision, backup.revision), finishedMs, logger);
  const restored = {
    ...beginTimeline(state, revision, { kind: 'liveRestore', id, from }),
    finishedCompactRevision,
    revisionRecords,
    automaticRestore: undefined,
  };
  const auth = await mergedAuth(store, authWrites);
  await store.write([...auth, ...blockRemovals(upload), stateWrite(restored)]);
  return {
    timelineId: formatId(id),
    backupRevision: backup.revision,
    formerRevision: state.revision,
    revision,
  };
}

/**
 * Runs `EtcdBackup.censusInSteps` on a backup that has been uploaded completely.
 * @throws KvError KV_RESTORE_REFUSED
 */
export function* censusOfUpload(
  store: Pick<KvStore, 'get'>,
  upload: Upload,
  maxMemoryBytes: number,
): Generator<void, Census> {
  if (upload.receivedBytes < upload.sizeBytes) throw restoreRefused('the backup is incomplete');
  try {
    return yield* openUpload(store, upload).censusInSteps(maxMemoryBytes);
  } catch (thrown) {
    throw isInvalid(thrown) ? restoreRefused(`the backup is invalid: ${thrown.message}`) : thrown;
  }
}

/**
 * Returns a message if a member has too little quota, memory or disk space for a backup, and null
 * otherwise. Members that did not report their status are skipped.
 * @param sizeText formats a number of bytes
 */
export function describeShortage(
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

/** The highest revision that any member would choose for a restore at `revision`. */
export function expectedRevision(
  revision: number,
  members: readonly DescribedMember[],
  backup: Census,
  nowMs: number,
): number {
  const times = members.map(({ status }) =>
    status ? restoreTimeMs({ ...status, revision }, backup, nowMs) : 0,
  );
  return raisedRevision(Math.max(revision, backup.revision), Math.max(...times), silentLogger);
}

function isInvalid(thrown: unknown): thrown is Error {
  const kinds = [SnapshotStreamError, MalformedMessageError, NewerFormatError];
  return kinds.some((kind) => thrown instanceof kind);
}

/**
 * Returns the writes that replace the store's users and roles with those of the backup. A restore
 * must neither leave the store unprotected nor lock out its administrators. So if authentication is
 * enabled before the restore, it stays enabled, and the existing users with the root role are kept.
 * The auth revision increases, so that existing signed tokens become outdated.
 */
async function mergedAuth(store: KvStore, restored: readonly KvWrite[]): Promise<KvWrite[]> {
  const present = new AuthStore(await loadTable(store, 'auth', decodeAuthRecord));
  const removals = await loadTable<KvWrite>(store, 'auth', (key) => ({
    table: 'auth',
    key,
    value: null,
  }));
  const toText = (key: Buffer) => key.toString('latin1');
  const writes = new Map([...removals, ...restored].map((write) => [toText(write.key), write]));
  for (const user of present.isEnabled ? present.userNames() : []) {
    if (present.hasRole(user, ROOT)) writes.delete(toText(userKey(user)));
  }
  const former = AuthSettings.decode(writes.get(toText(SETTINGS_KEY))?.value as Buffer);
  const highest = Math.max(present.revision, former.revision);
  const value = AuthSettings.encode({
    isEnabled: present.isEnabled || former.isEnabled,
    // If the auth revision still has its initial value, keep it, because the code for
    // `--initial-root-password-file` uses that value to recognize a store that has never had users.
    revision: highest === FIRST_AUTH_REVISION ? highest : highest + 1,
  });
  writes.set(toText(SETTINGS_KEY), { table: 'auth', key: SETTINGS_KEY, value });
  return [...writes.values()];
}

function openUpload(store: Pick<KvStore, 'get'>, { sizeBytes }: Upload): EtcdBackup {
  let last: { readonly block: number; readonly bytes: Buffer | undefined } | undefined;
  const file = new BboltFile({
    sizeBytes,
    read(target, at, position) {
      if (position >= sizeBytes) return 0;
      const block = Math.floor(position / BLOCK_BYTES);
      if (last?.block !== block) last = { block, bytes: store.get('upload', blockKey(block)) };
      if (!last.bytes) throw new DamageError('the uploaded backup', `block ${block} is missing`);
      return last.bytes.copy(target, at, position % BLOCK_BYTES);
    },
    close() {},
  });
  return new EtcdBackup(file);
}
