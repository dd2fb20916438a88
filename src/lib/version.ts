import { COMMIT, VERSION } from './generated/constants.js';

export { COMMIT, VERSION };

/**
 * Returns the lowest of the given versions, which have the form `1.10.0`. An invalid version counts
 * as lower than any valid one.
 */
export function lowestVersion(versions: readonly [string, ...string[]]): string {
  return versions.reduce((lowest, version) => (isBelow(version, lowest) ? version : lowest));
}

/**
 * Whether `version` is lower than `other`. A release candidate such as `1.0.0-rc.4` is lower than
 * its release. This function avoids `localeCompare`, whose first call loads megabytes of data.
 */
export function isBelow(version: string, other: string): boolean {
  const otherNumbers = versionNumbers(other);
  const differences = versionNumbers(version).map((number, index) => number - otherNumbers[index]!);
  return (differences.find((difference) => difference !== 0) ?? 0) < 0;
}

function versionNumbers(version: string): number[] {
  const [, major = -1, minor = -1, patch = -1, candidate = Number.MAX_SAFE_INTEGER] =
    /^(\d+)\.(\d+)\.(\d+)(?:-rc\.(\d+))?/.exec(version) ?? [];
  return [major, minor, patch, candidate].map(Number);
}

/** Removes the patch number from a version: `3.7.0` becomes `3.7`. */
export function withoutPatch(version: string): string {
  return version.replace(/\.\d+$/, '');
}

/**
 * The version of etcd whose behaviour and messages raftkv implements, and against which raftkv is
 * tested. Clients use this number to decide which features to enable. So it must look like an etcd
 * version, and must not imply features that raftkv lacks.
 */
export const ETCD_VERSION = '3.7.5';

/** The value that raftkv reports for what etcd calls the cluster version and storage version. */
export const ETCD_CLUSTER_VERSION = `${withoutPatch(ETCD_VERSION)}.0`;

/** The oldest release that can share a cluster with this build (docs/decisions/0026). */
export const OLDEST_PEER_VERSION = '1.0.0-rc.6';

/** What `--version` prints. The first two lines have the format of `etcdctl version`. */
export function versionText(): string {
  const api = withoutPatch(ETCD_VERSION);
  return `raftkv version: ${VERSION}\nAPI version: ${api}\nGit commit: ${COMMIT}\n`;
}
