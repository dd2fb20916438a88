import { didYouMean } from '../config/names.js';
import { checkCommandLine, type Globals, requireUtf8 } from './command.js';
import { loadAllCommands, loadCommandsFor } from './commands/index.js';
import { explain } from './connect.js';
import { selectEmbedded } from './embedded.js';
import { commandError, ExitCode, Failure } from './failure.js';
import { toggle } from './flags.js';
import { acceptedFlags, readGlobals } from './globals.js';
import { ignorePipeErrors, note } from './output.js';
import { mergeFlags, parseCommandLine } from './parse.js';
import { hidePasswords } from './process-title.js';

/** Runs `raftkv` with these arguments, and sets the exit code. */
export async function main(argv: readonly string[]): Promise<void> {
  hidePasswords(argv);
  ignorePipeErrors();
  process.exitCode = (await run(argv).catch(report)) ?? ExitCode.ok;
}

/** Prints an expected error, and returns the exit code. Rethrows any unexpected error. */
function report(thrown: unknown, globals?: Globals, unreachableAdvice?: string): number {
  const failure = explain(thrown, globals, unreachableAdvice);
  if (failure === null) throw thrown;
  note(`Error: ${failure.message}`);
  return failure.exitCode;
}

async function showHelp(argv: readonly string[]): Promise<void> {
  await (await import('./help.js')).showHelp(argv);
}

/** Runs the command that `argv` names. Returns its exit code, or nothing if the code is 0. */
async function run(argv: readonly string[]): Promise<number | void> {
  if (argv[0] === '--version') return run(['version', ...argv.slice(1)]);
  requireUtf8(argv);
  const isForHelp = /^(help|completion|--get-yargs-completions)$/.test(argv[0] ?? 'help');
  if (isForHelp || (argv[0] === 'server' && argv.includes('-help'))) return showHelp(argv);

  const flags = { ...acceptedFlags, help: { ...toggle('show the help'), alias: 'h' } };
  const before = parseCommandLine(argv, { flags, maxOwnArgs: 1 });
  if (before.given.has('help')) return showHelp(argv);
  const [first = '', ...rest] = before.args;
  const commands = await loadCommandsFor(first);
  const names = commands.map(({ name }) => name);
  // Flags may come between the two words of a command name, as in `endpoint --cluster health`.
  const position = rest.findIndex((word) => names.includes(`${first} ${word}`));
  const typed = position < 0 ? first : `${first} ${rest[position]}`;
  const command = commands.find(({ name }) => name === typed);
  if (command === undefined) return suggestCommands(first, rest[0]);

  const { maxOwnArgs, hasServerFlags = false } = command;
  const after = parseCommandLine(position < 0 ? rest : rest.toSpliced(position, 1), {
    flags: { ...flags, ...command.flags },
    maxOwnArgs,
    server: hasServerFlags ? await import('../config/flags.js') : undefined,
  });
  if (after.given.has('help')) return showHelp([command.name]);
  const given = mergeFlags([...before.given, ...after.given]);
  checkCommandLine(command, { args: after.args, given });
  const { embeddedDir, line } = await selectEmbedded(command, { ...after, given });
  const globals = await readGlobals(given, hasServerFlags, embeddedDir);
  const { format } = globals;
  if ((format === 'table' && !command.hasTable) || (format === 'yaml' && !command.hasYaml)) {
    throw new Failure(
      ExitCode.unsupported,
      `${format} not supported as output format by this command; use -w json`,
    );
  }
  return command
    .execute(line, globals)
    .catch((thrown: unknown) => report(thrown, globals, command.unreachableAdvice));
}

/** The commands that do what other programs call by these names. */
const SYNONYMS = new Map([
  ['backup', 'snapshot save'],
  ['delete', 'del'],
  ['rm', 'del'],
  ['set', 'put'],
  ['list', 'get "" --prefix --keys-only'],
  ['ls', 'get "" --prefix --keys-only'],
  ['members', 'member list'],
  ['start', 'server'],
]);

/** Lists the commands of a group such as `member`. @throws Failure if the words name no group */
async function suggestCommands(first: string, second = '-'): Promise<void> {
  const names = (await loadAllCommands()).map(({ name }) => name);
  const group = names.filter((name) => name.startsWith(`${first} `));
  if (group.length > 0 && second.startsWith('-')) return showHelp([first]);
  const typed = group.length > 0 ? `${first} ${second}` : first;
  const otherwise = group.length > 0 ? `; use ${group.join(', ')}` : '; see raftkv --help';
  // The user may have left out the group, as in `raftkv restore`.
  const meant =
    SYNONYMS.get(typed) ?? names.filter((name) => name.endsWith(` ${typed}`)).join(' or ');
  const advice = meant ? `; did you mean ${meant}?` : didYouMean(typed, names) || otherwise;
  throw commandError(`unknown command "${typed}" for "raftkv"${advice}`);
}
