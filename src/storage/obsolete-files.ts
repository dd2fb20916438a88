import { readdir, readFile, rm } from 'node:fs/promises';
import { join } from 'node:path';
import { syncFile } from '../lib/files.js';
import { crc32c } from './crc32c.js';
import { nullIfMissing } from './files.js';

/*
 * LevelDB removes obsolete files when it opens a database, but writes new ones first. On a full
 * disk it never gets that far. So this reads the MANIFEST, which lists the files that are in use.
 * For its format, see doc/log_format.md and db/version_edit.cc of LevelDB.
 */
const BLOCK_BYTES = 32 * 1024;
/** Checksum (4 bytes), length (2), type (1). */
const HEADER_BYTES = 7;
const CHECKSUM_MASK = 0xa282ead8;
/** The types of fragments that end a record. */
const FULL = 1;
const LAST = 4;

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
  const records = recordsOf(manifest);
  if (records === null) return null;
  const tables = new Set<number>();
  let logNumber = -1;
  for (const record of records) {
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

/** Null: a checksum is wrong. As LevelDB does, this ignores a last record that is incomplete. */
function recordsOf(file: Buffer): Buffer[] | null {
  const records: Buffer[] = [];
  const fragments: Buffer[] = [];
  for (let at = 0; at + HEADER_BYTES <= file.length;) {
    const end = at + HEADER_BYTES + file.readUInt16LE(at + 4);
    if (end > file.length) break;
    const typeAt = at + HEADER_BYTES - 1;
    const checksum = crc32c(file, typeAt, end);
    if ((((checksum >>> 15) | (checksum << 17)) + CHECKSUM_MASK) >>> 0 !== file.readUInt32LE(at)) {
      return null;
    }
    fragments.push(file.subarray(at + HEADER_BYTES, end));
    if (file[typeAt] === FULL || file[typeAt] === LAST) {
      records.push(Buffer.concat(fragments.splice(0)));
    }
    const leftInBlock = BLOCK_BYTES - (end % BLOCK_BYTES);
    at = leftInBlock < HEADER_BYTES ? end + leftInBlock : end;
  }
  return records;
}
