import { createHash } from 'node:crypto';
import { createReadStream } from 'node:fs';
import { open, readdir, rename, stat } from 'node:fs/promises';
import { basename, join } from 'node:path';
import { buffer } from 'node:stream/consumers';
import { makeDirectory, PARTIAL, syncFile } from '../lib/files.js';
import { NoRoomError, SnapshotStreamError } from './errors.js';
import { freeBytesAt, nullIfMissing, removeDurably } from './files.js';

/** Free space that a backup leaves on the file system. */
const RESERVE_BYTES = 64 * 1024 * 1024;

export interface BackupMoment {
  /** Milliseconds since 1970. */
  readonly time: number;
  readonly revision: number;
}

export interface StoredBackup extends BackupMoment {
  readonly path: string;
}

/**
 * The backups of one member, named `<member>-<time>-r<revision>.db`. A file gets this name when it is complete and on disk. Several members can
 * use the same directory.
 */
export class BackupDirectory {
  readonly #part: string;

  constructor(
    readonly path: string,
    private readonly member: string,
  ) {
    this.#part = join(path, member + PARTIAL);
  }

  /**
   * Writes and syncs a backup under a temporary name.
   *
   * @param expectedBytes approximate size. If the disk has less free space, nothing is written
   * @returns the path
   * @throws NoRoomError, or an error of the file system
   */
  async write(pieces: AsyncIterable<Buffer>, expectedBytes: number): Promise<string> {
    makeDirectory(this.path);
    await this.#expectRoom(expectedBytes);
    try {
      const file = await open(this.#part, 'w', 0o600);
      try {
        for await (const piece of pieces) await file.writeFile(piece);
        await file.sync();
      } finally {
        await file.close();
      }
    } catch (thrown) {
      await this.discard();
      throw thrown;
    }
    return this.#part;
  }

  /** Gives the written file its final name, durably. */
  async keep(moment: BackupMoment): Promise<StoredBackup> {
    const path = join(this.path, nameOf(this.member, moment));
    await rename(this.#part, path);
    await syncFile(this.path);
    return { ...moment, path };
  }

  /** Removes the temporary file, also one of an earlier process. */
  async discard(): Promise<void> {
    await removeDurably(this.#part);
  }

  /** Oldest first. Backups of the same second are ordered by revision. */
  async list(): Promise<StoredBackup[]> {
    const names = (await readdir(this.path).catch(nullIfMissing)) ?? [];
    const found = names.flatMap((name) => {
      const moment = momentOf(this.member, name);
      return moment === null ? [] : [{ ...moment, path: join(this.path, name) }];
    });
    return found.sort((a, b) => a.time - b.time || a.revision - b.revision);
  }

  /** Removes all but the latest `count` backups. Never removes `kept`, even if the clock was changed. @returns the removed files */
  async prune(count: number, kept: StoredBackup): Promise<string[]> {
    const others = (await this.list()).filter(({ path }) => path !== kept.path);
    const gone = others.slice(0, Math.max(0, others.length + 1 - count));
    for (const { path } of gone) await removeDurably(path);
    return gone.map(({ path }) => basename(path));
  }

  async #expectRoom(expectedBytes: number): Promise<void> {
    const wantedBytes = expectedBytes + RESERVE_BYTES;
    const freeBytes = await freeBytesAt(this.path);
    if (freeBytes < wantedBytes) throw new NoRoomError(this.path, freeBytes, wantedBytes);
  }
}

/** Such as `n1-20261128T101500Z-r1234.db`. */
function nameOf(member: string, { time, revision }: BackupMoment): string {
  const stamp = new Date(time).toISOString().replace(/[-:]|\.\d+/g, '');
  return `${member}-${stamp}-r${revision}.db`;
}

function momentOf(member: string, name: string): BackupMoment | null {
  if (!name.startsWith(`${member}-`)) return null;
  const found = /^(\d{4})(\d\d)(\d\d)T(\d\d)(\d\d)(\d\d)Z-r(\d{1,16})\.db$/.exec(name.slice(member.length + 1));
  if (found === null) return null;
  const [year, month, day, hour, minute, second, revision] = found.slice(1).map(Number);
  return {
    time: Date.UTC(year as number, (month as number) - 1, day, hour, minute, second),
    revision: revision as number,
  };
}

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

/** Verifies the SHA-256 at the end of a backup. @throws SnapshotStreamError, or an error of the file system */
export async function checkHash(path: string): Promise<void> {
  const { size } = await stat(path);
  const contentBytes = size - (size % BLOCK_BYTES);
  if (size === contentBytes) {
    throw new SnapshotStreamError(
      'it has no SHA-256 at its end; add --skip-hash-check if it is a copy of member/snap/db of a stopped etcd',
    );
  }
  const hash = createHash('sha256');
  const content: AsyncIterable<Buffer> = createReadStream(path, { end: contentBytes - 1, highWaterMark: READ_BYTES });
  for await (const data of content) hash.update(data);
  if (!hash.digest().equals(await buffer(createReadStream(path, { start: contentBytes })))) {
    throw new SnapshotStreamError('the backup is damaged: its SHA-256 is wrong');
  }
}
