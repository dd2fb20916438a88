import { spawnSync } from 'node:child_process';
import { existsSync } from 'node:fs';

/** Above this length, a command line fails on Windows. */
const MAX_CHARACTERS = 7_000;

/** Returns undefined if git fails or is not installed. */
function git(...args) {
  const { status, stdout } = spawnSync('git', args, { encoding: 'utf8' });
  return status === 0 ? stdout : undefined;
}

/**
 * The files that differ from the main branch, including new and uncommitted ones. Returns the whole
 * project if they are unknown or too many.
 */
export function changedFiles() {
  const base = git('merge-base', 'HEAD', 'origin/main') ?? git('merge-base', 'HEAD', 'main');
  if (base === undefined) return ['.'];
  const names =
    git('diff', '--name-only', '-z', base.trim()) +
    git('ls-files', '--others', '--exclude-standard', '-z');
  return names.length > MAX_CHARACTERS ? ['.'] : names.split('\0').filter(existsSync);
}

/** Formats paths as arguments for a shell. */
export function quoted(paths) {
  return paths.map((path) => `"${path}"`).join(' ');
}
