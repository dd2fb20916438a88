import { existsSync } from 'node:fs';
import { dirname } from 'node:path';
import { codeOf } from '../lib/text.js';
import { ConfigError } from './errors.js';

/** Quotation marks, `~`, a comment, or a variable. */
const SHELL_SYNTAX = /["`]|^['~\u2018\u201c]|'$|(?<=\s)#|\$[\w{(]|%[a-z_]{3,}%/iu;
/** A control character, bytes that were not UTF-8, or a blank at either end of a name. */
const INVISIBLE = /[\p{Cc}\ufffd]|(?<=^|\/)[\s\p{Cf}]|[\s\p{Cf}](?=\/|$)/u;

/**
 * Refuses a path that has something that a shell would have removed or expanded, or that cannot be
 * seen. Such a path results if it reaches raftkv without a shell, as from `docker run --env-file`.
 * A member would start empty in a new directory. The part of the path that exists is accepted.
 *
 * @param option the name of the option, for the error message
 * @returns `path`
 * @throws ConfigError
 */
export function checkPath(path: string, option: string): string {
  let existing = path;
  while (!existsSync(existing) && existing !== dirname(existing)) existing = dirname(existing);
  const missing = existing === '.' ? path : path.slice(existing.length);
  const [leftover] = SHELL_SYNTAX.exec(missing) ?? INVISIBLE.exec(missing) ?? [];
  if (leftover === undefined) return path;
  throw new ConfigError(
    `${option}: the path ${JSON.stringify(path)} does not exist, and has ${codeOf(leftover)}, ` +
      'which would become part of it as it is; write the plain path, or create it first',
  );
}
