import { groupBy } from '../../lib/group-by.js';
import type { RestoreOffer } from '../../rpc/generated/raftkv.join.js';
import { lastBackups, lastSegment, parseBackupName, scheduledAmong } from '../names.js';
import type { ClusterMember } from './new-member.js';

/*
 * When a cluster bootstraps, its members may have access to different backups, or to none. Each
 * member therefore sends the others an offer: a list of the backups that it could restore. One
 * member restores the chosen backup, and the others receive the data from that member
 * (docs/contributing/design/backups.md).
 */

/**
 * The maximum number of backups listed in the message that asks the operator to choose one.
 */
const MAX_LISTED = 10;
/** The highest priority of an offer. It applies if the member's `--restore-from` names a file. */
const NAMED = 2;

/**
 * Lets a member without data find the backups in `--backup-dir` and `--restore-from`, and restore
 * one of them.
 */
export interface Restorer {
  readonly offer: RestoreOffer;
  /**
   * Updates `offer`, unless it was updated very recently. Rejects only if the member's startup is
   * cancelled.
   */
  refresh(): Promise<void>;
  /**
   * Creates the member's data from an offered backup. Resolves to false if the backup cannot be
   * read, in which case `offer` has changed. Until a call has resolved to true, the member is
   * treated as having no data.
   */
  restore(cluster: ClusterMember, choice: Choice): Promise<boolean>;
}

export interface Candidate {
  readonly url: string;
  /** Undefined if the member has no backup location, or runs with `--restore-from none`. */
  readonly restore: RestoreOffer | undefined;
}

export interface Choice {
  readonly location: string;
  /**
   * The backups that may have newer data, but were skipped because they are damaged or because an
   * operator chose a different one.
   */
  readonly passedOver: readonly string[];
  /**
   * An error message for each location that could not be read. These locations may also have newer
   * backups.
   */
  readonly unread: readonly string[];
}

export type Beginning =
  | { readonly kind: 'empty' }
  | ({ readonly kind: 'restore'; readonly url: string } & Choice)
  | { readonly kind: 'wait'; readonly reason: string };

/**
 * Decides whether a cluster of these members starts empty, restores a backup, or waits. The order
 * of the members does not matter.
 */
export function chooseBeginning(candidates: readonly Candidate[]): Beginning {
  const all = candidates
    .toSorted((a, b) => (a.url < b.url ? -1 : 1))
    .flatMap(({ url, restore }) => (restore ? { ...restore, url } : []));
  const highestRank = Math.max(...all.map(rank));
  const offers = all.filter((offer) => rank(offer) === highestRank);
  const offered = offers.flatMap(({ locations }) => locations);
  const newest = highestRank === NAMED ? eachNameOnce(offered) : newestAmong(offered);
  // Wait for an unreadable location to become readable, because it may have a newer backup. A
  // missing path has no backups, so it is an obstacle only if no backup was found elsewhere.
  const obstacles = offers.filter(
    ({ problem, isUnknown }) => problem && (isUnknown || newest.length === 0),
  );
  if (obstacles.length > 0) {
    const reasons = obstacles.map(({ url, problem }) => `${url} cannot restore: ${problem}`);
    return { kind: 'wait', reason: reasons.join('; ') };
  }
  const [location] = newest;
  if (location === undefined) return { kind: 'empty' };
  const findOwner = (wanted: string) =>
    offers.find((offer) => offer.locations.includes(wanted))?.url;
  if (newest.length > 1) {
    const listed = newest
      .slice(0, MAX_LISTED)
      .map((backup) => `${backup} (at ${findOwner(backup)})`);
    const reason =
      `cannot tell which of ${newest.length} backups to restore: ` +
      `${listed.join(', ')}. Choose one, and restart the member that has it, setting ` +
      '--restore-from to the path of that backup. No other member may name a different backup';
    return { kind: 'wait', reason };
  }
  const known = all.flatMap((offer) => [...offer.locations, ...offer.excluded]);
  const passedOver = newestAmong(known).filter(
    (other) => lastSegment(other) !== lastSegment(location),
  );
  const unread = all
    .filter(({ problem }) => problem)
    .map((source) => `${source.url}: ${source.problem}`);
  return { kind: 'restore', url: findOwner(location) ?? '', location, passedOver, unread };
}

/**
 * Returns the priority of an offer. The priority is highest if `--restore-from` names a file, lower
 * if that flag names a folder or a missing path, and lowest if the offer comes from `--backup-dir`.
 */
function rank({ backup, isChosen }: RestoreOffer): number {
  return backup?.isNamed ? NAMED : Number(isChosen);
}

/**
 * Returns the backups that may have the newest data. Files with non-standard names cannot be
 * ordered, so they are all included.
 */
export function newestAmong(locations: readonly string[]): string[] {
  const last = lastBackups(scheduledAmong(locations.map((name) => ({ name }))));
  const others = locations.filter((location) => parseBackupName(location) === null);
  return [...last.map(({ name }) => name), ...eachNameOnce(others)];
}

/** Keeps one location per file name, because files with the same name are assumed to be copies. */
function eachNameOnce(locations: readonly string[]): string[] {
  return [...groupBy(locations, lastSegment).values()].flatMap((copies) => copies.slice(0, 1));
}

/**
 * Returns the predecessors of the new timeline that a restore creates. The timeline of the restored
 * backup comes first.
 */
export function restoredFrom(location: string, passedOver: readonly string[] = []): bigint[] {
  const names = [location, ...passedOver].flatMap((path) => parseBackupName(path) ?? []);
  const ids = [
    ...names.map(({ timelineId }) => timelineId),
    ...names.flatMap(({ after }) => after),
  ];
  return [...new Set(ids)];
}
