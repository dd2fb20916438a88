import { groupBy } from '../../lib/group-by.js';
import type { RestoreOffer } from '../../rpc/generated/raftkv.join.js';
import { fileNameOf, lastBackups, parseBackupName, scheduledAmong } from '../names.js';
import type { ClusterMember } from './new-member.js';

/*
 * Members without data may see different backups, or none. So each member reports those that it
 * could restore. Only a member with the chosen one restores it, and the others receive the data
 * from that member (docs/decisions/0027 and 0040).
 */

/** A message names at most this many backups. */
const MAX_LISTED = 10;
/** The rank of an offer whose `--restore-from` is a file. */
const NAMED = 2;

/** The `--backup-dir` and `--restore-from` of a member without data. */
export interface Restorer {
  readonly offer: RestoreOffer;
  /** Updates `offer`, unless that was done a moment ago. Rejects only if the start is cancelled. */
  refresh(): Promise<void>;
  /**
   * Creates the data of the member from an offered backup. Resolves to false if that cannot be
   * read; `offer` has then changed. Until it resolves to true, the member counts as without data.
   */
  restore(cluster: ClusterMember, choice: Choice): Promise<boolean>;
}

export interface Candidate {
  readonly url: string;
  /** Undefined without backups, and with `--restore-from none`. */
  readonly restore: RestoreOffer | undefined;
}

export interface Choice {
  readonly location: string;
  /** The backups that may have newer data: damaged ones, and those that a person has not chosen. */
  readonly passedOver: readonly string[];
  /** Why some places, which may have newer backups too, could not be read. */
  readonly unread: readonly string[];
}

export type Beginning =
  | { readonly kind: 'empty' }
  | ({ readonly kind: 'restore'; readonly url: string } & Choice)
  | { readonly kind: 'wait'; readonly reason: string };

/** How a cluster of these members begins. Their order does not matter. */
export function chooseBeginning(candidates: readonly Candidate[]): Beginning {
  const all = candidates
    .toSorted((a, b) => (a.url < b.url ? -1 : 1))
    .flatMap(({ url, restore }) => (restore ? { ...restore, url } : []));
  const highestRank = Math.max(...all.map(rankOf));
  const offers = all.filter((offer) => rankOf(offer) === highestRank);
  const offered = offers.flatMap(({ locations }) => locations);
  const newest = highestRank === NAMED ? eachNameOnce(offered) : newestAmong(offered);
  // A source that cannot be read may have a newer backup. A path that is missing does not.
  const obstacles = offers.filter(
    ({ problem, isUnknown }) => problem && (isUnknown || newest.length === 0),
  );
  if (obstacles.length > 0) {
    const reasons = obstacles.map(({ url, problem }) => `${url} cannot restore: ${problem}`);
    return { kind: 'wait', reason: reasons.join('; ') };
  }
  const [location] = newest;
  if (location === undefined) return { kind: 'empty' };
  const urlOf = (one: string) => offers.find((offer) => offer.locations.includes(one))?.url;
  if (newest.length > 1) {
    const listed = newest.slice(0, MAX_LISTED).map((one) => `${one} (at ${urlOf(one)})`);
    const reason =
      `cannot tell which of ${newest.length} backups has the data that count: ` +
      `${listed.join(', ')}. Choose one, and restart the member that has it with ` +
      '--restore-from and its path. No other member may name another one';
    return { kind: 'wait', reason };
  }
  const known = all.flatMap((offer) => [...offer.locations, ...offer.excluded]);
  const passedOver = newestAmong(known).filter(
    (other) => fileNameOf(other) !== fileNameOf(location),
  );
  const unread = all.filter(({ problem }) => problem).map((one) => `${one.url}: ${one.problem}`);
  return { kind: 'restore', url: urlOf(location) ?? '', location, passedOver, unread };
}

/** A file that a person has named comes first, then a folder or a path that is missing. */
function rankOf({ backup, isChosen }: RestoreOffer): number {
  return backup?.isNamed ? NAMED : Number(isChosen);
}

/** The backups that may have the newest data. Nothing orders files with other names. */
export function newestAmong(locations: readonly string[]): string[] {
  const last = lastBackups(scheduledAmong(locations.map((name) => ({ name }))));
  const others = locations.filter((location) => parseBackupName(location) === null);
  return [...last.map(({ name }) => name), ...eachNameOnce(others)];
}

/** Files with the same name count as copies. */
function eachNameOnce(locations: readonly string[]): string[] {
  return [...groupBy(locations, fileNameOf).values()].flatMap((copies) => copies.slice(0, 1));
}

/** The timelines that a cluster follows after this restore, its parent first. */
export function restoredFrom(location: string, passedOver: readonly string[] = []): bigint[] {
  const names = [location, ...passedOver].flatMap((one) => parseBackupName(one) ?? []);
  const ids = [
    ...names.map(({ timelineId }) => timelineId),
    ...names.flatMap(({ after }) => after),
  ];
  return [...new Set(ids)];
}
