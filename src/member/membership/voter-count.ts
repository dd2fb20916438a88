import type { MemberContext } from '../context.js';
import type { VoterSettings } from './wanted-voters.js';

/** The cluster gets its number of voters when the voters have published their options. */
export function voterSettingsOf(context: MemberContext): VoterSettings {
  return { voters: voterCountOf(context), knowsZones: context.kv().settings.voters !== 0 };
}

/**
 * How many voters a self-managed cluster should have.
 *
 * A cluster has no setting until all its initial members have started. Until then this member's
 * option applies, unless the current number of voters shows that the other members have a different
 * option. That number is off by one while a 0.3.0 leader moves a vote, and is too low after
 * replicas have left.
 */
function voterCountOf({ kv, consensus, selfManagement }: MemberContext): number {
  const { voters } = kv().settings;
  if (voters !== 0) return voters;
  const present = consensus.configuration.voters.length;
  const option = selfManagement?.voters ?? present;
  return present >= 3 && Math.abs(option - present) > 1 ? present : option;
}
