import { accessSync, constants, existsSync, readFileSync } from 'node:fs';
import { join, resolve } from 'node:path';
import { asError } from '../lib/errors.js';
import { describeFileError } from '../lib/files.js';
import { MAX_PASSWORD_BYTES } from '../lib/limits.js';
import { ConfigError } from './errors.js';

/**
 * Returns `path` or, if the member may not read that file, the copy that systemd has made of it. A
 * private key can thus be readable only by root, and the same configuration still works both inside
 * and outside the systemd unit.
 *
 * The copy is a systemd credential whose name is the path with each `/` replaced by `_`.
 * `LoadCredential=etc_raftkv:/etc/raftkv` gives such names to all files below that directory. A
 * copy does not change until the next start, so it must not be used for a revocation list.
 */
export function readablePath(path: string): string {
  const directory = process.env['CREDENTIALS_DIRECTORY'];
  if (!directory || !isForbidden(path)) return path;
  const copy = join(directory, resolve(path).slice(1).replaceAll('/', '_'));
  return existsSync(copy) ? copy : path;
}

/** Reads a file that may be secret. @param shown its name in errors. @throws ConfigError */
export function readCredential(path: string, shown: string): Buffer {
  try {
    return readFileSync(readablePath(path));
  } catch (thrown) {
    throw unreadable(shown, thrown);
  }
}

/** Reads `--initial-root-password-file`. Null without the option. @throws ConfigError */
export function readRootPassword(path: string | null): string | null {
  if (path === null) return null;
  const shown = `--initial-root-password-file ${path}`;
  const password = String(readCredential(path, shown)).replace(/\r?\n$/, '');
  const bytes = Buffer.byteLength(password);
  if (bytes > 0 && bytes <= MAX_PASSWORD_BYTES && !password.includes('\n')) return password;
  throw new ConfigError(
    `${shown} must have one line of 1 to ${MAX_PASSWORD_BYTES} bytes; ` +
      'create it with: openssl rand -hex 24',
  );
}

export function unreadable(shown: string, thrown: unknown): ConfigError {
  return new ConfigError(`${shown} ${describeFileError(asError(thrown))}`);
}

/** Whether `path` is a copy that `readablePath` has returned. */
export function isCredential(path: string): boolean {
  const directory = process.env['CREDENTIALS_DIRECTORY'];
  return Boolean(directory) && path.startsWith(`${directory}/`);
}

function isForbidden(path: string): boolean {
  try {
    accessSync(path, constants.R_OK);
    return false;
  } catch (thrown) {
    return (thrown as NodeJS.ErrnoException).code === 'EACCES';
  }
}
