/* What some tests need of the operating system. Elsewhere they are skipped, with the reason. */
import { existsSync } from 'node:fs';

const isWindows = process.platform === 'win32';

const OBSTACLES = {
  modes: isWindows && 'Windows has no file modes',
  signals: isWindows && 'on Windows, a signal ends a process at once',
  'symbolic links': isWindows && 'on Windows, only administrators may create symbolic links',
  'Unix sockets': isWindows && 'Node.js has no Unix sockets on Windows',
  FIFOs: isWindows && 'Windows has no mkfifo',
  'named pipes': !isWindows && 'only Windows has named pipes',
  '/dev/full': process.platform !== 'linux' && 'only Linux has /dev/full',
  '127.0.0.2': process.platform === 'darwin' && 'on macOS, only 127.0.0.1 is a loopback address',
  proc: !existsSync('/proc/self/fd') || isWindows ? 'this system has no /proc' : false,
  root: process.geteuid?.() !== 0 && 'only root may act for another user',
};

/** The options of such a test. `skip` is false if the system has everything. */
export function needs(...features: (keyof typeof OBSTACLES)[]): { skip: string | false } {
  return { skip: features.map((feature) => OBSTACLES[feature]).find(Boolean) ?? false };
}
