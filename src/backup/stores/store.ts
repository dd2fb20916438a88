import { formatId, formatPaddedId } from '../../lib/ids.js';

/** A file of a folder, or an object of a bucket. Times are milliseconds since 1970. */
export interface StoredFile {
  readonly name: string;
  readonly modifiedTime: number;
  readonly sizeBytes: number;
}

/**
 * A folder, or a prefix in a bucket. Several members and clusters may use it at once.
 *
 * Invariant: a file has its name only when it is complete and durable.
 */
export interface BackupStore {
  /** The path or URL of a file, or of the store for ''. It contains no secret. */
  locationOf(name: string): string;
  /** Without subfolders. Null: the folder does not exist. Rejects unless the list is complete. */
  list(): Promise<StoredFile[] | null>;
  /**
   * Stores a backup. Leaves nothing if it fails.
   *
   * @param expectedBytes the approximate size
   * @returns the size
   */
  write(name: string, chunks: AsyncIterable<Buffer>, expectedBytes: number): Promise<number>;
  /** Succeeds also if the file does not exist. */
  remove(name: string): Promise<void>;
  /** Returns the path of a local file with the content. @param copyPath where to put a copy */
  fetch(name: string, copyPath: string): Promise<string>;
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
  const stamp = new Date(time).toISOString().replace(/[-:]|\.\d+/g, '');
  return `${member}-${stamp}-${series}-r${revision}.db`;
}

const NAME = /^(.+)-(\d{4})(\d\d)(\d\dT\d\d)(\d\d)(\d\dZ)-(c[0-9a-fh-]+)-r(\d{1,16})\.db$/;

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
