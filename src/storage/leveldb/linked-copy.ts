import { link, mkdir, readFile, rm, stat, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { IS_WINDOWS, retryForDescriptor } from '../../lib/files.js';
import { namesIn, nullIfMissing } from '../files.js';
import { type TableBounds, usedFiles } from './formats.js';
import { manifestsAmong } from './manifest.js';

/*
 * A linked copy is a second database whose tables are hard links to the tables of the original. It
 * serves reads while the original is reopened (docs/decisions/0059). It receives no writes, so it
 * can always be removed after a crash.
 */

/** How many times to read the MANIFEST while merges keep removing the tables that it lists. */
const LINK_ATTEMPTS = 20;
/** Limits how long a write of the Raft log waits in the thread pool behind the work on tables. */
const TABLES_AT_A_TIME = 64;

export function linkedCopyOf(location: string): string {
  return join(location, 'linked-copy');
}

export function removeLinkedCopy(location: string): Promise<void> {
  return retryForDescriptor(() => rm(linkedCopyOf(location), { recursive: true, force: true }));
}

/**
 * Creates the linked copy of an open database, and returns its tables. The write buffer must have
 * been flushed, and no write may run meanwhile.
 *
 * Only the tables in the MANIFEST are linked. LevelDB may still be writing the others, and a merge
 * in the copy could reuse their numbers and overwrite them.
 */
export async function createLinkedCopy(location: string): Promise<TableBounds[]> {
  if (IS_WINDOWS) throw new Error('Windows cannot remove a hard link to an open file');
  const copy = linkedCopyOf(location);
  await removeLinkedCopy(location);
  await mkdir(copy, { mode: 0o700 });
  // This comes first, so that a file system without hard links fails before the costly steps.
  await link(join(location, 'CURRENT'), join(copy, 'CURRENT'));
  const [manifestName = 'MANIFEST'] = manifestsAmong(await namesIn(location));
  const path = join(location, manifestName);
  const linked = new Set<number>();
  const linkTable = async (table: number): Promise<void> => {
    const name = fileName(table, 'ldb');
    await link(join(location, name), join(copy, name));
    linked.add(table);
  };
  let formerBytes = -1;
  for (let attempt = 0; attempt < LINK_ATTEMPTS; attempt++) {
    const manifest = await readFile(path);
    if (manifest.length === formerBytes) break;
    formerBytes = manifest.length;
    const used = usedFiles(manifest);
    if (used === null) throw new Error(`${path} is damaged`);
    // LevelDB does not report a failed flush. The copy would lack the data in the write-ahead log.
    const log = join(location, fileName(used.logNumber, 'log'));
    if ((await stat(log)).size > 0) throw new Error(`${log} was not flushed to a table`);
    const unlinked = [...used.tables.keys()].filter((table) => !linked.has(table));
    await forEachTable(unlinked, (table) => linkTable(table).catch(nullIfMissing));
    if (!unlinked.every((table) => linked.has(table))) continue;
    await writeFile(join(copy, manifestName), manifest);
    return [...used.tables.values()];
  }
  throw new Error(`${path} lists a table that does not exist`);
}

/** Runs `task` for several tables at a time. Even after a failure, it leaves no task running. */
export async function forEachTable<Table>(
  tables: readonly Table[],
  task: (table: Table) => Promise<unknown>,
): Promise<void> {
  for (let first = 0; first < tables.length; first += TABLES_AT_A_TIME) {
    const tasks = tables.slice(first, first + TABLES_AT_A_TIME).map(task);
    await Promise.all(tasks).finally(() => Promise.allSettled(tasks));
  }
}

function fileName(number: number, extension: 'ldb' | 'log'): string {
  return `${String(number).padStart(6, '0')}.${extension}`;
}
