import type { MemberContext } from '../context.js';
import type { VoterSettings } from './wanted-voters.js';

/** The cluster gets its number of voters when the voters have published their options. */
export function voterSettingsOf(context: MemberContext): VoterSettings {
  return { voters: voterCountOf(context), knowsZones: context.kv().settings.voters !== 0 };
}

/**
 * How many voters a self-managed cluster should have.
 *
 * A cluster has no setting until all its initial members have started. The option of this member
 * then counts, unless the present voters show that the others have another one. They differ by one
 * from the right number while a leader of 0.3.0 moves a vote, and are fewer after replicas have
 * left.
 */
function voterCountOf({ kv, consensus, selfManagement }: MemberContext): number {
  const { voters } = kv().settings;
  if (voters !== 0) return voters;
  const present = consensus.configuration.voters.length;
  const option = selfManagement?.voters ?? present;
  return present >= 3 && Math.abs(option - present) > 1 ? present : option;
}
