import { createHash } from 'node:crypto';
import { createReadStream } from 'node:fs';
import { open, readdir, rename, stat } from 'node:fs/promises';
import { basename, join } from 'node:path';
import { buffer } from 'node:stream/consumers';
import { makeDirectory, PARTIAL, syncFile } from '../lib/files.js';
import { formatId, formatPaddedId } from '../lib/ids.js';
import { NoRoomError, SnapshotStreamError } from './errors.js';
import { freeBytesAt, nullIfMissing, removeDurably } from './files.js';

/** Free space that a backup leaves on the file system. */
const RESERVE_BYTES = 64 * 1024 * 1024;

export interface BackupMoment {
  /** Milliseconds since 1970. */
  readonly time: number;
  readonly revision: number;
}

interface Owner {
  readonly member: string;
  /** The ids of cluster and history, as in the name. */
  readonly cluster: string;
}

export interface StoredBackup extends BackupMoment {
  readonly path: string;
}

/**
 * The backups of one member of one history, named
 * `<member>-<time>-c<cluster>-h<history>-r<revision>.db`. A file gets this name when it is complete
 * and on disk. Other members, clusters and histories can use the same directory: their files are
 * neither listed nor removed.
 */
export class BackupDirectory {
  readonly #part: string;

  /** @param historyId returns 0 while the cluster has none. Names then lack this part */
  constructor(
    readonly path: string,
    private readonly member: string,
    private readonly clusterId: bigint,
    private readonly historyId: () => bigint = () => 0n,
  ) {
    this.#part = join(path, `${member}-c${formatPaddedId(clusterId)}${PARTIAL}`);
  }

  get #owner(): Owner {
    const historyId = this.historyId();
    const history = historyId === 0n ? '' : `-h${formatId(historyId)}`;
    return { member: this.member, cluster: formatPaddedId(this.clusterId) + history };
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
    const path = join(this.path, nameOf(this.#owner, moment));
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
      const moment = momentOf(this.#owner, name);
      return moment === null ? [] : [{ ...moment, path: join(this.path, name) }];
    });
    return found.sort((a, b) => a.time - b.time || a.revision - b.revision);
  }

  /**
   * Keeps the latest `count` backups, and the `count` with the highest revisions. These are the
   * same unless the cluster has lost data. Never removes `kept`, even if the clock was changed, nor
   * a backup with a higher revision.
   *
   * @returns the removed files
   */
  async prune(count: number, kept: StoredBackup): Promise<string[]> {
    const others = (await this.list()).filter(({ path }) => path !== kept.path);
    const byTime = [...others, kept];
    const byRevision = byTime.toSorted((a, b) => a.revision - b.revision);
    const staying = new Set([...byTime.slice(-count), ...byRevision.slice(-count)]);
    const gone = others.filter(
      (backup) => !staying.has(backup) && backup.revision <= kept.revision,
    );
    for (const { path } of gone) await removeDurably(path);
    return gone.map(({ path }) => basename(path));
  }

  async #expectRoom(expectedBytes: number): Promise<void> {
    const wantedBytes = expectedBytes + RESERVE_BYTES;
    const freeBytes = await freeBytesAt(this.path);
    if (freeBytes < wantedBytes) throw new NoRoomError(this.path, freeBytes, wantedBytes);
  }
}

/** Such as `n1-20261128T101500Z-c8f2a18194e3a8c32-h5d1c07e2b9a4-r1234.db`. */
function nameOf({ member, cluster }: Owner, { time, revision }: BackupMoment): string {
  const stamp = new Date(time).toISOString().replace(/[-:]|\.\d+/g, '');
  return `${member}-${stamp}-c${cluster}-r${revision}.db`;
}

const AFTER_MEMBER = /^(\d{4})(\d\d)(\d\d)T(\d\d)(\d\d)(\d\d)Z-c([0-9a-fh-]+)-r(\d{1,16})\.db$/;

function momentOf({ member, cluster }: Owner, name: string): BackupMoment | null {
  if (!name.startsWith(`${member}-`)) return null;
  const found = AFTER_MEMBER.exec(name.slice(member.length + 1));
  if (found?.[7] !== cluster) return null;
  const [year, month, day, hour, minute, second, , revision] = found.slice(1).map(Number);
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
