import type { RestoreOffer } from '../../rpc/generated/raftkv.join.js';
import { newestOfEach, parseBackupName, scheduledAmong } from '../names.js';
import { newestAmong } from './offers.js';

/**
 * A restore offer (see offers.ts) lists at most this many files with non-standard names. These
 * files cannot be narrowed down to the newest one, because their names do not show their age.
 */
const MAX_FILES = 10;

/** What a member has found in one backup location. */
export interface Listing {
  /** The paths or URLs of the backups that were found. */
  readonly locations: readonly string[];
  /** The backups in `locations` that could not be restored. */
  readonly damaged: readonly string[];
  /** The files that a later backup or a restore has superseded. See `candidatesAmong`. */
  readonly superseded: readonly string[];
  /** Whether the operator named a single file as the location, rather than a folder. */
  readonly isNamed: boolean;
  /**
   * The error message if the location is missing or cannot be read. Otherwise it is an empty
   * string, even if the location contains no backups.
   */
  readonly problem: string;
  /** Whether the location could not be read. */
  readonly isUnknown: boolean;
}

export const NOTHING: Listing = {
  locations: [],
  damaged: [],
  superseded: [],
  isNamed: false,
  problem: '',
  isUnknown: false,
};

/**
 * Builds the offer, which tells the other members which backup this member can restore.
 * `--backup-dir` is used only if `--restore-from` is not set or names a folder without backups.
 *
 * Invariant: an offer that has no backup and reports no problem means that both locations are
 * empty. Only such an offer allows the cluster to start without data.
 */
export function buildOffer(backupDir: Listing, restoreFrom: Listing = NOTHING): RestoreOffer {
  const isChosen = restoreFrom.locations.length > 0 || restoreFrom.problem !== '';
  const {
    locations: all,
    damaged,
    superseded,
    isNamed,
    problem,
    isUnknown,
  } = isChosen ? restoreFrom : backupDir;
  const unusable = [...damaged, ...superseded];
  const locations = summarize(all.filter((location) => !unusable.includes(location)));
  const excluded = summarize([...unusable, ...(isChosen ? backupDir.locations : [])]);
  const [location] = newestAmong(locations);
  const offer = { locations, excluded, isChosen, isUnknown };
  if (location === undefined) {
    const [first] = unusable;
    const reason = damaged.length > 0 ? 'is damaged' : 'was made obsolete by a later restore';
    const noOther =
      `${reason}, and no other backup in that location can be used; ` +
      'specify the backup to restore with --restore-from';
    return { ...offer, backup: undefined, problem: first ? `${first} ${noOther}` : problem };
  }
  return { ...offer, backup: { location, isNamed }, problem: backupDir.problem };
}

/** Shortens a list of backups by omitting those that cannot affect which backup is restored. */
function summarize(locations: readonly string[]): string[] {
  const scheduled = scheduledAmong(locations.map((name) => ({ name })));
  const newest = newestOfEach(scheduled, ({ timelineId, after }) => [timelineId, after].join());
  const files = locations.filter((location) => parseBackupName(location) === null);
  return [...newest.map(({ name }) => name), ...files.sort().slice(-MAX_FILES)];
}
