import type { RestoreOffer } from '../../rpc/generated/raftkv.join.js';
import { newestOfEach, parseBackupName, scheduledAmong } from '../names.js';
import { newestAmong } from './offers.js';

/** An offer has at most this many files whose names do not say how new they are. */
const MAX_FILES = 10;

/** What a member has found in one place. */
export interface Listing {
  /** The paths or URLs of its backups. */
  readonly locations: readonly string[];
  /** Those of them that could not be restored. */
  readonly damaged: readonly string[];
  /** The files that a later backup or a restore has superseded. See `candidatesAmong`. */
  readonly superseded: readonly string[];
  /** The place is one file. */
  readonly isNamed: boolean;
  /** Why it has no backup, unless it is just empty. */
  readonly problem: string;
  /** It could not be read. */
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
 * What a member tells the others. `--restore-from` comes first, unless it is an empty folder.
 *
 * Invariant: the offer has neither a backup nor a problem only if both places are empty. Only then
 * may the cluster begin empty.
 */
export function offerOf(backupDir: Listing, restoreFrom: Listing = NOTHING): RestoreOffer {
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
  const locations = summaryOf(all.filter((location) => !unusable.includes(location)));
  const excluded = summaryOf([...unusable, ...(isChosen ? backupDir.locations : [])]);
  const [location] = newestAmong(locations);
  const offer = { locations, excluded, isChosen, isUnknown };
  if (location === undefined) {
    const [first] = unusable;
    const reason = damaged.length > 0 ? 'is damaged' : 'has data that a restore has replaced';
    const noOther = `${reason}, and there is no other backup; name one with --restore-from`;
    return { ...offer, backup: undefined, problem: first ? `${first} ${noOther}` : problem };
  }
  const backup = { location, isNamed, time: 0, series: '', revision: 0 };
  return { ...offer, backup, problem: backupDir.problem };
}

/** Leaves out the backups that cannot change a choice. */
function summaryOf(locations: readonly string[]): string[] {
  const scheduled = scheduledAmong(locations.map((name) => ({ name })));
  const newest = newestOfEach(scheduled, ({ timelineId, after }) => [timelineId, after].join());
  const files = locations.filter((location) => parseBackupName(location) === null);
  return [...newest.map(({ name }) => name), ...files.sort().slice(-MAX_FILES)];
}
