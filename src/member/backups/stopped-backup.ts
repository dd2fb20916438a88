import { KvStateMachine } from '../../kv/state-machine.js';
import type { LogEntry } from '../../raft/messages.js';
import { type Disk, KV_DATABASES, kvDatabase } from '../../storage/disk.js';
import { DamageError } from '../../storage/errors.js';
import { KvStoreOnDisk } from '../../storage/kv-store.js';
import { LogRemains } from '../../storage/log-remains.js';
import { decodeOrRefuse, MAX_UNFLUSHED_BYTES } from '../apply/applier.js';
import { backupChunks } from './backup.js';

export interface SavedDirectory {
  readonly revision: number;
  /** Why the backup may lack writes that the member had stored. Null: it has all. */
  readonly loss: string | null;
}

/**
 * Takes a backup of a member that does not run: its key space, and the entries after it that are
 * readable. So it needs no intact log.
 *
 * @param disk a copy of the data directory, which this changes
 * @param log or why it cannot be read
 * @throws DamageError, DamagedStoreError when the key space is damaged
 */
export async function backUpStopped(
  disk: Disk,
  log: LogRemains | string,
  write: (chunks: AsyncIterable<Buffer>) => Promise<void>,
): Promise<SavedDirectory> {
  const name =
    log instanceof LogRemains ? kvDatabase(log.state.generation) : await onlyKvDatabase(disk);
  const store = await KvStoreOnDisk.open(disk, name, { create: false });
  try {
    const kv = await KvStateMachine.open(store);
    if (kv.members().length === 0) {
      throw new DamageError(disk.locationOf(name), 'it has no data of the cluster');
    }
    if (log instanceof LogRemains) {
      await applyAll(kv, await log.entriesAfter(kv.appliedIndex, kv.appliedTerm));
    }
    await write(backupChunks(store, kv.bytes));
    return { revision: kv.revision, loss: lossOf(log, kv.appliedIndex) };
  } finally {
    await store.close();
  }
}

async function onlyKvDatabase(disk: Disk): Promise<string> {
  const names: string[] = [];
  for (const name of KV_DATABASES) if (await disk.exists(name)) names.push(name);
  const [name, other] = names;
  if (name === undefined) throw new DamageError(disk.path, 'the key space is missing');
  if (other === undefined) return name;
  const found = `the log, which says whether ${name} or ${other} is in use, cannot be read`;
  throw new DamageError(
    disk.path,
    found,
    'move the newer one away, which may be an incomplete snapshot',
  );
}

async function applyAll(kv: KvStateMachine, entries: readonly LogEntry[]): Promise<void> {
  for (const { index, term, payload } of entries) {
    const command = payload.length === 0 ? null : decodeOrRefuse(payload);
    if (command === null || command instanceof Error) kv.applyNoop(index, term);
    else kv.beginApply(index, term, command, Infinity);
    while (kv.isApplying) kv.continueApply(Infinity);
    if (kv.pendingBytes >= MAX_UNFLUSHED_BYTES) await kv.flush();
  }
  await kv.flush();
}

function lossOf(log: LogRemains | string, appliedIndex: number): string | null {
  if (!(log instanceof LogRemains)) return `the log cannot be read; check --wal-dir (${log})`;
  const { lastIndex } = log.state;
  if (appliedIndex < lastIndex) {
    return (
      `entry ${appliedIndex + 1} of the log is damaged or missing, ` +
      `and the log ends with ${lastIndex}`
    );
  }
  return log.hasLostWrites || appliedIndex > lastIndex
    ? 'the end of the log is incomplete or damaged'
    : null;
}
