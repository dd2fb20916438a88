import { VERSION } from '../lib/version.js';
import { ConfigError } from './errors.js';
import { splitList } from './go-flags.js';
import type { Given } from './option.js';
import { currentName } from './options.js';

/**
 * Flags of etcd 3.4 to 3.7 that raftkv ignores with a warning. Each entry lists some flags and the
 * reason why raftkv does not have them.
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
    'raftkv compacts in short steps, and keeps serving requests during a defragmentation',
  ],
  [
    'enable-lease-checkpoint enable-lease-checkpoint-persist',
    'raftkv always records the remaining time of leases',
  ],
  ['initial-election-tick-advance', 'elections do not depend on ticks'],
  ['raft-read-timeout raft-write-timeout', 'members detect broken connections with pings'],
  [
    'downgrade-check-time next-cluster-version-compatible',
    'raftkv has no equivalent of the cluster version that etcd keeps',
  ],
  [
    'socket-options socket-reuse-address socket-reuse-port',
    'a port can be reused immediately after a restart',
  ],
  ['grpc-additional-server-options', 'it is for Go programs that embed etcd'],
  ['skip-client-san-verification', 'only peers are checked against their addresses'],
  ['enable-pprof', 'use the profiler of Node.js: node --cpu-prof'],
  ['v2-deprecation', 'raftkv has no v2 store'],
  [
    'discovery-cacert discovery-cert discovery-dial-timeout discovery-fallback ' +
      'discovery-insecure-skip-tls-verify ' +
      'discovery-insecure-transport discovery-keepalive-time discovery-keepalive-timeout ' +
      'discovery-key discovery-password ' +
      'discovery-proxy discovery-request-timeout discovery-user',
    'it applies only to --discovery and --discovery-endpoints',
  ],
  [
    'proxy-dial-timeout proxy-failure-wait proxy-read-timeout proxy-refresh-interval ' +
      'proxy-write-timeout',
    'it applies only to --proxy',
  ],
  ['enable-v2 enable-v2v3', 'raftkv does not serve the v2 API'],
  ['debug log-package-levels', 'use --log-level'],
  ['logger', 'raftkv has only one logger'],
];

/**
 * etcd flags that raftkv rejects unless their value turns the feature off. Silently ignoring these
 * flags would be unsafe, because a member could then accept any client, or bootstrap a cluster of
 * its own.
 */
export const REJECTED: typeof IGNORED = [
  [
    'discovery discovery-config discovery-endpoints discovery-token',
    'use --initial-cluster or --discovery-srv',
  ],
  ['ca-file peer-ca-file', 'use --trusted-ca-file and --peer-trusted-ca-file'],
  ['proxy', 'raftkv has no proxy mode'],
];
const OFF = /^(false|off|)$/i;

/** Options for which etcd accepts the value 0. raftkv uses the option's default instead of 0. */
const DEFAULT_FOR_ZERO = [
  'auth-token-ttl',
  'bcrypt-cost',
  'max-concurrent-streams',
  'max-txn-ops',
  'self-signed-cert-validity',
  'snapshot-count',
];
/** Cipher suites that Go still has, and OpenSSL does not. */
const OBSOLETE_SUITE = /^TLS_\w+_WITH_(3DES|RC4)_/;

const BOOLEANS = new RegExp(
  '^(debug|discovery-insecure-.*|enable-(?!v2v3).*|initial-election-tick-advance|memory-mlock|' +
    'next-.*|socket-reuse-.*|stop-.*|txn-.*)$',
);

const reasonsIn = (table: typeof IGNORED) =>
  new Map(table.flatMap(([flags, reason]) => flags.split(' ').map((flag) => [flag, reason])));
const ignored = reasonsIn(IGNORED);
const rejected = reasonsIn(REJECTED);

export const unsupportedFlags: readonly string[] = [...ignored.keys(), ...rejected.keys()];

/**
 * Returns whether an unsupported etcd flag is a boolean, which needs no value. Returns undefined if
 * etcd has no such flag or raftkv supports it.
 */
export function isUnsupportedBoolean(flag: string): boolean | undefined {
  const name = currentName(flag);
  return unsupportedFlags.includes(name) ? BOOLEANS.test(name) : undefined;
}

/**
 * Removes from `given` the options that etcd accepts but raftkv ignores, and yields warnings about
 * them.
 *
 * @throws ConfigError when a flag is rejected
 */
export function* removeUnsupported(given: Map<string, Given>): Iterable<string> {
  for (const [flag, value] of given) {
    const reason = reasonToIgnore(flag, value, given);
    if (reason === null) continue;
    given.delete(flag);
    // Do not warn about `--logger`. Many configurations set it, and it has no effect in etcd
    // either, because zap is etcd's only logger.
    if (flag !== 'logger') yield `${value.place} has no effect: ${reason}`;
  }
  yield* removeObsoleteSuites(given);
}

/**
 * Returns why a flag is ignored, or null if the flag and its value are supported.
 * @throws ConfigError when the flag is rejected
 */
function reasonToIgnore(
  flag: string,
  { text, place }: Given,
  given: ReadonlyMap<string, Given>,
): string | null {
  if (text === '0' && DEFAULT_FOR_ZERO.includes(flag)) return '0 selects the default';
  const isByRevision = given.get('auto-compaction-mode')?.text === 'revision';
  if (flag === 'auto-compaction-retention' && isByRevision && /^[\d.]+[hms]/.test(text)) {
    return `revision mode needs a number, not ${text}; automatic compaction is disabled`;
  }
  const reason = rejected.get(flag);
  if (reason === undefined) return ignored.get(flag) ?? null;
  const hasSuccessor =
    flag.endsWith('ca-file') && Boolean(given.get(flag.replace('ca-', 'trusted-ca-'))?.text);
  if (hasSuccessor || OFF.test(text)) return reason;
  throw new ConfigError(`${place} is not supported by raftkv ${VERSION}: ${reason}; remove it`);
}

/**
 * Removes obsolete cipher suites and returns warnings. If all listed suites are obsolete, the list
 * is left unchanged and rejected later, because an empty list would allow all suites.
 */
function removeObsoleteSuites(given: Map<string, Given>): string[] {
  const { text = '', place = '' } = given.get('cipher-suites') ?? {};
  const suites = text === '' ? [] : splitList(text, place);
  const obsolete = suites.filter((suite) => OBSOLETE_SUITE.test(suite));
  if (obsolete.length === suites.length) return [];
  const remaining = suites.filter((suite) => !obsolete.includes(suite)).join();
  given.set('cipher-suites', { place, text: remaining });
  return obsolete.map((suite) => `${place}: ${suite} has no effect: raftkv does not support it`);
}
