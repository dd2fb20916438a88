import yargs, { type Argv, type Options } from 'yargs';
import { serverHelp } from '../config/help.js';
import { boolean } from '../config/option.js';
import { options } from '../config/options.js';
import { type Command, nameOf } from './command.js';
import { commands } from './commands/index.js';
import { embeddedFlags } from './embedded.js';
import { badArguments } from './failure.js';
import { globalFlags } from './globals.js';
import { writeOut } from './stdio.js';

const WIDTH = 110;
const SHELLS = ['bash', 'zsh', 'fish'];

/**
 * For `raftkv --help`, `raftkv get --help`, `raftkv help get`, `raftkv completion bash`, and what
 * completion scripts call.
 */
export async function showHelp(argv: readonly string[]): Promise<void> {
  if (/completion/.test(argv[0] ?? '')) return complete(argv);
  const line = ` ${argv.join(' ')} `;
  const command = commands.find((one) => line.includes(` ${nameOf(one)} `));
  if (command !== undefined) {
    await writeOut([nameOf(command) === 'server' ? serverHelp() : await commandHelp(command)]);
    return;
  }
  const group = commands.filter((one) => line.includes(` ${nameOf(one).split(' ')[0]} `));
  let screen = screenFor('<command> [flags]').epilogue(
    'raftkv <command> --help shows the flags of a command.',
  );
  for (const one of group.length > 0 ? group : commands) {
    screen = screen.command(nameOf(one), summaryOf(one));
  }
  if (group.length > 0) {
    await writeOut([`${await screen.getHelp()}\nraftkv --help shows the global flags.\n`]);
    return;
  }
  screen = screen
    .command(
      'completion <shell>',
      'Generates the completion script for bash, zsh or fish: source <(raftkv completion bash)',
    )
    .options(globalFlags)
    .group(
      Object.keys(globalFlags),
      'Global flags, also as environment variables (RAFTKV_ENDPOINTS for --endpoints):',
    )
    .options(embeddedFlags)
    .group(Object.keys(embeddedFlags), 'Global flags for an embedded member on this machine:');
  await writeOut([`${await screen.getHelp()}\n`]);
}

function screenFor(usage: string): Argv {
  return yargs([])
    .scriptName('raftkv')
    .usage(`raftkv ${usage}`)
    .version(false)
    .help(false)
    .parserConfiguration({ 'camel-case-expansion': false })
    .wrap(WIDTH);
}

export async function commandHelp({
  usage,
  description,
  flags = {},
  examples,
}: Command): Promise<string> {
  let screen = screenFor(`${usage}\n\n${description}`)
    .options(flags)
    .group(Object.keys(flags), 'Flags:')
    .epilogue('raftkv --help shows the global flags.');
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

/** yargs would complete short flags with two dashes. */
function completedFlags({ flags, hasServerFlags }: Command): Record<string, Options> {
  const ofServer: Record<string, Options> = Object.fromEntries(
    Object.values(options).map(({ flag, kind, help }) => {
      const choices =
        /^[\w.|-]+$/.test(kind.label) && kind.label.includes('|')
          ? { choices: kind.label.split('|') }
          : {};
      return [flag, { type: kind === boolean ? 'boolean' : 'string', describe: help, ...choices }];
    }),
  );
  const all: Record<string, Options> = {
    ...globalFlags,
    ...embeddedFlags,
    ...(hasServerFlags && ofServer),
    ...flags,
  };
  return Object.fromEntries(
    Object.entries(all).map(([name, flag]) => [name, { ...flag, alias: [] }]),
  );
}
