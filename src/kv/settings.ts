import type { Member } from '../rpc/generated/raftkv.store.js';

/** The replicated settings of a self-managed cluster (docs/decisions/0034). */
export interface ClusterSettings {
  /**
   * How many members should vote. It is 0 until all voters have published their `--voters` option.
   */
  readonly voters: number;
  /**
   * The latest `--voters` value that all members agreed on. The field `voters` is set to this value
   * only when the members agree on a different value than before. Otherwise, the unchanged option
   * would keep overwriting a number that was set with a `setVoterCount` command.
   */
  readonly agreedVotersOption: number;
}

export const NO_SETTINGS: ClusterSettings = { voters: 0, agreedVotersOption: 0 };

type Publication = Pick<Member, 'isLearner'> & Partial<Pick<Member, 'votersOption' | 'management'>>;

/**
 * Returns the settings after the members have changed. The cluster adopts a new `--voters` value
 * once all members run with that value. A rolling restart with a new value therefore changes the
 * number of voters, but restarting only a single replica with it does not.
 */
export function settingsAfter(
  settings: ClusterSettings,
  members: readonly Publication[],
): ClusterSettings {
  const voters = members.filter(({ isLearner }) => !isLearner);
  if (voters.some(({ votersOption }) => !votersOption)) return settings;
  // Ignore members that are stopping, because they may never return, for example after a deployment
  // was scaled down.
  const options = members
    .filter(({ management }) => !management?.isStopping)
    .flatMap(({ votersOption }) => votersOption || []);
  const [option = 0] = options;
  // In a cluster of several members, a single member's option must not decide the number of voters,
  // even if all other members are stopping or have published no option.
  const isAlone = options.length === 1 && members.length > 1;
  const areEnough = options.length > settings.voters / 2 && !isAlone;
  const isAgreed = areEnough && options.every((given) => given === option);
  if (isAgreed && option !== settings.agreedVotersOption) {
    return { voters: option, agreedVotersOption: option };
  }
  if (settings.voters !== 0) return settings;
  const present = voters.length % 2 === 1 ? voters.length : voters.length + 1;
  return { voters: present, agreedVotersOption: present };
}
