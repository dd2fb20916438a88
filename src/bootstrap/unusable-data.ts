import type { Clock } from '../lib/clock.js';
import { MemberError } from '../member/errors.js';
import {
  type Answer,
  type Discovery,
  hasCluster,
  listOf,
  type MemberAnswer,
  survey,
} from './survey.js';

const PAUSE_MS = 500;

export interface UnusableDataParts {
  /** The id of its member. Null if that cannot be read either. */
  readonly memberId: bigint | null;
  readonly name: string;
  readonly voters: number;
  readonly clock: Clock;
  readonly discovery: Discovery;
  readonly onWait: (reason: string) => void;
  readonly signal: AbortSignal | undefined;
}

/** Whether a member has stopped because the cluster knows a later incarnation of it. */
export function isSupersededError(thrown: unknown): thrown is MemberError {
  if (!(thrown instanceof MemberError)) return false;
  return thrown.code === 'MEMBER_DATA_COPIED' || thrown.code === 'MEMBER_DATA_LOST';
}

/**
 * For a replica whose data are damaged or superseded. Waits until its own discovery shows that its
 * cluster has a leader without it. Until then the files may be the last copy of some entries, so
 * they stay. The replica does not answer meanwhile, so no other one takes it for empty and
 * bootstraps a cluster.
 *
 * @returns the error with which ReplicaLife sets the data aside and joins again. Or `error` itself,
 *   if the data are damaged and the replica is the only one
 */
export async function awaitReplacement(error: Error, parts: UnusableDataParts): Promise<Error> {
  const { memberId, name, voters, clock, discovery, onWait, signal } = parts;
  const isDamaged = !isSupersededError(error);
  // A repair lists the id among the removed ones too.
  const isOwnCluster = ({ leaderId, cluster: { members, removedIds } }: MemberAnswer): boolean =>
    memberId === null
      ? members.some((member) => member.name === name && member.id !== leaderId)
      : members.some(({ id }) => id === memberId) || removedIds.includes(memberId);
  const hasLeader = async (answers: readonly Answer[]): Promise<boolean> => {
    const members = answers.filter(hasCluster).filter(isOwnCluster);
    if (members.some(isLeader)) return true;
    // A follower may name a leader that has just failed, so the leader itself must answer.
    const urls = members.flatMap(
      ({ leaderId, cluster }) => cluster.members.find(({ id }) => id === leaderId)?.peerURLs ?? [],
    );
    const leaders = await survey(
      listOf(urls, (url) => discovery.describe(url)),
      0n,
    );
    return leaders.answers.filter(hasCluster).filter(isOwnCluster).some(isLeader);
  };
  for (; ; await clock.sleep(PAUSE_MS, signal)) {
    const { answers, withOwnId, gaps } = await survey(discovery, memberId ?? 0n);
    // The leader may be the original of which this replica is a copy.
    const isReplaceable = await hasLeader([...answers, ...withOwnId]);
    signal?.throwIfAborted();
    if (isReplaceable) {
      const text = 'the data of this member are damaged, and the others have a leader';
      return isDamaged ? new MemberError('MEMBER_DATA_LOST', text, { cause: error }) : error;
    }
    // Its own address is one gap.
    if (isDamaged && voters === 1 && answers.length === 0 && gaps.length <= 1) return error;
    const problem = isDamaged ? 'its data are damaged' : 'its data were refused';
    onWait(`${problem}, and stay until the replicas in --join have a leader: ${error.message}`);
  }
}

function isLeader({ id, leaderId }: Answer): boolean {
  return leaderId === id;
}
