import { createHash } from 'node:crypto';
import { createReadStream } from 'node:fs';
import { stat } from 'node:fs/promises';
import { buffer } from 'node:stream/consumers';
import { SnapshotStreamError } from '../../storage/errors.js';

/** A backup is a database, whose size is a multiple of this, and its SHA-256. */
const BLOCK_BYTES = 512;
const READ_BYTES = 1024 * 1024;

/** Appends the SHA-256 to a database. */
export async function* withHash(chunks: AsyncIterable<Buffer>): AsyncIterable<Buffer> {
  const hash = createHash('sha256');
  for await (const chunk of chunks) {
    hash.update(chunk);
    yield chunk;
  }
  yield hash.digest();
}

/**
 * Verifies the SHA-256 at the end of a backup.
 *
 * @throws SnapshotStreamError, or an error of the file system
 */
export async function checkHash(path: string): Promise<void> {
  const { size } = await stat(path);
  const contentBytes = size - (size % BLOCK_BYTES);
  if (size === contentBytes) {
    throw new SnapshotStreamError(
      'it has no SHA-256 at its end; ' +
        'add --skip-hash-check if it is a copy of member/snap/db of a stopped etcd',
    );
  }
  const hash = createHash('sha256');
  const content: AsyncIterable<Buffer> = createReadStream(path, {
    end: contentBytes - 1,
    highWaterMark: READ_BYTES,
  });
  for await (const data of content) hash.update(data);
  if (!hash.digest().equals(await buffer(createReadStream(path, { start: contentBytes })))) {
    throw new SnapshotStreamError('the backup is damaged: its SHA-256 is wrong');
  }
}
