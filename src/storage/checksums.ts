import { crc32 } from 'node:zlib';
import { formatPaddedId } from '../lib/ids.js';
import { type Gathered, Parts } from '../lib/parts.js';
import type { Disk } from './disk.js';
import { DamageError } from './errors.js';

/*
 * LevelDB does not verify its own checksums when it reads a table. This module therefore appends to
 * each value a CRC-32 (4 bytes, big-endian) that covers both the key and the value. Log entries
 * already have their own checksums (see raft/entry-codec.ts).
 */
const CHECKSUM_BYTES = 4;

/**
 * Appends a checksum to `value`.
 *
 * @param keyChecksum the CRC-32 of the value's key. It is included in the checksum, so that
 *   `unseal` detects a value that is stored under the wrong key.
 */
export function seal(value: Uint8Array, keyChecksum = 0): Buffer {
  const sealed = Buffer.allocUnsafe(value.length + CHECKSUM_BYTES);
  sealed.set(value);
  sealed.writeUInt32BE(crc32(value, keyChecksum), value.length);
  return sealed;
}

/** Like `seal`, but does not copy the parts of a large value. */
export function sealParts(value: Gathered, keyChecksum: number): Gathered {
  if (!(value instanceof Parts)) return seal(value, keyChecksum);
  const checksum = Buffer.allocUnsafe(CHECKSUM_BYTES);
  checksum.writeUInt32BE(value.list.reduce((sum, part) => crc32(part, sum), keyChecksum));
  return new Parts().add(value).add(checksum);
}

/**
 * Verifies the checksum that `seal` appended. Returns the value as a view into `sealed`, or null if
 * the checksum is wrong.
 */
export function unseal(sealed: Buffer, keyChecksum = 0): Buffer | null {
  if (sealed.length < CHECKSUM_BYTES) return null;
  const value = sealed.subarray(0, -CHECKSUM_BYTES);
  return sealed.readUInt32BE(value.length) === crc32(value, keyChecksum) ? value : null;
}

/**
 * Replaces a small JSON file in the data directory. The last field of the file is a checksum of the
 * other fields. The name of each bigint field must end with `Id`, so that `readJsonFile` converts
 * its value back to a bigint.
 */
export function writeJsonFile(disk: Disk, name: string, fields: object): Promise<void> {
  const json = JSON.stringify(fields, (_field, value: unknown) =>
    typeof value === 'bigint' ? formatPaddedId(value) : value,
  );
  const text = json.slice(0, -1);
  return disk.writeFile(name, Buffer.from(`${text},"crc32":${crc32(Buffer.from(text))}}\n`));
}

/**
 * The fields that writeJsonFile has written, or null if there is no such file.
 *
 * @throws DamageError
 */
export async function readJsonFile<T>(
  disk: Pick<Disk, 'path' | 'readFile'>,
  name: string,
): Promise<T | null> {
  const content = await disk.readFile(name);
  if (content === null) return null;
  const [, text = '', checksum] = /^(.+),"crc32":(\d+)\}\n$/.exec(content.toString()) ?? [];
  if (Number(checksum) !== crc32(Buffer.from(text))) {
    throw new DamageError(`${disk.path}/${name}`, 'its checksum is wrong');
  }
  return JSON.parse(`${text}}`, (field, value: string) =>
    field.endsWith('Id') ? BigInt(`0x${value}`) : value,
  ) as T;
}
