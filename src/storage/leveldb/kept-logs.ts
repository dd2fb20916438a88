import { link, readFile, rm } from 'node:fs/promises';
import { join } from 'node:path';
import { PARTIAL, replaceLockedFile, retryForDescriptor, syncFile } from '../../lib/files.js';
import { joined } from '../../lib/parts.js';
import type { BatchOperation, Database } from '../disk.js';
import { namesIn } from '../files.js';
import { lastSequenceOf, operationsOf, recoveryPoint } from './formats.js';
import { TurnLimit } from './turn-limit.js';
import { isWriteAheadLog, recoverableBatches } from './write-ahead-log.js';

/*
 * If LevelDB fails to open or read a write-ahead log during its recovery, it ignores the error and
 * deletes the log. Each log therefore gets a second name, which LevelDB leaves alone, until the
 * database is known to contain the log's writes (docs/decisions/0003).
 *
 * Invariant: the kept logs and LevelDB's own logs together hold the latest writes without a gap.
 * Writing their changes again is therefore harmless, however often a crash interrupts a recovery.
 */

const KEPT = '.kept';

/** Call this before LevelDB opens the database with the MANIFEST that has this content. */
export async function keepLogs(location: string, manifest: Buffer): Promise<void> {
  const { logNumber, lastSequence } = recoveryPoint(manifest);
  // LevelDB refuses an incomplete MANIFEST, and removes nothing.
  if (logNumber < 0) return;
  // A program that ignores the kept logs may have opened the database since a recovery was
  // interrupted. If its writes have reached a table, the kept logs would undo them.
  let keptSequence = 0;
  for await (const batch of keptBatches(location)) {
    keptSequence = Math.max(keptSequence, lastSequenceOf(batch));
  }
  if (lastSequence > keptSequence) await removeKeptLogs(location);

  const names = await namesInOrder(location);
  for (const name of names) {
    if (name.endsWith(KEPT + PARTIAL)) await rm(join(location, name));
  }
  for (const name of names.filter(isWriteAheadLog)) {
    if (parseInt(name, 10) < logNumber || names.includes(name + KEPT)) continue;
    const path = join(location, name);
    // A killed process may not have synced its last write, which LevelDB is about to recover.
    await syncFile(path);
    // Not every file system has hard links.
    await link(path, path + KEPT).catch(() =>
      replaceLockedFile(path + KEPT, async (file) => file.writeFile(await readFile(path))),
    );
  }
  await syncFile(location);
}

/**
 * Writes the changes in the kept logs again if LevelDB has dropped any, and removes these logs.
 * Nothing else may be written to the database before this has succeeded.
 */
export async function completeRecovery(location: string, database: Database): Promise<void> {
  const latest = new Map<string, BatchOperation>();
  // A member also opens a database while it runs, after it has received a snapshot.
  const limit = new TurnLimit();
  for await (const batch of keptBatches(location)) {
    for (const operation of operationsOf(batch)) {
      latest.set(operation.key.toString('latin1'), operation);
      if (limit.isReached) await limit.nextTurn();
    }
  }
  if (!(await containsAll(database, latest.values()))) await database.write(latest.values());
  await removeKeptLogs(location);
}

async function containsAll(database: Database, operations: Iterable<BatchOperation>) {
  const limit = new TurnLimit();
  for (const { key, value } of operations) {
    const stored = database.get(key);
    const isStored = value === null ? stored === undefined : stored?.equals(joined(value));
    if (!isStored) return false;
    if (limit.isReached) await limit.nextTurn();
  }
  return true;
}

async function* keptBatches(location: string): AsyncIterable<Buffer> {
  for (const path of await keptLogs(location)) {
    yield* recoverableBatches(await retryForDescriptor(() => readFile(path)));
  }
}

/** Removes the oldest log first and syncs each removal, so that a power failure leaves no gap. */
async function removeKeptLogs(location: string): Promise<void> {
  for (const path of await keptLogs(location)) {
    await rm(path);
    await syncFile(location);
  }
}

async function keptLogs(location: string): Promise<string[]> {
  const names = await namesInOrder(location);
  return names.filter((name) => name.endsWith(`.log${KEPT}`)).map((name) => join(location, name));
}

/** Returns the names that begin with a file number, the oldest first. */
async function namesInOrder(location: string): Promise<string[]> {
  const names = await retryForDescriptor(() => namesIn(location));
  return names.filter((name) => /^\d/.test(name)).sort((a, b) => parseInt(a, 10) - parseInt(b, 10));
}
