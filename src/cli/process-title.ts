/* Keeps passwords out of the process list, which all users of a machine can read. */
import { IS_WINDOWS } from '../lib/files.js';

const MASK = '***';
const SECRET_FLAGS = ['--password', '--new-user-password', '--auth-jwt-token'];

/**
 * Replaces the command line that `ps` shows, if it contains a password or a token. This looks at
 * the words instead of the parsed flags, so that it also finds a flag that is repeated, or that
 * belongs to the command of `raftkv lock`.
 */
export function hidePasswords(argv: readonly string[]): void {
  // On Windows, the title names the console window, and the command line cannot be changed.
  if (IS_WINDOWS) return;
  const shown = argv.map((word, position) => masked(word, argv.slice(0, position)));
  if (shown.some((word, position) => word !== argv[position])) {
    process.title = ['raftkv', ...shown].join(' ');
  }
}

function masked(word: string, before: readonly string[]): string {
  const previous = before.at(-1) ?? '';
  const [flag = ''] = word.split('=', 1);
  if (SECRET_FLAGS.includes(previous)) return MASK;
  if (SECRET_FLAGS.includes(flag)) return word.replace(/=.*/s, `=${MASK}`);
  const isNewUser = before.includes('user') && before.includes('add') && !word.startsWith('--');
  const isLogin = previous === '--user' || flag === '--user';
  return isLogin || isNewUser ? word.replace(/:.*/s, `:${MASK}`) : word;
}
