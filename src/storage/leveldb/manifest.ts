import { readdir, readFile, rm } from 'node:fs/promises';
import { join } from 'node:path';
import { syncFile } from '../../lib/files.js';
import { nullIfMissing } from '../files.js';
import { usedFiles } from './formats.js';

/*
 * LevelDB removes obsolete files when it opens a database, but writes new ones first. On a full
 * disk it never gets that far. So this reads the MANIFEST, which lists the files that are in use.
 */

/**
 * Removes the tables and write-ahead logs that a closed database does not use. Needs no free space.
 * Removes nothing if there is any doubt about the MANIFEST.
 */
export async function removeObsoleteFiles(location: string): Promise<void> {
  const names = (await readdir(location).catch(nullIfMissing)) ?? [];
  const manifests = names
    .filter((name) => name.startsWith('MANIFEST-'))
    .map((name) => join(location, name));
  const [manifest] = manifests;
  if (manifest === undefined || manifests.length > 1) return;
  const used = usedFiles(await readFile(manifest));
  if (used === null) return;
  const isPresent = new Set(names.map((name) => parseInt(name, 10)));
  if (![used.logNumber, ...used.tables.keys()].every((number) => isPresent.has(number))) return;
  // The process may have ended before it synced the record that replaces the files.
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
