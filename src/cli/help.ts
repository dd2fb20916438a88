import yargs, { type Options } from 'yargs';
import { boolean } from '../config/option.js';
import { optionList } from '../config/options.js';
import { groupBy } from '../lib/group-by.js';
import type { Command } from './command.js';
import { loadAllCommands, loadCommandsByTask } from './commands/index.js';
import { embeddedFlags } from './embedded.js';
import { badArguments } from './failure.js';
import { globalFlags } from './globals.js';
import { terminalColumns, writeLine } from './output.js';

/** The help is as wide as the terminal, within these limits. */
const MIN_WIDTH = 40;
export const MAX_WIDTH = 110;
/** The width if the output is not a terminal, as in `raftkv --help | less`. */
const DEFAULT_WIDTH = 80;
const GLOBAL_FLAGS_HINT = 'raftkv --help shows the global flags.';
const SHELLS = ['bash', 'zsh', 'fish'];

/**
 * Handles `raftkv --help`, `raftkv get --help`, `raftkv help get`, `raftkv completion bash`, and
 * the calls that completion scripts make.
 */
export async function showHelp(argv: readonly string[]): Promise<void> {
  if (/completion/.test(argv[0] ?? '')) await complete(argv);
  else await writeLine(await helpText(argv));
}

function groupByFirstWord(commands: readonly Command[]): Map<string, Command[]> {
  return groupBy(commands, ({ name }) => name.replace(/ .*/, ''));
}

async function helpText(argv: readonly string[]): Promise<string> {
  const commandsByTask = await loadCommandsByTask();
  const commands = Object.values(commandsByTask).flat();
  const command = commands.find(({ name }) => ` ${argv.join(' ')} `.includes(` ${name} `));
  if (command) return commandHelp(command, command.name === 'server' ? serverFlags : {});
  const groups = groupByFirstWord(commands);
  const group = argv.map((word) => groups.get(word)).find(Boolean);
  const parts = ['raftkv <command> [flags]'];
  for (const [task, members] of Object.entries(group ? { Commands: group } : commandsByTask)) {
    // The help groups the commands by task, but yargs supports only one list of commands per help
    // screen. So we render a separate screen for each task, and join the screens.
    const list = newScreen();
    for (const subcommand of members) list.command(subcommand.name, summarize(subcommand));
    parts.push((await list.getHelp()).replace(/^.*?(?=:\n)/s, task));
  }
  parts.push(group ? GLOBAL_FLAGS_HINT : await globalFlagsHelp());
  return `${parts.join('\n\n')}\nraftkv <command> --help shows the flags of a command.`;
}

function globalFlagsHelp(): Promise<string> {
  return newScreen()
    .options(globalFlags)
    .group(
      Object.keys(globalFlags),
      'Global flags (each can also be set by an environment variable, such as RAFTKV_ENDPOINTS):',
    )
    .options(embeddedFlags)
    .group(Object.keys(embeddedFlags), 'Global flags for an embedded member on this machine:')
    .epilogue('To enable tab completion (bash, zsh or fish): source <(raftkv completion bash)')
    .getHelp();
}

function screenWidth(): number {
  return Math.max(MIN_WIDTH, Math.min(terminalColumns() ?? DEFAULT_WIDTH, MAX_WIDTH));
}

function newScreen(argv: readonly string[] = []) {
  return yargs(argv)
    .scriptName('raftkv')
    .version(false)
    .locale('en')
    .help(false)
    .parserConfiguration({ 'camel-case-expansion': false })
    .wrap(screenWidth());
}

/**
 * @param moreFlags additional flags to list after the command's own flags. Each must have a
 *   `group`, which is the heading that it is listed under
 */
export async function commandHelp(
  { usage, description, flags = {}, examples }: Command,
  moreFlags: Record<string, Options> = {},
  width = screenWidth(),
): Promise<string> {
  const help = await newScreen()
    .wrap(width)
    .usage(`raftkv ${usage}\n\n${description}`)
    .options(flags)
    .group(Object.keys(flags), 'Flags:')
    .options(moreFlags)
    .getHelp();
  // Append the examples here, because yargs would wrap long ones, and a wrapped command cannot be
  // pasted into a shell. If an example is too wide, only its comment moves to the line above.
  const lines = examples
    .map((example) => `  ${example}`)
    .map((line) => (line.length > width ? line.replace(/^(.*)( {2}# .*)$/, '$2\n$1') : line));
  return `${help.trimEnd()}\n\nExamples:\n${lines.join('\n')}\n\n${GLOBAL_FLAGS_HINT}`;
}

function summarize({ description }: Command): string {
  return description.replace(/\.( [\s\S]*)?$/, '');
}

/**
 * Prints a shell completion script, or the completions that such a script asks for. yargs generates
 * both, so this function registers all commands and flags with yargs.
 *
 * @throws Failure
 */
async function complete(argv: readonly string[]): Promise<void> {
  const [first = '', shell = ''] = argv;
  const isScript = first === 'completion';
  if (isScript && !SHELLS.includes(shell)) {
    throw badArguments(`completion: expected one of ${SHELLS.join(', ')}, found "${shell}"`);
  }
  if (shell === 'fish') {
    return writeLine(
      "complete -c raftkv -a '(SHELL=fish raftkv --get-yargs-completions (commandline -opc) " +
        "(commandline -ct))'",
    );
  }
  // yargs uses the variable SHELL to decide which shell to write the script for.
  if (isScript) process.env['SHELL'] = shell;
  const cli = newScreen(argv).exitProcess(false).completion('completion', false);
  for (const [word, members] of groupByFirstWord(await loadAllCommands())) {
    cli.command(word, '', (group) => {
      for (const command of members) {
        const [, second] = command.name.split(' ');
        if (second === undefined) group.options(completedFlags(command));
        else group.command(second, summarize(command), completedFlags(command));
      }
    });
  }
  if (isScript) cli.showCompletionScript();
  else await cli.parseAsync();
}

/** The options of `raftkv server`, declared for yargs. */
const serverFlags = Object.fromEntries(
  optionList.map(({ flag, group, kind, help, defaultText }) => {
    const option: Options = { group: `${group}:`, describe: help };
    if (defaultText) option.defaultDescription = defaultText;
    if (kind === boolean) option.type = 'boolean';
    else if (/^[\w.-]+(\|[\w.-]+)+$/.test(kind.label)) option.choices = kind.label.split('|');
    else option.describe = `${help} [${kind.label}]`;
    return [flag, option];
  }),
);

/**
 * The flags that shell completion offers for a command. Their one-letter aliases are omitted,
 * because yargs would offer them with two dashes.
 */
function completedFlags({ flags, hasServerFlags }: Command): Record<string, Options> {
  const all = { ...globalFlags, ...embeddedFlags, ...(hasServerFlags && serverFlags), ...flags };
  return Object.fromEntries(
    Object.entries(all).map(([name, flag]) => [name, { ...flag, alias: [] }]),
  );
}
