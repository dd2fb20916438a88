import { COMMIT, VERSION } from './generated/constants.js';

export { COMMIT, VERSION };

/** The lowest of several versions such as `1.10.0`. An invalid version counts as the lowest. */
export function lowestVersion(versions: readonly [string, ...string[]]): string {
  const numbers = (version: string) => /^\d+\.\d+\.\d+/.exec(version)?.[0] ?? '';
  const isBelow = (one: string, other: string) =>
    numbers(one).localeCompare(numbers(other), 'en', { numeric: true }) < 0;
  return versions.reduce((lowest, version) => (isBelow(version, lowest) ? version : lowest));
}

/** `3.7` for `3.7.0`. */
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

/** What `--version` prints. The first two lines are like those of `etcdctl version`. */
export function versionText(): string {
  const api = withoutPatch(ETCD_VERSION);
  return `raftkv version: ${VERSION}\nAPI version: ${api}\nGit commit: ${COMMIT}\n`;
}
