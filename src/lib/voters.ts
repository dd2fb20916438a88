/* Calculations about voters and majorities, used by both the server and the command line. */

const MAX_VOTERS = 9;

/** Returns why a cluster cannot have this number of voters, or null if it can. */
export function voterCountProblem(voters: number): string | null {
  if (voters >= 1 && voters <= MAX_VOTERS && voters % 2 === 1) return null;
  const expected = `expected an odd number from 1 to ${MAX_VOTERS}, found ${voters}`;
  if (voters < 2 || voters > MAX_VOTERS) return expected;
  return `${expected}: ${voters} voters survive no more failures than ${voters - 1}`;
}

/**
 * Returns how many more voters may fail before writes stop. A negative result means that writes
 * have already stopped.
 *
 * @param sets the set of voters, or the new and the old set during a joint change
 */
export function failureTolerance<Voter>(
  sets: readonly (readonly Voter[])[],
  isHealthy: (voter: Voter) => boolean,
): number {
  return Math.min(...sets.map((set) => set.filter(isHealthy).length - majoritySize(set.length)));
}

/** The size of a majority of `voters` members. */
export function majoritySize(voters: number): number {
  return Math.floor(voters / 2) + 1;
}

/** See `DescribedMember` in proto/status.proto. */
interface Vote {
  readonly isLearner: boolean;
  readonly voteChange: string;
}

/** Returns the new and the old voters. They are the same unless a joint change is in progress. */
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
 * The host of the first peer URL. It identifies the machine better than the operating system's host
 * name does: containers that publish their ports on one machine have the same host in their URLs,
 * and the URL is known even for a member that has never started.
 */
export function hostOf({ peerURLs: [url = ''] }: Location): string {
  return /^https?:\/\/(.+):\d+/i.exec(url)?.[1] ?? 'localhost';
}

/** Members with the same failure domain fail together. */
export function failureDomain(member: Location): string {
  return member.zone || hostOf(member);
}
