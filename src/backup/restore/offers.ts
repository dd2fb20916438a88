import type {
  RestoreOffer,
  RestoreOffer_Backup as OfferedBackup,
} from '../../rpc/generated/raftkv.join.js';
import type { ClusterMember } from './new-member.js';

/*
 * Members without data may see different backups, or none. So each member reports the newest
 * backup in its `--restore-from`. Only the member with the newest one restores it, and the others
 * receive the data from that member (docs/decisions/0027).
 */

/** The `--restore-from` of a member without data. */
export interface Restorer {
  readonly offer: RestoreOffer;
  /** Updates `offer`, unless that was done a moment ago. Rejects only if the start is cancelled. */
  refresh(): Promise<void>;
  /**
   * Creates the data of the member from the offered backup. Resolves to false if that cannot be
   * read; `offer` has then changed. Until it resolves to true, the member counts as without data.
   */
  restore(cluster: ClusterMember): Promise<boolean>;
}

export interface Candidate {
  readonly url: string;
  /** Undefined without `--restore-from`. */
  readonly restore: RestoreOffer | undefined;
}

export type Beginning =
  | { readonly kind: 'empty' }
  | { readonly kind: 'restore'; readonly url: string; readonly backup: OfferedBackup }
  | { readonly kind: 'wait'; readonly reason: string };

/** How a cluster of these members begins. Their order does not matter. */
export function chooseBeginning(candidates: readonly Candidate[]): Beginning {
  const sorted = candidates.toSorted((a, b) => (a.url < b.url ? -1 : 1));
  const offered = sorted.flatMap(({ url, restore }) =>
    restore?.backup ? [{ ...restore.backup, url }] : [],
  );
  const newest = newestOf(offered);
  // A source that cannot be read may have a newer backup. A file that is missing does not.
  const obstacles = sorted.filter(
    ({ restore }) => restore?.problem && (restore.isUnknown || newest === undefined),
  );
  if (obstacles.length > 0) {
    const reasons = obstacles.map(
      ({ url, restore }) => `${url} cannot restore: ${restore?.problem}`,
    );
    return { kind: 'wait', reason: reasons.join('; ') };
  }
  return newest ? { kind: 'restore', url: newest.url, backup: newest } : { kind: 'empty' };
}

/**
 * A file that the operator has named comes first, then scheduled backups, then other files, whose
 * times may be those of a copy. The time selects the series, and within it the revision decides,
 * which does not depend on clocks. Among equals, the first one wins.
 */
export function newestOf<T extends OfferedBackup>(backups: readonly T[]): T | undefined {
  const rankOf = ({ isNamed, series }: T): number => (isNamed ? 2 : Number(series !== ''));
  const [latest] = backups.toSorted((a, b) => rankOf(b) - rankOf(a) || b.time - a.time);
  if (latest === undefined) return undefined;
  return backups
    .filter((backup) => rankOf(backup) === rankOf(latest) && backup.series === latest.series)
    .sort((a, b) => b.revision - a.revision || b.time - a.time)[0];
}
