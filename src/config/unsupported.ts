import { VERSION } from '../lib/version.js';
import { ConfigError } from './errors.js';
import type { Given } from './option.js';
import { currentName, environmentName } from './options.js';

/**
 * Flags of etcd 3.4 to 3.7 that raftkv does not have, with the reason. They are ignored with a
 * warning.
 */
export const IGNORED: readonly (readonly [flags: string, reason: string])[] = [
  [
    'backend-batch-interval backend-batch-limit backend-bbolt-freelist-type ' +
      'bootstrap-defrag-threshold-megabytes ' +
      'max-snapshots max-wals memory-mlock txn-mode-write-with-shared-buffer',
    'raftkv stores its data in LevelDB and removes old files itself',
  ],
  [
    'compaction-batch-limit compaction-sleep-interval stop-grpc-service-on-defrag',
    'compaction and defragmentation do not block requests',
  ],
  [
    'enable-lease-checkpoint enable-lease-checkpoint-persist',
    'raftkv always records the remaining time of leases',
  ],
  ['initial-election-tick-advance', 'elections do not depend on ticks'],
  ['raft-read-timeout raft-write-timeout', 'members detect broken connections with pings'],
  [
    'downgrade-check-time next-cluster-version-compatible',
    'there is no other version of the cluster',
  ],
  [
    'socket-options socket-reuse-address socket-reuse-port',
    'a port can be used again at once after a restart',
  ],
  ['enable-pprof', 'use the profiler of Node.js: node --cpu-prof'],
  ['v2-deprecation', 'raftkv has no v2 store'],
  [
    'discovery-cacert discovery-cert discovery-dial-timeout discovery-fallback ' +
      'discovery-insecure-skip-tls-verify ' +
      'discovery-insecure-transport discovery-keepalive-time discovery-keepalive-timeout ' +
      'discovery-key discovery-password ' +
      'discovery-proxy discovery-request-timeout discovery-user',
    'it concerns only --discovery and --discovery-endpoints',
  ],
  [
    'proxy-dial-timeout proxy-failure-wait proxy-read-timeout proxy-refresh-interval ' +
      'proxy-write-timeout',
    'it concerns only --proxy',
  ],
  ['logger', 'there is only one'],
];

/** Flags that are rejected, unless their value turns the feature off. */
export const REJECTED: typeof IGNORED = [
  [
    'discovery discovery-config discovery-endpoints discovery-token',
    'use --initial-cluster or --discovery-srv',
  ],
  ['ca-file peer-ca-file', 'use --trusted-ca-file and --peer-trusted-ca-file'],
  ['enable-v2 enable-v2v3', 'raftkv does not serve the v2 API'],
  ['proxy', 'raftkv has no proxy mode'],
  ['debug log-package-levels', 'use --log-level'],
];
const OFF = ['false', 'off', ''];

/** Boolean flags of 0.2.0, with their current names. The old name is an error. */
const RENAMED_FLAGS = new Map([['allow-founding', 'allow-bootstrap']]);

const BOOLEANS = new RegExp(
  '^(debug|discovery-insecure-.*|enable-(?!v2v3).*|initial-election-tick-advance|memory-mlock|' +
    'next-.*|socket-reuse-.*|stop-.*|txn-.*)$',
);

const reasonsIn = (table: typeof IGNORED) =>
  new Map(table.flatMap(([flags, reason]) => flags.split(' ').map((flag) => [flag, reason])));
const ignored = reasonsIn(IGNORED);
const rejected = reasonsIn(REJECTED);

export const unsupportedFlags: readonly string[] = [...ignored.keys(), ...rejected.keys()];

/** Whether the flag needs no value. Undefined: etcd has no such flag, or raftkv has it too. */
export function isUnsupportedBoolean(flag: string): boolean | undefined {
  const name = currentName(flag);
  if (RENAMED_FLAGS.has(name)) return true;
  return unsupportedFlags.includes(name) ? BOOLEANS.test(name) : undefined;
}

/**
 * Returns a warning when a flag is ignored, and null for a supported flag.
 *
 * @throws ConfigError when the flag is rejected
 */
export function checkUnsupported(flag: string, { text, place }: Given): string | null {
  const name = currentName(flag);
  const renamed = RENAMED_FLAGS.get(name);
  if (renamed !== undefined) {
    const variable = environmentName(renamed);
    throw new ConfigError(`${place} was renamed: use ${renamed}, or ${variable} as a variable`);
  }
  const reason = ignored.get(name) ?? rejected.get(name);
  // etcd has only one logger, zap, and many configurations name it.
  if (reason === undefined || name === 'logger') return null;
  if (ignored.has(name) || OFF.includes(text)) return `${place} has no effect: ${reason}`;
  throw new ConfigError(`${place} is not supported by raftkv ${VERSION}: ${reason}; remove it`);
}
