import type { Clock } from '../lib/clock.js';
import { MemberError } from '../member/errors.js';
import { type Discovery, hasCluster, type MemberAnswer, survey } from './survey.js';

const PAUSE_MS = 500;

export interface DamagedReplicaParts {
  /** The id of its member. Null if that cannot be read either. */
  readonly memberId: bigint | null;
  readonly name: string;
  readonly voters: number;
  readonly clock: Clock;
  readonly discovery: Discovery;
  readonly onWait: (reason: string) => void;
  readonly signal: AbortSignal | undefined;
}

/**
 * For a replica whose member cannot start. Waits until its cluster has a leader, which has all
 * committed entries. Until then the damaged files may be the last copy of some, so they stay. The
 * replica does not answer meanwhile, so no other one takes it for empty and bootstraps a cluster.
 *
 * @returns the error with which ReplicaLife sets the data aside and joins again. Or `damage`, if
 *   the replica is the only one
 */
export async function awaitReplacement(damage: Error, parts: DamagedReplicaParts): Promise<Error> {
  const { memberId, name, voters, clock, discovery, onWait, signal } = parts;
  // The id is among the removed ones also after a repair.
  const leadsOwnCluster = ({ leaderId, cluster: { members, removedIds } }: MemberAnswer): boolean =>
    leaderId !== 0n &&
    members.some(({ id }) => id === leaderId && id !== memberId) &&
    (memberId === null
      ? members.some((member) => member.name === name && member.id !== leaderId)
      : members.some(({ id }) => id === memberId) || removedIds.includes(memberId));
  for (; ; await clock.sleep(PAUSE_MS, signal)) {
    const { answers, gaps } = await survey(discovery, memberId ?? 0n);
    signal?.throwIfAborted();
    if (answers.filter(hasCluster).some(leadsOwnCluster)) {
      const text = 'the data of this member are damaged, and the others have a leader';
      return new MemberError('MEMBER_DATA_LOST', text, { cause: damage });
    }
    // Its own address is one gap.
    if (voters === 1 && answers.length === 0 && gaps.length <= 1) return damage;
    onWait(`its data are damaged, and stay until the others have a leader: ${damage.message}`);
  }
}
