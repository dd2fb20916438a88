import { RaftkvError } from '../../lib/errors.js';
import { formatId, formatPaddedId } from '../../lib/ids.js';

/** A file of a folder, or an object of a bucket. Times are milliseconds since 1970. */
export interface StoredFile {
  readonly name: string;
  readonly modifiedTime: number;
  readonly sizeBytes: number;
}

/** What a folder, a bucket and the store above them have in common. */
interface Files {
  /** The path or URL of a file, or of the store for ''. It contains no secret. */
  locationOf(name: string): string;
  /** Without subfolders. Null: the folder does not exist. Rejects unless the list is complete. */
  list(): Promise<StoredFile[] | null>;
  /** Succeeds also if the file does not exist. */
  remove(name: string): Promise<void>;
}

/** Reads the content of a file. It is called again if a download is repeated. */
export type FileReader = (chunks: AsyncIterable<Buffer>) => Promise<void>;

/** A folder, or a prefix in a bucket. It knows nothing about the content of its files. */
export interface FileStore extends Files {
  /** Whether `locationOf` returns paths. */
  readonly isLocal: boolean;
  /** As `BackupStore.write`. @param verify gets what the store has stored */
  write(
    name: string,
    chunks: AsyncIterable<Buffer>,
    expectedBytes: number,
    verify: FileReader,
  ): Promise<number>;
  read(file: ListedFile, reader: FileReader): Promise<void>;
}

export type ListedFile = Pick<StoredFile, 'name' | 'sizeBytes'>;

/**
 * The backups in a folder or bucket. Several members and clusters may use it at once.
 *
 * Invariant: a file has its name only when it is complete and durable.
 */
export interface BackupStore extends Files {
  /** What the names of new backups need after `.db`: `.age` if they are encrypted. */
  readonly suffix: string;
  /**
   * Stores a backup, reads it back and verifies it. Leaves nothing if it fails, except after
   * UnverifiedBackupError.
   *
   * @param expectedBytes the approximate size
   * @returns the size in the store
   */
  write(name: string, chunks: AsyncIterable<Buffer>, expectedBytes: number): Promise<number>;
  /**
   * Returns the path of a local file with the decrypted content. Only SnapshotStreamError means
   * that the backup is damaged.
   *
   * @param copyPath where to put a copy
   */
  fetch(file: ListedFile, copyPath: string): Promise<string>;
}

/** A backup was uploaded, but reading it back has failed. The store may still keep it. */
export class UnverifiedBackupError extends RaftkvError {
  readonly code = 'STORAGE_BUCKET';
}

/** Whether the name is that of a backup, scheduled or not. */
export function isBackupName(name: string): boolean {
  return /\.db(\.age)?$/.test(name);
}

/** What the name of a scheduled backup says. */
export interface BackupName {
  /** The member that wrote it. */
  readonly member: string;
  /** Its start in milliseconds since 1970. The name has whole seconds. */
  readonly time: number;
  /** See seriesOf. */
  readonly series: string;
  readonly revision: number;
}

export interface ScheduledBackup extends BackupName, StoredFile {}

/**
 * Names the backups of one timeline of one cluster. Only their revisions can be compared.
 *
 * @param timelineId 0 while the cluster has none
 */
export function seriesOf(clusterId: bigint, timelineId: bigint): string {
  return `c${formatPaddedId(clusterId)}${timelineId === 0n ? '' : `-h${formatId(timelineId)}`}`;
}

/** Such as `n1-20261128T101500Z-c8f2a18194e3a8c32-h5d1c07e2b9a4-r1234.db`. */
export function formatBackupName({ member, time, series, revision }: BackupName): string {
  return `${member}-${stampOf(time)}-${series}-r${revision}.db`;
}

/** Such as `20261128T101500Z`. */
export function stampOf(time: number): string {
  return new Date(time).toISOString().replace(/[-:]|\.\d+/g, '');
}

const NAME =
  /^(.+)-(\d{4})(\d\d)(\d\dT\d\d)(\d\d)(\d\dZ)-(c[0-9a-fh-]+)-r(\d{1,16})\.db(?:\.age)?$/;

/** Null for the name of any other file. */
export function parseBackupName(name: string): BackupName | null {
  const [, member = '', year, month, dayAndHour, minute, second, series = '', revision] =
    NAME.exec(name) ?? [];
  const time = Date.parse(`${year}-${month}-${dayAndHour}:${minute}:${second}`);
  if (member === '' || Number.isNaN(time)) return null;
  return { member, time, series, revision: Number(revision) };
}

/** The backups of one series, oldest first. Those of the same second are ordered by revision. */
export function backupsOfSeries(files: readonly StoredFile[], series: string): ScheduledBackup[] {
  return files
    .flatMap((file) => {
      const parsed = parseBackupName(file.name);
      return parsed?.series === series ? [{ ...file, ...parsed }] : [];
    })
    .sort((a, b) => a.time - b.time || a.revision - b.revision);
}

/**
 * The backups to remove after `written`. The latest `count` stay, and the `count` with the highest
 * revisions. These are the same unless the cluster has lost data. `written` always stays, even if
 * the clock was changed, and so does each backup with a higher revision.
 *
 * @param backups of one series, oldest first
 * @param count 0: all stay
 */
export function obsoleteBackups(
  backups: readonly ScheduledBackup[],
  written: ScheduledBackup,
  count: number,
): ScheduledBackup[] {
  if (count === 0) return [];
  const others = backups.filter(({ name }) => name !== written.name);
  const byTime = [...others, written];
  const byRevision = byTime.toSorted((a, b) => a.revision - b.revision);
  const staying = new Set([...byTime.slice(-count), ...byRevision.slice(-count)]);
  return others.filter((backup) => !staying.has(backup) && backup.revision <= written.revision);
}
