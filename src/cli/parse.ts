import parser from 'yargs-parser';
import { ConfigError } from '../config/errors.js';
import type * as ServerFlags from '../config/flags.js';
import { didYouMean } from '../config/names.js';
import type { Flags } from './flags.js';

/** The flags and arguments that a command accepts. */
export interface Syntax {
  readonly flags: Flags;
  /**
   * Once this many arguments have been read, all remaining words are treated as arguments, even if
   * they look like flags.
   */
  readonly maxOwnArgs?: number | undefined;
  /**
   * The module that defines the flags of `raftkv server`. It is loaded only for commands that
   * accept these flags.
   */
  readonly server?: typeof ServerFlags | undefined;
}

export interface CommandLine {
  /** The texts of the flags that were given, by name. */
  readonly given: ReadonlyMap<string, string>;
  readonly args: readonly string[];
  /** The arguments after `--`, or null if there is no `--`. They are also included in `args`. */
  readonly dashed: readonly string[] | null;
  /** The flags of `raftkv server` that were given. */
  readonly serverFlags: ServerFlags.FlagTexts;
}

/** The settings that make yargs parse a command line in the same way as etcd and etcdctl. */
const LIKE_ETCD = {
  // Words such as `007` and `1e3` can be keys or values, so they must not be converted to numbers.
  'parse-numbers': false,
  'parse-positional-numbers': false,
  // The word after a flag is its value, even in `--password -x`.
  'nargs-eats-options': true,
  // yargs must not derive additional names for a flag. For example, `--no-password` is a separate
  // flag, not the negation of `--password`.
  'boolean-negation': false,
  'camel-case-expansion': false,
  'dot-notation': false,
  'short-option-groups': false,
  'strip-aliased': true,
  'populate--': true,
};

/**
 * The values of these flags add up if they are repeated. For all others, the last one counts. That
 * includes the lists of URLs and names that etcd's server has, because it treats them so.
 */
const ADDING_UP = ['endpoints', 'feature-gates', 'join', 'lost-cluster', 'clients'];

/** Combines repeated flags, so that each name has one text. */
export function mergeFlags(flags: ServerFlags.FlagTexts): Map<string, string> {
  const merged = new Map<string, string>();
  for (const [name, text] of flags) {
    const earlier = ADDING_UP.includes(name) && merged.get(name);
    merged.set(name, earlier ? `${earlier},${text}` : text);
  }
  return merged;
}

/** The message for a flag whose value is empty, as from an unset variable. */
export function describeEmptyFlag(name: string): string {
  return `--${name} is empty; give it a value, or leave it out`;
}

/**
 * Parses the words of a command line with the parser of yargs. The rest of yargs is loaded only for
 * help and completion, because loading it would double the time that a command takes.
 *
 * @throws ConfigError
 */
export function parseCommandLine(words: readonly string[], syntax: Syntax): CommandLine {
  const { flags, server } = syntax;
  const own = toYargsSyntax(words, syntax);
  const aliases = Object.entries(flags).flatMap(([name, { alias }]) =>
    alias === undefined ? [] : [[name, alias] as const],
  );
  // Tell yargs that every flag takes one value. It needs this under both names of a short flag.
  const names = [...own.map(nameIn), ...aliases.flat()];
  const { argv, error } = parser.detailed(own, {
    narg: Object.fromEntries(names.map((name) => [name, 1])),
    alias: Object.fromEntries(aliases),
    configuration: LIKE_ETCD,
  });
  if (error !== null) throw new ConfigError(`flag needs an argument: ${words.at(-1)}`);

  const { _: args, '--': dashed, ...values } = argv;
  const texts = Object.entries(values).flatMap(([name, all]) =>
    [all].flat().map((text) => [name, String(text)] as const),
  );
  const given = [...mergeFlags(texts)];
  const serverFlags = given.filter(([name]) => server?.isBooleanFlag(name) !== undefined);
  for (const [name, text] of serverFlags) {
    if (text === '' && server?.isNeverEmpty(name)) throw new ConfigError(describeEmptyFlag(name));
  }
  return {
    given: new Map(given.filter((flag) => !serverFlags.includes(flag))),
    args: [...args, ...(dashed ?? []), ...words.slice(own.length)].map(String),
    dashed: dashed?.map(String) ?? (own.at(-1) === '--' ? [] : null),
    serverFlags,
  };
}

/**
 * Returns the words that yargs must parse, with each flag in a form that yargs reads as Go would
 * read the original. The words after `maxOwnArgs` arguments are left out.
 *
 * @throws ConfigError for an unknown flag
 */
function toYargsSyntax(words: readonly string[], syntax: Syntax): string[] {
  const own: string[] = [];
  let argCount = 0;
  let expectsValue = false;
  for (const word of words) {
    if (argCount === syntax.maxOwnArgs) break;
    if (expectsValue) {
      own.push(word);
      expectsValue = false;
    } else if (word === '--') {
      return [...own, ...words.slice(own.length)];
    } else if (word.startsWith('-') && word !== '-') {
      const flag = toYargsFlag(word, syntax);
      own.push(flag);
      expectsValue = !flag.includes('=');
    } else {
      own.push(word);
      argCount++;
    }
  }
  return own;
}

/** @throws ConfigError for an unknown flag */
function toYargsFlag(word: string, syntax: Syntax): string {
  const isBoolean = isBooleanFlag(word, syntax);
  // Otherwise, in `get --prefix true`, the key `true` would become the value of --prefix.
  if (isBoolean && !word.includes('=')) return `${word}=true`;
  if (isBoolean !== undefined) return word;
  // The value of a short flag needs no `=`, as in `-wjson`.
  const short = word.slice(0, 2);
  if (isBooleanFlag(short, syntax) === false) return `${short}=${word.slice(2)}`;
  throw unknownFlag(word, syntax);
}

/**
 * Whether the word is a boolean flag. Returns undefined for an unknown flag. Like etcd, the server
 * also accepts `-name` for `--name`.
 */
function isBooleanFlag(word: string, { flags, server }: Syntax): boolean | undefined {
  const name = nameIn(word);
  const [, own] =
    Object.entries(flags).find(([long, { alias }]) => name === (word[1] === '-' ? long : alias)) ??
    [];
  return server?.isBooleanFlag(name) ?? (own && own.type === 'boolean');
}

function nameIn(word: string): string {
  return word.replace(/^--?|=.*/gs, '');
}

function unknownFlag(word: string, { flags, server }: Syntax): ConfigError {
  const known = [...Object.keys(flags), ...(server?.FLAGS ?? [])];
  const name = nameIn(word);
  const mayBeArgument = server === undefined && !word.startsWith('--');
  const meant = server && name === 'port' ? 'listen-client-urls' : name;
  const advice = mayBeArgument
    ? '; if a key or value begins with "-", put it after "--"'
    : didYouMean(meant, known, '--') || '; see --help';
  return new ConfigError(`unknown flag: ${word.replace(/=.*/s, '')}${advice}`);
}
