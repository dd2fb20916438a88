/* Reads confirmations and passwords from stdin. */
import { Writable } from 'node:stream';
import type { Login } from '../client/types.js';
import { decodeText } from '../lib/decode-text.js';
import { badArguments, commandError } from './failure.js';
import { note, printable } from './output.js';
import { linesOfStdin } from './stdin.js';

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
 * Reads a password from the next line of stdin. If stdin is a terminal, this function
 * shows the prompt and hides what the user types.
 */
async function readPassword(prompt: string): Promise<string> {
  const { isTTY } = process.stdin;
  if (isTTY) process.stderr.write(printable(prompt));
  const silent = new Writable({ write: (_chunk, _encoding, done) => done() });
  for await (const line of linesOfStdin({ echo: silent })) {
    if (isTTY) note('');
    return line;
  }
  throw badArguments('expected a password on stdin');
}

/**
 * Reads a new password, without the white space around it. If stdin is a terminal, the user must
 * type the password twice.
 */
export async function readNewPassword(user: string): Promise<string> {
  const first = await readPassword(`Password of ${user}: `);
  const again = `Type password of ${user} again for confirmation: `;
  if (!process.stdin.isTTY || first === (await readPassword(again))) return first.trim();
  throw badArguments('given passwords are different');
}

/**
 * Parses `--user` and `--password`. Prompts for the password if neither flag contains one. Returns
 * undefined if no user is given.
 */
export async function readLogin(user: string, password: string): Promise<Login | undefined> {
  if (user === '') return undefined;
  if (password !== '') {
    // The password may be the content of a file, as in the Helm chart.
    return { username: user, password: decodeText(Buffer.from(password)).replace(/\r?\n$/, '') };
  }
  const { name, password: given } = splitUser(user);
  return { username: name, password: given ?? (await readPassword('Password: ')) };
}

/** Parses `name` or `name:password`. */
export function splitUser(text: string) {
  const [, name = text, password] = /^(.*?):(.*)/s.exec(text) ?? [];
  return { name, password };
}
