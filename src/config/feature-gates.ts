import { ConfigError } from './errors.js';
import { didYouMean } from './names.js';
import { boolean, type Given } from './option.js';

/**
 * The feature gates of etcd 3.7. `is` names the equivalent raftkv option, or says whether raftkv
 * always has the feature.
 */
const GATES: Readonly<
  Record<string, { readonly stage: 'ALPHA' | 'BETA'; readonly is: boolean | string }>
> = {
  CompactHashCheck: { stage: 'ALPHA', is: 'compact-hash-check-enabled' },
  FastLeaseKeepAlive: { stage: 'BETA', is: true },
  InitialCorruptCheck: { stage: 'ALPHA', is: 'initial-corrupt-check' },
  LeaseCheckpoint: { stage: 'ALPHA', is: true },
  LeaseCheckpointPersist: { stage: 'ALPHA', is: true },
  PriorityRequest: { stage: 'ALPHA', is: false },
  SetMemberLocalAddr: { stage: 'ALPHA', is: false },
  StopGRPCServiceOnDefrag: { stage: 'ALPHA', is: false },
  TxnModeWriteWithSharedBuffer: { stage: 'BETA', is: false },
};
/** These gates set all gates of one stage, except the gates that are given explicitly. */
const STAGES: Readonly<Record<string, string>> = { AllAlpha: 'ALPHA', AllBeta: 'BETA' };

/**
 * Replaces `--feature-gates` in `given` by options, such as `InitialCorruptCheck=true` by
 * `--initial-corrupt-check=true`. Returns warnings.
 *
 * @throws ConfigError for an unknown gate or value
 */
export function readFeatureGates(given: Map<string, Given>): string[] {
  const gates = given.get('feature-gates');
  given.delete('feature-gates');
  if (gates === undefined) return [];
  const { place } = gates;
  const known = { ...GATES, ...STAGES };
  const pairs = gates.text.split(/ *, */).filter((pair) => pair !== '');
  const values = new Map(
    pairs.map((pair) => {
      const [name = '', value = ''] = pair.split('=');
      if (!Object.hasOwn(known, name)) {
        throw new ConfigError(
          `${place}: unknown feature gate "${name}"${didYouMean(name, Object.keys(known))}`,
        );
      }
      return [name, boolean.parse(value, `${place}: ${name}`)];
    }),
  );
  const warnings: string[] = [];
  for (const [name, { stage, is }] of Object.entries(GATES)) {
    const own = values.get(name);
    const value = own ?? values.get(stage === 'ALPHA' ? 'AllAlpha' : 'AllBeta');
    if (typeof is === 'string') {
      if (value !== undefined && !given.has(is)) given.set(is, { place, text: String(value) });
    } else if (own !== undefined && own !== is) {
      warnings.push(
        `${place}: ${name}=${own} has no effect: ` +
          `raftkv ${own ? 'does not have' : 'always has'} this feature`,
      );
    }
  }
  return warnings;
}
