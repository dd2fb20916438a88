import { COMMIT, VERSION } from './generated/constants.js';

export { COMMIT, VERSION };

/** The lowest of several versions such as `1.10.0`. An invalid version counts as the lowest. */
export function lowestVersion(versions: readonly [string, ...string[]]): string {
  return versions.reduce((lowest, version) => (isBelow(version, lowest) ? version : lowest));
}

/** Avoids `localeCompare`, whose first call loads megabytes of collation data. */
function isBelow(one: string, other: string): boolean {
  const numbers = (version: string) =>
    /^\d+\.\d+\.\d+/.exec(version)?.[0].split('.').map(Number) ?? [-1, -1, -1];
  const differences = numbers(one).map((number, place) => number - numbers(other)[place]!);
  return (differences.find((difference) => difference !== 0) ?? 0) < 0;
}

/** Removes the patch number from a version: `3.7.0` becomes `3.7`. */
export function withoutPatch(version: string): string {
  return version.replace(/\.\d+$/, '');
}

/**
 * The etcd release whose behaviour and messages raftkv implements and is tested against. Clients
 * enable features based on it, so it must look like a release of etcd and must not promise missing
 * features.
 */
export const ETCD_VERSION = '3.7.1';

/** The cluster version and the storage version in etcd's sense. */
export const ETCD_CLUSTER_VERSION = `${withoutPatch(ETCD_VERSION)}.0`;

/**
 * The advice that errors give when some members still run 0.2.0. This build is not compatible with
 * that release.
 */
export const UPGRADE_THROUGH_BRIDGE =
  'upgrade all members to 0.3.0 first; see docs/how-to/upgrade.md, "From 0.2.0"';

/** What `--version` prints. The first two lines have the format of `etcdctl version`. */
export function versionText(): string {
  const api = withoutPatch(ETCD_VERSION);
  return `raftkv version: ${VERSION}\nAPI version: ${api}\nGit commit: ${COMMIT}\n`;
}
