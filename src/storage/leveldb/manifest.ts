import { open as openFile, readFile, rm, stat, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { asError } from '../../lib/errors.js';
import { syncFile } from '../../lib/files.js';
import { DamageError } from '../errors.js';
import { errorCode, namesIn } from '../files.js';
import { isWellFormedTable, usedFiles } from './formats.js';
import { keepLogs } from './kept-logs.js';

/** Returns the MANIFESTs among the files of a database, the newest first. */
export function manifestsAmong(names: readonly string[]): string[] {
  const numberOf = (name: string) => Number(/^MANIFEST-(\d+)$/.exec(name)?.[1] ?? 0);
  return names.filter(numberOf).sort((a, b) => numberOf(b) - numberOf(a));
}

/**
 * Opens a database with the newest MANIFEST that LevelDB accepts as complete, regardless of which
 * MANIFEST the file CURRENT points to. The caller must call `completeRecovery` next.
 *
 * CURRENT cannot be trusted. When LevelDB opens a database, it writes a new MANIFEST, makes CURRENT
 * point to it, and removes the old files without syncing first. After a power failure, CURRENT can
 * therefore point to the old MANIFEST although the write-ahead log of that MANIFEST is gone.
 * LevelDB does not notice that this log is missing.
 */
export async function withNewestManifest<T>(location: string, open: () => Promise<T>): Promise<T> {
  const names = await namesIn(location);
  let failure: unknown = new DamageError(location, 'the database or its MANIFEST is missing');
  for (const manifest of manifestsAmong(names)) {
    const content = await readFile(join(location, manifest));
    await assertWellFormedTables(location, content, names);
    await keepLogs(location, content);
    await writeFile(join(location, 'CURRENT'), `${manifest}\n`);
    try {
      return await open();
    } catch (thrown) {
      failure = thrown;
      // Try an older MANIFEST only after a corruption error. After any other error, the newer
      // MANIFEST may be intact, and LevelDB would destroy that MANIFEST if it opened the database
      // with an older one.
      if (errorCode(asError(thrown).cause) !== 'LEVEL_CORRUPTION') break;
      // LevelDB also reports corruption if it has failed to list the files.
      if (isComplete(content, names)) break;
    }
  }
  throw failure;
}

/** Whether a MANIFEST was written completely, and all of its tables exist. */
function isComplete(manifest: Buffer, names: readonly string[]): boolean {
  const used = usedFiles(manifest);
  return used !== null && used.logNumber >= 0 && hasFiles(names, [...used.tables.keys()]);
}

/** Whether each of the file numbers is among the names. */
function hasFiles(names: readonly string[], numbers: readonly number[]): boolean {
  const present = new Set(names.map((name) => parseInt(name, 10)));
  return numbers.every((number) => present.has(number));
}

/**
 * Checks the tables that a MANIFEST lists. Unlisted tables are not checked, because they can be
 * incomplete. @throws DamageError
 */
async function assertWellFormedTables(
  location: string,
  manifest: Buffer,
  names: readonly string[],
): Promise<void> {
  const tables = usedFiles(manifest)?.tables;
  // Reuse one buffer for all tables, so that the check adds little to the member's memory usage.
  let buffer = Buffer.alloc(0);
  for (const name of names) {
    const bounds = name.endsWith('.ldb') && tables?.get(parseInt(name, 10));
    if (!bounds) continue;
    const path = join(location, name);
    const { size } = await stat(path);
    if (size > buffer.length) buffer = Buffer.allocUnsafeSlow(size);
    const file = await openFile(path);
    const { bytesRead } = await file.read(buffer, 0, size, 0).finally(() => file.close());
    if (!isWellFormedTable(buffer.subarray(0, bytesRead), bounds)) {
      throw new DamageError(location, `the table ${name} is malformed`);
    }
  }
}

/**
 * Removes the obsolete tables and write-ahead logs of a closed database. LevelDB also removes them
 * when it opens a database, but it writes new files first, and so fails on a full disk. This
 * function needs no free space. It removes nothing if there is any doubt about the MANIFEST.
 */
export async function removeObsoleteFiles(location: string): Promise<void> {
  const names = await namesIn(location);
  const manifests = manifestsAmong(names).map((name) => join(location, name));
  const [manifest] = manifests;
  if (manifest === undefined || manifests.length > 1) return;
  const used = usedFiles(await readFile(manifest));
  if (used === null || !hasFiles(names, [used.logNumber, ...used.tables.keys()])) return;
  // Sync the MANIFEST before removing files. The previous process may have ended before it synced
  // the record that makes those files obsolete.
  await syncFile(manifest);
  await syncFile(location);
  for (const name of names) {
    const number = parseInt(name, 10);
    const isObsolete = name.endsWith('.ldb')
      ? !used.tables.has(number)
      : name.endsWith('.log') && number < used.logNumber;
    if (isObsolete) await rm(join(location, name));
  }
}
