/*
 * The names of backups say which one has the newest data, so a listing is enough to choose one. The
 * time in a name is for people (docs/decisions/0040).
 */
import { groupBy } from '../lib/group-by.js';
import { formatId, formatPaddedId } from '../lib/ids.js';
import type { EtcdBackup } from './format/reader.js';

/** How many other timelines a name can have. A file name has at most 255 bytes. */
const MAX_NAMED_TIMELINES = 4;

/** Takes the place of the member in the names that `snapshot save` gives. */
export const SAVED_BY_HAND = 'snapshot';

/** What the name of a backup says, unless an operator has chosen another one. */
export interface BackupName {
  /** The member that wrote it, or `SAVED_BY_HAND`. */
  readonly member: string;
  /** Its start in milliseconds since 1970. The name has whole seconds. */
  readonly time: number;
  readonly clusterId: bigint;
  /** The id of the cluster, if that has no timeline id. */
  readonly timelineId: bigint;
  /** The timelines that it was written after, its parent first. 0.2.0 names none. */
  readonly after: readonly bigint[];
  /** Of the last applied entry: users and leases change without a new revision. 0 from 0.2.0. */
  readonly index: number;
  readonly revision: number;
}

/** Whether the name is that of a backup, scheduled or not. */
export function isBackupName(name: string): boolean {
  return /\.db(\.age)?$/.test(name);
}

/**
 * Such as `n1-20261128T101500Z-c8f2a18194e3a8c32-h5d1c07e2b9a4-a7e03b2c9d1f5-e977-r1234.db`.
 * Between time and revision, 0.2.0 accepts only the letters from `a` to `f`, and `h`.
 */
export function formatBackupName(name: BackupName): string {
  return [
    name.member,
    stampOf(name.time),
    `c${formatPaddedId(name.clusterId)}`,
    `h${formatId(name.timelineId)}`,
    ...name.after.slice(0, MAX_NAMED_TIMELINES).map((id) => `a${formatId(id)}`),
    `e${name.index}`,
    `r${name.revision}.db`,
  ].join('-');
}

/** The name that `snapshot save` gives. A backup of etcd or 0.2.0 does not say its timeline. */
export function nameForBackup(time: number, backup: EtcdBackup): string {
  const origin = backup.origin();
  if (origin === undefined) return `${SAVED_BY_HAND}-${stampOf(time)}.db`;
  return formatBackupName({ ...origin, member: SAVED_BY_HAND, time, revision: backup.revision });
}

/** The name for the state that `snapshot restore` replaces. It is restored only by its name. */
export function nameForSafetyBackup(time: number): string {
  return `before-restore-${stampOf(time)}.db`;
}

const SAFETY_BACKUP = /^before-restore-\d{8}T\d{6}Z\.db/;

/** Such as `20261128T101500Z`. */
function stampOf(time: number): string {
  return new Date(time).toISOString().replace(/[-:]|\.\d+/g, '');
}

const ID = '[0-9a-f]{1,16}';
const NAME = new RegExp(
  String.raw`([^/\\]+)-(\d{8}T\d{6}Z)-c(${ID})(?:-h(${ID}))?((?:-a${ID})*)` +
    String.raw`(?:-e(\d{1,16}))?-r(\d{1,16})\.db(?:\.age)?$`,
);

/** @param location a name, path or URL. Returns null unless it has the standard format */
export function parseBackupName(location: string): BackupName | null {
  const match = NAME.exec(fileNameOf(location));
  if (match === null) return null;
  const [, member = '', stamp = '', cluster = '', timeline = cluster, after = ''] = match;
  const [index = 0, revision] = match.slice(-2);
  const time = Date.parse(stamp.replace(/(....)(..)(..T..)(..)/, '$1-$2-$3:$4:'));
  if (Number.isNaN(time)) return null;
  const idOf = (hex: string) => BigInt(`0x${hex}`);
  return {
    member,
    time,
    clusterId: idOf(cluster),
    timelineId: idOf(timeline),
    after: after.split('-a').slice(1).map(idOf),
    index: Number(index),
    revision: Number(revision),
  };
}

export function fileNameOf(location: string): string {
  return location.split(/[/\\]/).at(-1) ?? '';
}

/** The backups with standard names, scheduled or saved by hand, and what the names say. */
export function scheduledAmong<T extends { readonly name: string }>(files: readonly T[]) {
  return files.flatMap((file): (T & BackupName)[] => {
    const parsed = parseBackupName(file.name);
    return parsed ? [{ ...file, ...parsed }] : [];
  });
}

/**
 * The backups of one store that a restore must consider. A name that an operator has chosen does
 * not say how new the data are. Such a file drops out if the newest backup was stored after it.
 * Otherwise a restore waits for a choice. Safety backups never count, because they have the data
 * that an operator has discarded, possibly in another cluster.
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

/** Orders the backups of one timeline, the oldest data first. Only 0.2.0 needs the time. */
function byData(a: BackupName, b: BackupName): number {
  return a.revision - b.revision || a.index - b.index || a.time - b.time;
}

/** The newest backup of each group. Among equals, the first one wins. */
export function newestOfEach<T extends BackupName>(
  backups: readonly T[],
  groupOf: (backup: T) => unknown,
): T[] {
  return [...groupBy(backups, groupOf).values()].map((group) =>
    group.reduce((newest, backup) => (byData(backup, newest) > 0 ? backup : newest)),
  );
}

/**
 * The newest backup of each timeline that no other one has followed. If there are several, only a
 * person knows which data count. Two timelines that were written after each other ran side by side,
 * so neither follows the other.
 */
export function lastBackups<T extends BackupName>(backups: readonly T[]): T[] {
  const links = backups.flatMap(({ timelineId, after }) => after.map((id) => [timelineId, id]));
  const known = new Set(links.map(String));
  const followed = new Set(
    links.filter((link) => !known.has(String(link.toReversed()))).map(([, id]) => id),
  );
  const newest = newestOfEach(backups, ({ timelineId }) => timelineId);
  const last = newest.filter(({ timelineId }) => !followed.has(timelineId));
  // Only names that were made by hand can form a circle.
  return last.length > 0 ? last : newest;
}

/**
 * What the next backup of a timeline names as `after`: its parent, the timelines that claim to
 * follow it although it goes on, and those of its past that nothing else in the store follows.
 *
 * @param past the timelines that it was made from or has replaced, its parent first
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
 * The backups to remove after `written`. It stays with those before it, `count` in all. So does
 * each one with newer data, which the cluster has lost, and each one of another timeline.
 *
 * @param count 0: all stay
 */
export function obsoleteBackups<T extends BackupName>(
  earlier: readonly T[],
  written: BackupName,
  count: number,
): T[] {
  if (count === 0) return [];
  return earlier
    .filter(({ timelineId }) => timelineId === written.timelineId)
    .filter((backup) => byData({ ...backup, time: written.time }, written) <= 0)
    .sort((a, b) => byData(b, a))
    .slice(count - 1);
}
