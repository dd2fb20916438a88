import { existsSync } from 'node:fs';
import { dirname } from 'node:path';
import { ConfigError } from './errors.js';

/** Quotation marks, `~`, white space at an end, a comment, a variable, or a control character. */
const SHELL_SYNTAX = /["`]|^['~\s]|['\s]$|\s#|\$[\w{(]|%[a-z_]{3,}%|\p{Cc}/iu;

/**
 * Refuses a path that has something that a shell would have removed or expanded. Such a path
 * results if it reaches raftkv without a shell, as from `docker run --env-file`. A member would
 * start empty in a new directory. The part of the path that exists is always accepted.
 *
 * @param option the name of the option, for the error message
 * @returns `path`
 * @throws ConfigError
 */
export function checkPath(path: string, option: string): string {
  let existing = path;
  while (!existsSync(existing) && existing !== dirname(existing)) existing = dirname(existing);
  const [syntax] = SHELL_SYNTAX.exec(existing === '.' ? path : path.slice(existing.length)) ?? [];
  if (syntax === undefined) return path;
  throw new ConfigError(
    `${option}: the path ${JSON.stringify(path)} does not exist, and has ` +
      `${JSON.stringify(syntax)}, which only a shell removes or expands; ` +
      'write the plain path, or create it first',
  );
}
