import { createReadStream } from 'node:fs';
import { readdir, stat } from 'node:fs/promises';
import { join } from 'node:path';
import { RaftkvError } from '../../lib/errors.js';
import { ABANDONED_MS, makeDirectory, PARTIAL_ENDING, replaceFile } from '../../lib/files.js';
import { freeBytesAt, nullIfMissing, removeDurably } from '../../storage/files.js';
import { parseBackupName, SAVED_BY_HAND } from '../names.js';
import { type FileReader, type FileStore, type ListedFile, type StoredFile } from './store.js';

/** The free space that must remain on the file system after a backup. */
const RESERVE_BYTES = 64 * 1024 * 1024;

/** The file system has too little free space for a backup. Nothing was written. */
class NoRoomError extends RaftkvError {
  readonly code = 'STORAGE_NO_ROOM';
}

/**
 * Stores backups in a folder. The first write creates the folder if it does not exist. The methods
 * pass file system errors on to the caller.
 */
export class BackupFolder implements FileStore {
  readonly isLocal = true;

  constructor(private readonly path: string) {}

  describeLocation(name: string): string {
    return join(this.path, name);
  }

  async list(): Promise<StoredFile[] | null> {
    const names = await readdir(this.path).catch(nullIfMissing);
    if (names === null) return null;
    const files: StoredFile[] = [];
    for (const name of names) {
      // Another member may have removed the file since the folder was read.
      const found = await stat(this.describeLocation(name)).catch(nullIfMissing);
      if (found?.isFile()) files.push({ name, modifiedTime: found.mtimeMs, sizeBytes: found.size });
    }
    return files;
  }

  /**
   * Writes the file under a temporary name, reads it back to verify it, and then renames it.
   * @throws NoRoomError
   */
  async write(
    name: string,
    chunks: AsyncIterable<Buffer>,
    expectedBytes: number,
    verify: FileReader,
  ): Promise<number> {
    makeDirectory(this.path);
    await this.#removeAbandoned(name);
    const wantedBytes = expectedBytes + RESERVE_BYTES;
    const freeBytes = await freeBytesAt(this.path);
    if (freeBytes < wantedBytes) {
      throw new NoRoomError(
        `${this.path} has ${freeBytes} bytes free, ` +
          `but a backup needs ${wantedBytes}, including a safety margin; ` +
          'make room there',
      );
    }
    let sizeBytes = 0;
    await replaceFile(this.describeLocation(name), async (file, partialPath) => {
      for await (const chunk of chunks) {
        await file.writeFile(chunk);
        sizeBytes += chunk.length;
      }
      await readFile(partialPath, verify);
    });
    return sizeBytes;
  }

  remove(name: string): Promise<void> {
    return removeDurably(this.describeLocation(name));
  }

  read({ name }: ListedFile, reader: FileReader): Promise<void> {
    return readFile(this.describeLocation(name), reader);
  }

  /** Removes partial files left by members that were killed during a backup. */
  async #removeAbandoned(nextName: string): Promise<void> {
    const next = parseBackupName(nextName);
    for (const { name, modifiedTime } of (await this.list()) ?? []) {
      const begun = PARTIAL_ENDING.test(name) && parseBackupName(name.replace(PARTIAL_ENDING, ''));
      if (!begun) continue;
      const isOwn = begun.member === next?.member && begun.timelineId === next.timelineId;
      // A member takes one backup at a time, but commands may overlap.
      const isKilled = isOwn && begun.member !== SAVED_BY_HAND;
      if (isKilled || Date.now() - modifiedTime > ABANDONED_MS) await this.remove(name);
    }
  }
}

async function readFile(path: string, reader: FileReader): Promise<void> {
  const stream = createReadStream(path);
  await reader(stream).finally(() => stream.destroy());
}
