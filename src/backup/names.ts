/*
 * The file names of backups show which backup has the newest data, so a restore can choose a backup
 * without opening any file. The time in a name is meant for human readers
 * (docs/contributing/design/backups.md).
 *
 * A name includes the backup's timeline. A timeline is one continuous history of a cluster's data.
 * Every bootstrap, restore and repair begins a new one.
 */
import { groupBy } from '../lib/group-by.js';
import { formatId, formatPaddedId } from '../lib/ids.js';
import type { EtcdBackup } from './format/reader.js';

/**
 * The maximum number of superseded timelines (`BackupName.after`) that a backup's name lists. The
 * limit is needed because a file name can have at most 255 bytes.
 */
const MAX_NAMED_TIMELINES = 4;

/**
 * The text that stands in place of the member name in file names that `snapshot save` generates.
 */
export const SAVED_BY_HAND = 'snapshot';

/**
 * Returns the text that stands for a member in the names of its scheduled backups. It is the name
 * of the member, unless those backups would then look as if they were saved by hand.
 */
export function memberInBackupNames(memberName: string): string {
  return memberName === SAVED_BY_HAND ? `${memberName}-member` : memberName;
}

/**
 * The information that is encoded in a standard backup name. A file name that an operator has
 * chosen freely does not carry this information.
 */
export interface BackupName {
  /** The name of the member that wrote the backup, or `SAVED_BY_HAND`. */
  readonly member: string;
  /** The start time of the backup, in ms since 1970. The name contains only whole seconds. */
  readonly time: number;
  readonly clusterId: bigint;
  /** The timeline id, or the cluster id if the cluster has no timeline id. */
  readonly timelineId: bigint;
  /** The earlier timelines that the backup's timeline supersedes, starting with its parent. */
  readonly after: readonly bigint[];
  /**
   * The index of the last applied entry. The revision alone cannot order backups, because changes
   * to users and leases do not increase it. A name without an index has the index 0.
   */
  readonly index: number;
  readonly revision: number;
}

/**
 * Whether the file name has the extension of a backup. The name need not have the standard format.
 */
export function isBackupName(name: string): boolean {
  return /\.db(\.age)?$/.test(name);
}

/**
 * Formats a name such as
 * `n1-20261128T101500Z-c8f2a18194e3a8c32-h5d1c07e2b9a4-a7e03b2c9d1f5-e977-r1234.db`. Between the
 * time and the revision, the only letters used are `a` to `f` and `h`, because the previous
 * release accepts no other letters there.
 */
export function formatBackupName(name: BackupName): string {
  return [
    name.member,
    formatStamp(name.time),
    `c${formatPaddedId(name.clusterId)}`,
    `h${formatId(name.timelineId)}`,
    ...name.after.slice(0, MAX_NAMED_TIMELINES).map((id) => `a${formatId(id)}`),
    `e${name.index}`,
    `r${name.revision}.db`,
  ].join('-');
}

/**
 * The name that `snapshot save` generates. If a backup does not record its timeline, like one from
 * etcd, its name contains only the time.
 */
export function nameForBackup(time: number, backup: EtcdBackup): string {
  const origin = backup.origin();
  if (origin === undefined) return `${SAVED_BY_HAND}-${formatStamp(time)}.db`;
  return formatBackupName({ ...origin, member: SAVED_BY_HAND, time, revision: backup.revision });
}

/**
 * Returns the name for a safety backup, in which `snapshot restore` saves the data that it is about
 * to replace. Such a backup is restored only if an operator names it explicitly.
 */
export function nameForSafetyBackup(time: number): string {
  return `before-restore-${formatStamp(time)}.db`;
}

const SAFETY_BACKUP = /^before-restore-\d{8}T\d{6}Z\.db/;

/** Formats a time in the form `20261128T101500Z`. */
function formatStamp(time: number): string {
  return new Date(time).toISOString().replace(/[-:]|\.\d+/g, '');
}

const ID = '[0-9a-f]{1,16}';
const NAME = new RegExp(
  String.raw`([^/\\]+)-(\d{8}T\d{6}Z)-c(${ID})(?:-h(${ID}))?((?:-a${ID})*)` +
    String.raw`(?:-e(\d{1,16}))?-r(\d{1,16})\.db(?:\.age)?$`,
);

/**
 * Parses a backup's file name. Returns null if the name does not have the standard format.
 * @param location a name, path or URL
 */
export function parseBackupName(location: string): BackupName | null {
  const match = NAME.exec(lastSegment(location));
  if (match === null) return null;
  const [, member = '', stamp = '', cluster = '', timeline = cluster, after = ''] = match;
  const [index = 0, revision] = match.slice(-2);
  const time = Date.parse(stamp.replace(/(....)(..)(..T..)(..)/, '$1-$2-$3:$4:'));
  if (Number.isNaN(time)) return null;
  const parseId = (hex: string) => BigInt(`0x${hex}`);
  return {
    member,
    time,
    clusterId: parseId(cluster),
    timelineId: parseId(timeline),
    after: after.split('-a').slice(1).map(parseId),
    index: Number(index),
    revision: Number(revision),
  };
}

