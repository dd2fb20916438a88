import { readdir, readFile, rm } from 'node:fs/promises';
import { join } from 'node:path';
import { syncFile } from '../lib/files.js';
import { nullIfMissing } from './files.js';
import { readBatches } from './write-ahead-log.js';

/*
 * LevelDB removes obsolete files when it opens a database, but writes new ones first. On a full
 * disk it never gets that far. So this reads the MANIFEST, which lists the files that are in use.
 * For its format, see db/version_edit.cc of LevelDB.
 */
const LOG_NUMBER = 2;
const DELETED_TABLE = 6;
const NEW_TABLE = 7;
/** The fields that follow each tag of a record: `n` is a number, `s` a string. */
const FIELDS: Readonly<Record<number, string>> = {
  1: 's',
  2: 'n',
  3: 'n',
  4: 'n',
  5: 'ns',
  6: 'nn',
  7: 'nnnss',
  9: 'n',
};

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
  if (![used.logNumber, ...used.tables].every((number) => isPresent.has(number))) return;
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

/**
 * The numbers of the tables, and that of the oldest write-ahead log. Null: the MANIFEST is damaged.
 */
function usedFiles(
  manifest: Buffer,
): { readonly tables: ReadonlySet<number>; readonly logNumber: number } | null {
  // As LevelDB does, this ignores a last record that is incomplete.
  const { batches, isDamaged } = readBatches(manifest);
  if (isDamaged) return null;
  const tables = new Set<number>();
  let logNumber = -1;
  for (const parts of batches) {
    const record = Buffer.concat(parts);
    let at = 0;
    const readNumber = (): number => {
      let number = 0;
      for (let factor = 1; ; factor *= 128) {
        const byte = record.readUInt8(at++);
        number += (byte & 0x7f) * factor;
        if (byte < 0x80) return number;
      }
    };
    while (at < record.length) {
      const tag = readNumber();
      const fields = FIELDS[tag];
      if (fields === undefined) return null;
      const numbers = Array.from(fields, (field) => {
        const number = readNumber();
        if (field === 's') at += number;
        return number;
      });
      // A record that moves a table to another level names the deletion first.
      if (tag === DELETED_TABLE) tables.delete(numbers[1]!);
      else if (tag === NEW_TABLE) tables.add(numbers[1]!);
      else if (tag === LOG_NUMBER) logNumber = numbers[0]!;
    }
  }
  return { tables, logNumber };
}
