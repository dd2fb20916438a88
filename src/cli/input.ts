/* Reads lines, confirmations and passwords from stdin. */
import { createInterface } from 'node:readline';
import { Writable } from 'node:stream';
import type { Login } from '../client/types.js';
import { badArguments, commandError } from './failure.js';
import { note } from './output.js';

/**
 * Yields the lines of stdin. If the caller stops reading early, stdin is released, so that the
 * program can exit before the input ends.
 */
export async function* linesOfStdin(output?: Writable): AsyncGenerator<string, void> {
  const lines = createInterface({ input: process.stdin, output, terminal: output !== undefined });
  lines.once('SIGINT', () => lines.close());
  try {
    yield* lines;
  } finally {
    lines.close();
  }
}

/**
 * Asks the user to type "yes".
 * @param otherwise the start of the error message for any other answer
 */
export async function confirm(action: string, otherwise: string): Promise<void> {
  note(`Type "yes" to ${action}:`);
  for await (const line of linesOfStdin()) {
    if (line.trim() === 'yes') return;
    break;
  }
  throw commandError(`${otherwise}: answer "yes", or use --yes`);
}

/**
 * Reads a password from the first line of stdin. If stdin is a terminal, this function shows the
 * prompt and hides what the user types.
 */
async function readPassword(prompt: string): Promise<string> {
  const { isTTY } = process.stdin;
  if (isTTY) process.stderr.write(prompt);
  const silent = new Writable({ write: (_chunk, _encoding, done) => done() });
  for await (const line of linesOfStdin(isTTY ? silent : undefined)) {
    if (isTTY) note('');
    return line;
  }
  throw badArguments('expected a password on stdin');
}

/** Reads a new password. If stdin is a terminal, the user must type the password twice. */
export async function readNewPassword(user: string): Promise<string> {
  const first = await readPassword(`Password of ${user}: `);
  if (!process.stdin.isTTY) return first;
  const second = await readPassword(`Type password of ${user} again for confirmation: `);
  if (first === second) return first;
  throw badArguments('given passwords are different');
}

/**
 * Parses `--user` and `--password`. Prompts for the password if neither flag contains one. Returns
 * undefined if no user is given.
 */
export async function readLogin(user: string, password: string): Promise<Login | undefined> {
  if (user === '') return undefined;
  // Strip a trailing newline. In the Helm chart, the password comes from an environment variable
  // that holds the content of `--initial-root-password-file`, and that file may end with a newline.
  if (password !== '') return { username: user, password: password.replace(/\r?\n$/, '') };
  const { name, password: given } = splitUser(user);
  return { username: name, password: given ?? (await readPassword('Password: ')) };
}

/** Parses `name` or `name:password`. */
export function splitUser(text: string) {
  const [, name = text, password] = /^(.*?):(.*)/s.exec(text) ?? [];
  return { name, password };
}
