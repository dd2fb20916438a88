import type { MemberContext } from '../context.js';
import type { VoterSettings } from './wanted-voters.js';

/**
 * How many voters a self-managed cluster should have, and whether its zones are known.
 *
 * The cluster stores its wanted number of voters only after all initial members have started and
 * published their options. Until then this function uses this member's `--voters`.
 *
 * There is one exception. If the cluster has at least three voters, and their number differs from
 * `--voters` by more than one, the other members probably use a different value. The current number
 * of voters is then kept. The exception requires three voters, because a smaller cluster may simply
 * have lost replicas. It ignores a difference of one, because that also occurs after an operator
 * has added or removed a voter.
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
