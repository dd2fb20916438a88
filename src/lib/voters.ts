/* Calculations about voters and majorities, used by both the server and the command line. */

const MAX_VOTERS = 9;

/** Returns why a cluster cannot have this number of voters, or null if it can. */
export function voterCountProblem(voters: number): string | null {
  if (voters >= 1 && voters <= MAX_VOTERS && voters % 2 === 1) return null;
  const expected = `expected an odd number from 1 to ${MAX_VOTERS}, found ${voters}`;
  if (voters < 2 || voters > MAX_VOTERS) return expected;
  return `${expected}: ${voters} voters survive no more failures than ${voters - 1} would`;
}

/**
 * Returns how many more voters can fail without stopping writes. A negative result means that
 * writes have already stopped.
 *
 * @param sets normally holds one set of voters. During a joint change, it holds both the new set
 *   and the old set
 */
export function failureTolerance<Voter>(
  sets: readonly (readonly Voter[])[],
  isHealthy: (voter: Voter) => boolean,
): number {
  return Math.min(...sets.map((set) => set.filter(isHealthy).length - majoritySize(set.length)));
}

/** Returns how many votes form a majority in a cluster with the given number of voters. */
export function majoritySize(voters: number): number {
  return Math.floor(voters / 2) + 1;
}

/** See `DescribedMember` in proto/status.proto. */
interface Vote {
  readonly isLearner: boolean;
  readonly voteChange: string;
}

/**
 * Returns the new and the old set of voters. The two sets are the same unless a joint change is in
 * progress.
 */
export function votersAmong<Member extends Vote>(members: readonly Member[]): [Member[], Member[]] {
  const without = (change: string) =>
    members.filter(({ isLearner, voteChange }) => !isLearner && voteChange !== change);
  return [without('losing'), without('gaining')];
}

/** Where a member runs. */
export interface Location {
  /** Absent or empty if the member has no zone. */
  readonly zone?: string;
  readonly peerURLs: readonly string[];
}

/**
 * Returns the host in the member's first peer URL. This host identifies the machine better than the
 * operating system's host name, for two reasons. First, containers that publish their ports on one
 * machine have different host names, but the same host in their URLs. Second, the URL is known even
 * for a member that has never started.
 */
export function hostOf({ peerURLs: [url = ''] }: Location): string {
  return /^https?:\/\/(.+):\d+/i.exec(url)?.[1] ?? 'localhost';
}

/** Members with the same failure domain fail together. */
export function failureDomain(member: Location): string {
  return member.zone || hostOf(member);
}
