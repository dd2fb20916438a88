import type { TlsOptions } from '../client/tls-options.js';
import type { Login, Token } from '../client/types.js';
import { badArguments } from './failure.js';
import { type Flags, readFlags, type Values } from './flags.js';
import { type CommandLine, describeEmptyFlag } from './parse.js';

/**
 * What a command declares. Parsing, help, completion and docs/reference/commands.md are derived
 * from it.
 */
export interface Declaration<Declared extends Flags> {
  /**
   * The name and arguments, such as `get <key> [range_end]`. A trailing `...` stands for any number
   * of arguments.
   */
  readonly usage: string;
  /** The help text. Its first sentence is also shown in the list of all commands. */
  readonly description: string;
  readonly flags?: Declared;
  /** Command lines, each with an optional `# comment`. */
  readonly examples: readonly string[];
  /** The command supports -w table. */
  readonly hasTable?: true;
  /** The command supports -w yaml. */
  readonly hasYaml?: true;
  /** Any arguments beyond this many belong to another program, which has its own flags. */
  readonly maxOwnArgs?: number;
  /** The command also accepts the flags of `raftkv server`. */
  readonly hasServerFlags?: true;
  /**
   * The advice to print if no endpoint answers. Set it if the default advice would be misleading
   * for this command.
   */
  readonly unreachableAdvice?: string;
}

/** The flags of a command that declares none. */
export type NoFlags = Record<never, never>;

/** What a command receives. */
export interface Invocation<Declared extends Flags = NoFlags> extends CommandLine {
  readonly flags: Values<Declared>;
  readonly globals: Globals;
}

interface Definition<Declared extends Flags> extends Declaration<Declared> {
  /** Runs the command. Returns the exit code. Returning nothing means exit code 0. */
  run(call: Invocation<Declared>): Promise<number | void>;
}

/** A command of `raftkv`, as `defineCommand` returns it. */
export interface Command extends Declaration<Flags> {
  /** The usage without the arguments, such as `lease revoke`. */
  readonly name: string;
  /** Parses the flag values and runs the command. Returns the exit code, or nothing for 0. */
  execute(line: CommandLine, globals: Globals): Promise<number | void>;
}

/** Creates a command. Its `run` function receives the declared flags as parsed, typed values. */
export function defineCommand<Declared extends Flags = NoFlags>(
  definition: Definition<Declared>,
): Command {
  const declared = definition.flags ?? ({} as Declared);
  return {
    ...definition,
    name: definition.usage.replace(/ [<[].*/, ''),
    execute: async (line, globals) =>
      definition.run({ ...line, flags: readFlags(declared, line.given), globals }),
  };
}

/**
 * Checks a command line, or a line of `txn`, for the traces of unset variables and missing quotes.
 *
 * @throws Failure if a flag is empty, or there are fewer or more arguments than `usage` allows
 */
export function checkCommandLine(
  { usage, examples }: Command,
  { args, given }: Pick<CommandLine, 'args' | 'given'>,
): void {
  for (const [flag, text] of given) {
    if (text === '') throw badArguments(describeEmptyFlag(flag));
  }
  const min = usage.match(/</g)?.length ?? 0;
  const max = usage.endsWith('...]') ? Infinity : min + (usage.match(/\[/g)?.length ?? 0);
  if (args.length >= min && args.length <= max) return;
  const problem = args.length < min ? 'too few arguments' : 'too many arguments';
  throw badArguments(`${problem}: raftkv ${usage}; example: ${examples[0] ?? ''}`);
}

/**
 * Invalid UTF-8 in arguments and in lines of stdin arrives as U+FFFD, which would silently change a
 * binary key.
 *
 * @throws Failure
 */
export function requireUtf8(texts: readonly string[]): void {
  const lost = texts.find((text) => text.includes('\uFFFD'));
  if (lost === undefined) return;
  throw badArguments(`${JSON.stringify(lost)} is not valid UTF-8; use etcdctl for a binary key`);
}

export const FORMATS = ['simple', 'json', 'fields', 'table', 'yaml'] as const;
export type Format = (typeof FORMATS)[number];

/** The global options. */
export interface Globals {
  readonly endpoints: readonly string[];
  /**
   * The data directory of the embedded member that the command uses, or null if it uses none. If
   * set, this directory is also the only entry in `endpoints`.
   */
  readonly embeddedDir: string | null;
  readonly dialTimeoutMs: number;
  readonly commandTimeoutMs: number;
  readonly format: Format;
  /** Print keys and values as \x00 escapes, and IDs in hexadecimal. */
  readonly hex: boolean;
  /** If null, TLS is used only for https endpoints. */
  readonly tls: TlsOptions | null;
  readonly auth?: Login | Token | undefined;
}
