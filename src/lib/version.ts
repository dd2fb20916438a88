export { VERSION } from './generated/constants.js';

/** The lowest of several versions such as `1.10.0`. An invalid version counts as the lowest. */
export function lowestVersion(versions: readonly [string, ...string[]]): string {
  return versions.reduce((lowest, version) => (isBelow(version, lowest) ? version : lowest));
}

function isBelow(one: string, other: string): boolean {
  const [ours, theirs] = [numbersOf(one), numbersOf(other)];
  for (const [place, number] of ours.entries()) {
    if (number !== theirs[place]) return number < (theirs[place] ?? 0);
  }
  return false;
}

function numbersOf(version: string): number[] {
  const [, ...numbers] = /^(\d+)\.(\d+)\.(\d+)/.exec(version) ?? ['', '-1', '-1', '-1'];
  return numbers.map(Number);
}

/** `3.7` for `3.7.0`. */
export function withoutPatch(version: string): string {
  return version.replace(/\.\d+$/, '');
}

/**
 * The etcd release whose behaviour and messages raftkv implements and is tested against. Clients enable features based
 * on it, so it must look like a release of etcd and must not promise missing features.
 */
export const ETCD_VERSION = '3.7.1';
