import type { Member } from '../rpc/generated/raftkv.store.js';

/** The replicated settings of a self-managed cluster (docs/decisions/0034). */
export interface ClusterSettings {
  /** How many members should vote. 0 until all voters have published their `--voters`. */
  readonly voters: number;
  /** The latest `--voters` that all members had. Only another one changes `voters`. */
  readonly agreedVotersOption: number;
}

export const NO_SETTINGS: ClusterSettings = { voters: 0, agreedVotersOption: 0 };

type Publication = Pick<Member, 'isLearner'> & Partial<Pick<Member, 'votersOption' | 'management'>>;

/**
 * The settings after the members have changed. The cluster adopts a new `--voters` when all its
 * members have it. So a rolling restart changes the number, and a single replica does not.
 */
export function settingsAfter(
  settings: ClusterSettings,
  members: readonly Publication[],
): ClusterSettings {
  const voters = members.filter(({ isLearner }) => !isLearner);
  if (voters.some(({ votersOption }) => !votersOption)) return settings;
  // A member that has stopped may never return, as after a deployment was scaled down.
  const options = members
    .filter(({ management }) => !management?.isStopping)
    .flatMap(({ votersOption }) => votersOption || []);
  const [option = 0] = options;
  // The last replica that remains, or that runs, does not speak for all.
  const isAlone = options.length === 1 && members.length > 1;
  const areEnough = options.length > settings.voters / 2 && !isAlone;
  const isAgreed = areEnough && options.every((one) => one === option);
  if (isAgreed && option !== settings.agreedVotersOption) {
    return { voters: option, agreedVotersOption: option };
  }
  if (settings.voters !== 0) return settings;
  const present = voters.length % 2 === 1 ? voters.length : voters.length + 1;
  return { voters: present, agreedVotersOption: present };
}
