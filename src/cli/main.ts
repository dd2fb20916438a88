import { didYouMean } from '../config/names.js';
import { type Command, type Globals, nameOf } from './command.js';
import { commands } from './commands/index.js';
import { selectEmbedded } from './embedded.js';
import { badArguments, commandError, ExitCode, explain, Failure } from './failure.js';
import { acceptedFlags, readGlobals } from './globals.js';
import { parseCommandLine } from './parse.js';
import { ignorePipeErrors, note } from './stdio.js';

/** Runs `raftkv` with these arguments, and sets the exit code. */
export async function main(argv: readonly string[]): Promise<void> {
  ignorePipeErrors();
  process.exitCode = await run(argv).catch(report);
}

/** Prints an expected error, and returns the exit code. @throws `thrown` if it is a bug */
function report(thrown: unknown, globals?: Globals): number {
  const failure = explain(thrown, globals);
  if (failure === null) throw thrown;
  note(`Error: ${failure.message}`);
  return failure.exitCode;
}

async function run(argv: readonly string[]): Promise<number> {
  if (argv[0] === '--version') return run(['version', ...argv.slice(1)]);
  // Node.js replaces invalid UTF-8 in arguments with U+FFFD, which would silently change the key.
  const lost = argv.find((word) => word.includes('\uFFFD'));
  if (lost !== undefined) {
    throw badArguments(`${JSON.stringify(lost)} is not valid UTF-8; use etcdctl for a binary key`);
  }
  const isForHelp = /^(help|completion|--get-yargs-completions)$/.test(argv[0] ?? 'help');
  const helpFlags = argv[0] === 'server' ? ['--help', '-h', '-help'] : ['--help', '-h'];
  const flagWords = argv.includes('--') ? argv.slice(0, argv.indexOf('--')) : argv;
  if (isForHelp || flagWords.some((word) => helpFlags.includes(word))) {
    const { showHelp } = await import('./help.js');
    await showHelp(argv);
    return ExitCode.ok;
  }
  const before = parseCommandLine(argv, { flags: acceptedFlags, maxOwnArgs: 1 });
  const words = nameFirst(before.args);
  const [first = '', second = '-'] = words;
  if (second.startsWith('-') && groupOf(first).length > 0) {
    await (await import('./help.js')).showHelp([first]);
    return ExitCode.ok;
  }
  const command = findCommand(words);
  const own = words.slice(nameOf(command).split(' ').length);
  const { maxOwnArgs, hasServerFlags = false } = command;
  const server = hasServerFlags ? await import('../config/flags.js') : undefined;
  const after = parseCommandLine(own, {
    flags: { ...acceptedFlags, ...command.flags },
    maxOwnArgs,
    server,
  });
  const given = new Map([...before.given, ...after.given]);
  const { embeddedDir, line } = await selectEmbedded(command, { ...after, given });
  const globals = await readGlobals(given, hasServerFlags, embeddedDir);
  checkArguments(command, line.args);
  if (globals.format === 'table' && command.hasTable !== true) {
    throw new Failure(
      ExitCode.unsupported,
      'table not supported as output format by this command; use -w json',
    );
  }
  return command.execute(line, globals).then(
    (exitCode) => exitCode ?? ExitCode.ok,
    (thrown: unknown) => report(thrown, globals),
  );
}

/** `endpoint --cluster health` is the same as `endpoint health --cluster`. */
function nameFirst([first = '', ...rest]: readonly string[]): readonly string[] {
  const second = rest.findIndex((word) =>
    commands.some((command) => nameOf(command) === `${first} ${word}`),
  );
  return second < 0 ? [first, ...rest] : [first, ...rest.splice(second, 1), ...rest];
}

/** The commands whose names have two words, and begin with this one. */
function groupOf(first: string): Command[] {
  return commands.filter((command) => nameOf(command).startsWith(`${first} `));
}

/** @throws Failure */
function findCommand(words: readonly string[]): Command {
  const found = commands.find((command) => {
    return nameOf(command)
      .split(' ')
      .every((word, position) => words[position] === word);
  });
  if (found !== undefined) return found;
  const [first = '', second = ''] = words;
  const group = groupOf(first);
  const typed = group.length === 0 ? first : `${first} ${second}`.trim();
  const advice =
    didYouMean(typed, commands.map(nameOf)) ||
    (group.length === 0 ? '; see raftkv --help' : `; use ${group.map(nameOf).join(', ')}`);
  throw commandError(`unknown command "${typed}" for "raftkv"${advice}`);
}

/** @throws Failure unless the number of arguments is the one in `usage` */
function checkArguments({ usage, examples }: Command, args: readonly string[]): void {
  const least = usage.match(/</g)?.length ?? 0;
  const most = usage.endsWith('...]') ? Infinity : least + (usage.match(/\[/g)?.length ?? 0);
  if (args.length >= least && args.length <= most) return;
  const problem = args.length < least ? 'too few arguments' : 'too many arguments';
  throw badArguments(`${problem}: raftkv ${usage}; example: ${examples[0] ?? ''}`);
}
