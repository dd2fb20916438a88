/* What some tests need of the operating system. Elsewhere they are skipped, with the reason. */
import assert from 'node:assert/strict';
import { statSync } from 'node:fs';

export const isWindows = process.platform === 'win32';

const OBSTACLES = {
  modes: isWindows && 'Windows has no file modes',
  'syncs of directories': isWindows && 'Windows does not sync directories',
  'symbolic links': isWindows && 'on Windows, only administrators may create symbolic links',
  'Unix sockets': isWindows && 'Node.js has no Unix sockets on Windows',
  FIFOs: isWindows && 'Windows has no mkfifo',
  '/bin/sh': isWindows && 'Windows has no POSIX shell',
  'named pipes': !isWindows && 'only Windows has named pipes',
  '/dev/full': process.platform !== 'linux' && 'only Linux has /dev/full',
  '/proc': process.platform !== 'linux' && 'only Linux has /proc',
  '127.0.0.2': process.platform === 'darwin' && 'on macOS, only 127.0.0.1 is a loopback address',
  root: process.geteuid?.() !== 0 && 'only root may act for another user',
} as const;

/** The options of such a test. `skip` is false if the system has everything. */
export function needs(...features: (keyof typeof OBSTACLES)[]): { skip: string | false } {
  return { skip: features.map((feature) => OBSTACLES[feature]).find(Boolean) ?? false };
}

/** Compares the permissions of a file, except on Windows. */
export function assertMode(path: string, mode: number): void {
  if (!isWindows) assert.equal(statSync(path).mode & 0o777, mode, `the mode of ${path}`);
}
