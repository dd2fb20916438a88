import yargs, { type Argv, type Options } from 'yargs';
import { boolean, type Option } from '../config/option.js';
import { groups, options } from '../config/options.js';
import { type Command, nameOf } from './command.js';
import { commands, commandsByTask } from './commands/index.js';
import { embeddedFlags } from './embedded.js';
import { badArguments } from './failure.js';
import { globalFlags } from './globals.js';
import { writeOut } from './stdio.js';

const WIDTH = 110;
const GLOBAL_FLAGS_HINT = 'raftkv --help shows the global flags.';
const SHELLS = ['bash', 'zsh', 'fish'];

/**
 * For `raftkv --help`, `raftkv get --help`, `raftkv help get`, `raftkv completion bash`, and what
 * completion scripts call.
 */
export async function showHelp(argv: readonly string[]): Promise<void> {
  if (/completion/.test(argv[0] ?? '')) await complete(argv);
  else await writeOut([await helpText(argv)]);
}

async function helpText(argv: readonly string[]): Promise<string> {
  const line = ` ${argv.join(' ')} `;
  const command = commands.find((one) => line.includes(` ${nameOf(one)} `));
  if (command !== undefined) {
    return commandHelp(command, nameOf(command) === 'server' ? groups : {});
  }
  const group = commands.filter((one) => line.includes(` ${nameOf(one).split(' ')[0]} `));
  const parts = ['raftkv <command> [flags]'];
  const tasks = group.length > 0 ? { Commands: group } : commandsByTask;
  for (const [task, members] of Object.entries(tasks)) {
    // yargs supports only one list of commands, so each task is rendered as a separate help screen.
    const list = newScreen();
    for (const one of members) list.command(nameOf(one), summaryOf(one));
    parts.push((await list.getHelp()).replace(/^.*?(?=:\n)/s, task));
  }
  parts.push(group.length > 0 ? GLOBAL_FLAGS_HINT : await globalFlagsHelp());
  return `${parts.join('\n\n')}\nraftkv <command> --help shows the flags of a command.\n`;
}

function globalFlagsHelp(): Promise<string> {
  return newScreen()
    .options(globalFlags)
    .group(
      Object.keys(globalFlags),
      'Global flags, also as environment variables (RAFTKV_ENDPOINTS for --endpoints):',
    )
    .options(embeddedFlags)
    .group(Object.keys(embeddedFlags), 'Global flags for an embedded member on this machine:')
    .epilogue('To complete commands in bash, zsh or fish: source <(raftkv completion bash)')
    .getHelp();
}

function newScreen(): Argv {
  return yargs([])
    .scriptName('raftkv')
    .version(false)
    .help(false)
    .parserConfiguration({ 'camel-case-expansion': false })
    .wrap(WIDTH);
}

/** @param serverGroups the flags of the server that the help lists, by subject */
export async function commandHelp(
  { usage, description, flags = {}, examples }: Command,
  serverGroups: Readonly<Record<string, Record<string, Option<unknown>>>> = {},
): Promise<string> {
  let screen = newScreen()
    .usage(`raftkv ${usage}\n\n${description}`)
    .options(flags)
    .group(Object.keys(flags), 'Flags:')
    .epilogue(GLOBAL_FLAGS_HINT);
  for (const [subject, members] of Object.entries(serverGroups)) {
    const declared = declareServerFlags(members);
    screen = screen.options(declared).group(Object.keys(declared), `${subject}:`);
  }
  for (const example of examples) {
    const [line = '', comment = ''] = example.split(/ +# /);
    screen = screen.example(line, comment);
  }
  return `${await screen.getHelp()}\n`;
}

function summaryOf({ description }: Command): string {
  return description.replace(/\.( [\s\S]*)?$/, '');
}

/** Defines all commands and flags in yargs, which completes them. @throws Failure */
async function complete(argv: readonly string[]): Promise<void> {
  const [first = '', shell = ''] = argv;
  const isScript = first === 'completion';
  if (isScript && !SHELLS.includes(shell)) {
    throw badArguments(`completion: expected one of ${SHELLS.join(', ')}, found "${shell}"`);
  }
  if (shell === 'fish') {
    await writeOut([
      "complete -c raftkv -a '(SHELL=fish raftkv --get-yargs-completions (commandline -opc) " +
        "(commandline -ct))'\n",
    ]);
    return;
  }
  // yargs reads the shell from the environment.
  if (isScript) process.env['SHELL'] = shell;
  let cli = yargs([...argv])
    .scriptName('raftkv')
    .version(false)
    .help(false)
    .exitProcess(false)
    .completion('completion', false);
  for (const name of new Set(commands.map((command) => nameOf(command).split(' ')[0] ?? ''))) {
    cli = cli.command(name, '', (group) => {
      for (const command of commands.filter((one) => nameOf(one).split(' ')[0] === name)) {
        const [, second] = nameOf(command).split(' ');
        if (second === undefined) {
          group.options(completedFlags(command));
        } else {
          group.command(second, summaryOf(command), (own) => own.options(completedFlags(command)));
        }
      }
      return group;
    });
  }
  if (isScript) cli.showCompletionScript();
  else await cli.parseAsync();
}

function declareServerFlags(members: Record<string, Option<unknown>>): Record<string, Options> {
  const declared = Object.values(members).map(({ flag, kind, help, defaultText }) => {
    const option: Options = defaultText ? { defaultDescription: defaultText } : {};
    option.describe = help;
    if (kind === boolean) option.type = 'boolean';
    else if (/^[\w.-]+(\|[\w.-]+)+$/.test(kind.label)) option.choices = kind.label.split('|');
    else option.describe = `${help} [${kind.label}]`;
    return [flag, option] as const;
  });
  return Object.fromEntries(declared);
}

/** Omits the aliases, because yargs would complete short flags with two dashes. */
function completedFlags({ flags, hasServerFlags }: Command): Record<string, Options> {
  const all: Record<string, Options> = {
    ...globalFlags,
    ...embeddedFlags,
    ...(hasServerFlags && declareServerFlags(options)),
    ...flags,
  };
  return Object.fromEntries(
    Object.entries(all).map(([name, flag]) => [name, { ...flag, alias: [] }]),
  );
}
