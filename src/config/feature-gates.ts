import { ConfigError } from './errors.js';
import { nonEmptyParts } from './go-flags.js';
import { didYouMean } from './names.js';
import { boolean, type Given } from './option.js';

/**
 * The feature gates of etcd 3.7. If raftkv has an equivalent option, the gate maps to that option's
 * flag. Otherwise, the gate maps to a boolean that says whether raftkv has the feature. The two
 * gates that map to flags are alpha features in etcd, so `AllAlpha` sets them.
 */
const GATES = {
  CompactHashCheck: 'compact-hash-check-enabled',
  FastLeaseKeepAlive: true,
  InitialCorruptCheck: 'initial-corrupt-check',
  LeaseCheckpoint: true,
  LeaseCheckpointPersist: true,
  PriorityRequest: false,
  SetMemberLocalAddr: false,
  StopGRPCServiceOnDefrag: false,
  TxnModeWriteWithSharedBuffer: false,
};
/**
 * `AllAlpha` and `AllBeta` set all alpha or all beta feature gates, except the gates that are given
 * explicitly.
 */
const KNOWN = [...Object.keys(GATES), 'AllAlpha', 'AllBeta'];

/**
 * Replaces `--feature-gates` in `given` with the equivalent options. For example,
 * `InitialCorruptCheck=true` becomes `--initial-corrupt-check=true`. Yields warnings.
 *
 * @throws ConfigError for an unknown gate or value
 */
export function* readFeatureGates(given: Map<string, Given>): Iterable<string> {
  const { place, text } = given.get('feature-gates') ?? { place: '', text: '' };
  given.delete('feature-gates');
  const values = new Map<string, boolean>();
  for (const pair of nonEmptyParts(text)) {
    const [name = '', value = ''] = pair.split('=');
    if (!KNOWN.includes(name)) {
      throw new ConfigError(`${place}: unknown feature gate "${name}"${didYouMean(name, KNOWN)}`);
    }
    values.set(name, boolean.parse(value, `${place}: ${name}`));
  }
  for (const [name, equivalent] of Object.entries(GATES)) {
    if (typeof equivalent === 'string') {
      const value = values.get(name) ?? values.get('AllAlpha');
      if (value !== undefined && !given.has(equivalent)) {
        given.set(equivalent, { place, text: String(value) });
      }
    } else if (values.get(name) === !equivalent) {
      yield (
        `${place}: ${name}=${!equivalent} has no effect: ` +
        `raftkv ${equivalent ? 'always has' : 'does not have'} this feature`
      );
    }
  }
}
