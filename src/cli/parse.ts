import { type CommandLine, splitCommandLine } from '../lib/go-flags.js';
import { didYouMean } from '../lib/names.js';
import type { Command, Flags, Globals, Invocation } from './command.js';
import { ExitCode, Failure } from './failure.js';

/**
 * Returns true for a boolean flag of `raftkv server`, false for another one, and undefined if it
 * has no such flag.
 */
type IsServerFlag = (name: string) => boolean | undefined;

/**
 * Reads flags as Go does: `-w json`, `-wjson` and `-w=json` are the same.
 * @param maxArgs everything after so many arguments belongs to another program
 * @param isServerFlag also accepts the flags of `raftkv server`, whose parser reports unknown ones
 * @throws Failure
 */
export function parseFlags(
  argv: readonly string[],
  known: Flags,
  maxArgs?: number,
  isServerFlag?: IsServerFlag,
): CommandLine {
  return splitCommandLine(argv, {
    maxArgs,
    missingValue: (word) => new Failure(ExitCode.error, `flag needs an argument: ${word}`),
    read(word) {
      const [, dashes = '', typed = '', value] = /^(--?)([^=]*)(?:=([\s\S]*))?$/.exec(word) ?? [];
      const letter =
        dashes === '-'
          ? Object.keys(known).find((name) => known[name]?.alias === typed[0])
          : undefined;
      const name = letter ?? (dashes === '--' ? typed : '');
      const flag = Object.hasOwn(known, name) ? known[name] : undefined;
      const isBoolean = isServerFlag?.(typed);
      if (isServerFlag !== undefined && (flag === undefined || isBoolean !== undefined)) {
        return { name: `--${typed}`, isBoolean: isBoolean ?? true, value };
      }
      if (flag === undefined) throw unknownFlag(`${dashes}${typed}`, known);
      // `-wjson`: the value follows the letter.
      const text = letter !== undefined && typed.length > 1 ? word.slice(2) : value;
      if (flag.type === 'string') return { name, isBoolean: false, value: text };
      return {
        name,
        isBoolean: true,
        value: text === undefined ? undefined : String(readBoolean(name, text)),
      };
    },
  });
}

function unknownFlag(word: string, known: Flags): Failure {
  const advice = word.startsWith('--')
    ? didYouMean(word.slice(2), Object.keys(known), '--')
    : '; put a key or value that begins with "-" after "--"';
  return new Failure(ExitCode.error, `unknown flag: ${word}${advice}`);
}

/** Reads a boolean as Go does. @throws Failure */
export function readBoolean(name: string, text: string): boolean {
  if (/^(1|t|true)$/i.test(text)) return true;
  if (/^(0|f|false)$/i.test(text)) return false;
  throw new Failure(
    ExitCode.error,
    `invalid argument "${text}" for "--${name}": expected true or false`,
  );
}

export function invocation(
  { flags: given, args, dashed }: CommandLine,
  flags: Flags,
  globals: Globals,
): Invocation {
  const text = (flag: string): string => given.get(flag) ?? String(flags[flag]?.default ?? '');
  const serverFlags = [...given].flatMap(([name, value]) =>
    name.startsWith('--') ? `${name}=${value}` : [],
  );
  return { args, dashed, serverFlags, globals, text, isSet: (flag) => text(flag) === 'true' };
}

/** @throws Failure unless the number of arguments is the one in `usage` */
export function checkArguments({ usage, examples }: Command, { args }: Invocation): void {
  const least = usage.match(/</g)?.length ?? 0;
  const most = usage.endsWith('...]') ? Infinity : least + (usage.match(/\[/g)?.length ?? 0);
  if (args.length >= least && args.length <= most) return;
  const problem = args.length < least ? 'too few arguments' : 'too many arguments';
  throw new Failure(
    ExitCode.badArguments,
    `${problem}: raftkv ${usage}; example: ${examples[0] ?? ''}`,
  );
}
