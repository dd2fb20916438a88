import type { MemberContext } from '../context.js';
import type { VoterSettings } from './wanted-voters.js';

/**
 * How many voters a self-managed cluster should have, and whether its zones are known.
 *
 * The cluster stores its wanted number of voters only after all initial members have started and
 * published their options. Until then this member's `--voters` applies, unless the current number
 * of voters suggests that the other members use a different value. The current number is only a
 * rough indication of their value: it is off by one while a 0.3.0 leader is replacing a voter, and
 * it is too low after replicas have left.
 */
export function currentVoterSettings({
  kv,
  consensus,
  selfManagement,
}: MemberContext): VoterSettings {
  const { voters } = kv().settings;
  if (voters !== 0) return { voters, knowsZones: true };
  const present = consensus.configuration.voters.length;
  const option = selfManagement?.voters ?? present;
  const othersDisagree = present >= 3 && Math.abs(option - present) > 1;
  return { voters: othersDisagree ? present : option, knowsZones: false };
}
