import yargs, { type Options, type ParserConfigurationOptions } from 'yargs';
import { didYouMean } from '../config/names.js';
import { commandError } from './failure.js';
import { booleanOf, type Flags } from './flags.js';

/** What a command accepts. */
export interface Syntax {
  readonly flags: Flags;
  /** The words after so many arguments are arguments too, also if they look like flags. */
  readonly maxOwnArgs?: number | undefined;
  /**
   * For a command that also accepts the flags of `raftkv server`. Returns whether such a flag is a
   * boolean, or undefined if the server has no flag with this name.
   */
  readonly isServerBoolean?: ((name: string) => boolean | undefined) | undefined;
}

/** A parsed command line. */
export interface CommandLine {
  /** The texts of the flags that were given, by name. The last one of a name counts. */
  readonly given: ReadonlyMap<string, string>;
  readonly args: readonly string[];
  /** The arguments after `--`, which `args` contains too. Null without `--`. */
  readonly dashed: readonly string[] | null;
  /** Flags of `raftkv server`, as `--name=value`. */
  readonly serverFlags: readonly string[];
}

/** The settings with which yargs reads a line as etcdctl does. */
const LIKE_ETCDCTL: Partial<ParserConfigurationOptions> = {
  // `007` and `1e3` are keys and values, not numbers.
  'parse-numbers': false,
  'parse-positional-numbers': false,
  // The word after a flag is its value, also in `--password -x`.
  'nargs-eats-options': true,
  'duplicate-arguments-array': false,
  // A flag has no other names than those that it declares. `--no-password` is one.
  'boolean-negation': false,
  'camel-case-expansion': false,
  'dot-notation': false,
  'short-option-groups': false,
};

/** Parses the words of a command line with yargs. @throws Failure */
export function parseCommandLine(words: readonly string[], syntax: Syntax): CommandLine {
  const { maxOwnArgs } = syntax;
  if (maxOwnArgs !== undefined) {
    // yargs can stop only at the first argument. So it gets one more word at a time.
    for (let count = maxOwnArgs; count < words.length; count++) {
      const line = parseWords(words.slice(0, count), syntax);
      if (line?.args.length === maxOwnArgs) {
        return { ...line, args: [...line.args, ...words.slice(count)] };
      }
    }
  }
  const line = parseWords(words, syntax);
  if (line === null) throw commandError(`flag needs an argument: ${words.at(-1)}`);
  return line;
}

/** Returns null if the last word is a flag that lacks its value. */
function parseWords(words: readonly string[], syntax: Syntax): CommandLine | null {
  const adapted = adapt(words, syntax);
  if (adapted === null) return null;
  const found = yargs(adapted.words)
    .parserConfiguration(LIKE_ETCDCTL)
    .help(false)
    .version(false)
    .options(yargsOptions(syntax.flags))
    .fail(false)
    .parseSync();
  const names = Object.keys(syntax.flags).filter((name) => found[name] !== undefined);
  return {
    given: new Map(names.map((name) => [name, String(found[name])])),
    args: found._.map(String),
    dashed: adapted.dashed,
    serverFlags: adapted.serverFlags,
  };
}

/** Without the defaults, because environment variables come before them. */
function yargsOptions(flags: Flags): Record<string, Options> {
  const options = Object.entries(flags).map(([name, { type, alias = [] }]): [string, Options] => [
    name,
    type === 'string' ? { type, alias, nargs: 1 } : { type, alias },
  ]);
  return Object.fromEntries(options);
}

interface Adapted extends Pick<CommandLine, 'dashed' | 'serverFlags'> {
  readonly words: readonly string[];
}

/**
 * Rewrites the flags for which no setting makes yargs agree with etcdctl, and takes out those of
 * the server. Returns null if the last word is a flag that lacks its value.
 *
 * - `--prefix` becomes `--prefix=true`. Otherwise `get --prefix true` would lose its key.
 * - `--prefix=1` becomes `--prefix=true`. yargs takes every other text for false.
 * - `-wjson` becomes `--write-out=json`.
 * - Unknown flags are rejected here. yargs would take `-1` and `---` for arguments.
 */
function adapt(words: readonly string[], syntax: Syntax): Adapted | null {
  const adapted: string[] = [];
  const serverFlags: string[] = [];
  const rest = [...words];
  for (let word = rest.shift(); word !== undefined; word = rest.shift()) {
    if (word === '--') return { words: [...adapted, word, ...rest], dashed: rest, serverFlags };
    if (word === '-' || !word.startsWith('-')) {
      adapted.push(word);
      continue;
    }
    const { name, isBoolean, isForServer, text } = identify(word, syntax);
    const following = text === undefined && !isBoolean ? rest.shift() : null;
    if (following === undefined) return null;
    if (isForServer) serverFlags.push(`${name}=${text ?? following ?? 'true'}`);
    else if (following !== null) adapted.push(word, following);
    else adapted.push(`${name}=${isBoolean ? booleanOf(text ?? 'true', name) : text}`);
  }
  return { words: adapted, dashed: null, serverFlags };
}

interface FlagWord {
  /** The long form, such as `--write-out`. */
  readonly name: string;
  readonly isBoolean: boolean;
  readonly isForServer: boolean;
  /** The value in the same word. */
  readonly text: string | undefined;
}

/** Finds the flag for a word that begins with `-`. @throws Failure */
function identify(word: string, { flags, isServerBoolean }: Syntax): FlagWord {
  const [, dashes = '', typed = '', text] = /^(--?)([^=]*)(?:=(.*))?$/s.exec(word) ?? [];
  const isShort = dashes === '-';
  const [name, flag] =
    Object.entries(flags).find(([long, { alias }]) =>
      isShort ? alias !== undefined && typed.startsWith(alias) : typed === long,
    ) ?? [];
  const isBoolean = isServerBoolean?.(typed);
  // The parser of the server also gets the unknown flags, and reports them.
  if (isServerBoolean !== undefined && (flag === undefined || isBoolean !== undefined)) {
    return { name: `--${typed}`, isBoolean: isBoolean ?? true, isForServer: true, text };
  }
  if (flag === undefined) {
    const advice = isShort
      ? '; put a key or value that begins with "-" after "--"'
      : didYouMean(typed, Object.keys(flags), '--');
    throw commandError(`unknown flag: ${dashes}${typed}${advice}`);
  }
  return {
    name: `--${name}`,
    isBoolean: flag.type === 'boolean',
    isForServer: false,
    text: isShort && typed.length > 1 ? word.slice(2) : text,
  };
}