export function lastSegment(location: string): string {
  return location.split(/[/\\]/).at(-1) ?? '';
}

/**
 * Returns the backups that have standard names, whether scheduled or saved manually, together with
 * their parsed names.
 */
export function scheduledAmong<T extends { readonly name: string }>(files: readonly T[]) {
  return files.flatMap((file): (T & BackupName)[] => {
    const parsed = parseBackupName(file.name);
    return parsed ? [{ ...file, ...parsed }] : [];
  });
}

/**
 * Returns the backups in one store that a restore must consider.
 *
 * - A backup with a standard name is always included.
 * - A file with any other name does not show how new its data is. It is left out if it was stored
 *   before the newest backup with a standard name. Otherwise it is included, and an operator may
 *   have to choose between the backups.
 * - A safety backup is never included, because it contains data that an operator has discarded,
 *   possibly in another cluster.
 */
export function candidatesAmong<T extends { readonly name: string; readonly modifiedTime: number }>(
  files: readonly T[],
): T[] {
  const newest = lastBackups(scheduledAmong(files));
  const newestTime = Math.max(...newest.map(({ modifiedTime }) => modifiedTime));
  return files
    .filter(({ name }) => isBackupName(name) && !SAFETY_BACKUP.test(name))
    .filter(
      ({ name, modifiedTime }) => parseBackupName(name) !== null || modifiedTime >= newestTime,
    );
}

/**
 * Orders the backups of one timeline, oldest data first. Comparing the times is needed only for
 * names without an index.
 */
function byData(a: BackupName, b: BackupName): number {
  return a.revision - b.revision || a.index - b.index || a.time - b.time;
}

/** Returns the newest backup of each group. If several are equally new, the first one is chosen. */
export function newestOfEach<T extends BackupName>(
  backups: readonly T[],
  groupKey: (backup: T) => unknown,
): T[] {
  return [...groupBy(backups, groupKey).values()].map((group) =>
    group.reduce((newest, backup) => (byData(backup, newest) > 0 ? backup : newest)),
  );
}

/**
 * Returns the newest backup of each timeline, leaving out superseded timelines. A timeline is
 * superseded if a backup of another timeline lists it as `after`. The exception is two timelines
 * that list each other: they ran at the same time, so neither is superseded.
 *
 * If the result has several backups, an operator must choose which one to restore.
 */
export function lastBackups<T extends BackupName>(backups: readonly T[]): T[] {
  const links = backups.flatMap(({ timelineId, after }) => after.map((id) => [timelineId, id]));
  const known = new Set(links.map(String));
  const followed = new Set(
    links.filter((link) => !known.has(String(link.toReversed()))).map(([, id]) => id),
  );
  const newest = newestOfEach(backups, ({ timelineId }) => timelineId);
  const last = newest.filter(({ timelineId }) => !followed.has(timelineId));
  // `last` is empty if the timelines form a cycle, which happens only if the names were edited
  // manually.
  return last.length > 0 ? last : newest;
}

/**
 * The next backup belongs to the current timeline, `timelineId`. Returns the timelines to list in
 * that backup's name (`BackupName.after`). A listed timeline counts as superseded, unless it also
 * lists the current timeline. The result contains:
 * - The parent of the current timeline.
 * - The timelines in `past` that no other timeline in the store has superseded.
 * - Every timeline that lists the current one, so that the current one no longer counts as
 *   superseded.
 *
 * @param past the timelines that the current timeline was created from or has replaced, starting
 *   with its parent
 */
export function timelinesBefore(
  timelineId: bigint,
  past: readonly bigint[],
  stored: readonly BackupName[],
): bigint[] {
  const others = stored.filter((backup) => backup.timelineId !== timelineId);
  const named = [
    ...others.filter(({ after }) => after.includes(timelineId)),
    ...lastBackups(others).filter((backup) => past.includes(backup.timelineId)),
  ];
  return [...new Set([...past.slice(0, 1), ...named.map((backup) => backup.timelineId)])];
}

/**
 * Returns the backups to remove after `written` was stored, oldest first. `written` and the
 * `count - 1` scheduled backups before it are kept. Backups that were saved by hand, and those of
 * other timelines, are never removed. Backups with newer data than `written` are kept too, because
 * they contain changes that the cluster has lost.
 *
 * @param count the number of backups to keep, or 0 to keep all of them
 */
export function obsoleteBackups<T extends BackupName>(
  earlier: readonly T[],
  written: BackupName,
  count: number,
): T[] {
  if (count === 0) return [];
  return earlier
    .filter(
      ({ member, timelineId }) => member !== SAVED_BY_HAND && timelineId === written.timelineId,
    )
    .filter((backup) => byData({ ...backup, time: written.time }, written) <= 0)
    .sort((a, b) => byData(b, a))
    .slice(count - 1)
    .reverse();
}
