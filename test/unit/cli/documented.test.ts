// Help, completion and the documentation follow from the table of commands.
import assert from 'node:assert/strict';
import { readdirSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { test } from 'node:test';
import { fileURLToPath } from 'node:url';
import { loadAllCommands } from '../../../src/cli/commands/index.js';
import { ExitCode } from '../../../src/cli/failure.js';
import { acceptedFlags } from '../../../src/cli/globals.js';
import { commandHelp, MAX_WIDTH } from '../../../src/cli/help.js';
import { optionFlags } from '../../../src/config/options.js';
import { command } from './in-process.js';

const commands = await loadAllCommands();

const root = fileURLToPath(new URL('../../..', import.meta.url));
const guide = readdirSync(join(root, 'docs', 'how-to'))
  .map((page) => readFileSync(join(root, 'docs', 'how-to', page), 'utf8'))
  .join('\n');
const chapter = readFileSync(join(root, 'docs', 'reference', 'command-line.md'), 'utf8');

/** The text of docs/reference/commands.md. */
async function commandReference(): Promise<string> {
  const chapters = commands.map(async (command) => {
    return (
      `\n## ${command.name}\n\n\`\`\`text\n` +
      `${(await commandHelp(command, {}, MAX_WIDTH)).trimEnd()}\n\`\`\`\n`
    );
  });
  return `# Commands

All commands, as in \`raftkv <command> --help\`. For global flags, see \`raftkv --help\`; for
exit codes and environment variables, [command-line.md](command-line.md); for the flags
of \`raftkv server\`, [config/README.md](../../config/README.md).
${(await Promise.all(chapters)).join('')}`;
}

test('docs/reference/commands.md matches the help of the commands', async () => {
  const file = join(root, 'docs', 'reference', 'commands.md');
  const reference = await commandReference();
  // `npm run rewrite`
  if (process.env['npm_lifecycle_event'] === 'rewrite') writeFileSync(file, reference);
  assert.equal(readFileSync(file, 'utf8'), reference, 'run npm run rewrite');
});

test('prints help for all commands, a group and a command', async () => {
  const help = async (...args: string[]): Promise<string> => (await command(args)).stdout;
  const all = await help();
  for (const definition of commands) {
    assert.ok(all.includes(`raftkv ${definition.name} `), definition.name);
  }
  assert.equal(await help('--help'), all);
  assert.equal(await help('help'), all);
  const group = await help('snapshot', '--help');
  assert.match(group, /raftkv snapshot save +Saves a snapshot/);
  assert.doesNotMatch(group, /raftkv member/);
  const get = await help('get', '--help');
  assert.match(get, /^raftkv get <key> \[range_end\]\n[^]*--prefix [^]*^Examples:\n/m);
  assert.equal(await help('help', 'get'), get);
  assert.match(all, /^Back up and restore:\n {2}raftkv snapshot save /m);
  const server = await help('server', '-help');
  for (const flag of optionFlags) assert.ok(server.includes(`--${flag} `), flag);
});

test('the help fits the terminal, except for its examples', async () => {
  for (const [COLUMNS, width] of [
    ['', 80],
    ['60', 60],
    ['200', MAX_WIDTH],
  ] as const) {
    for (const name of ['', 'member', 'get', 'snapshot restore', 'server']) {
      const { stdout } = await command(['help', ...name.split(' ')], { environment: { COLUMNS } });
      const lines = stdout.replace(/^Examples:\n(.+\n)+/m, '').split('\n');
      assert.deepEqual(
        lines.filter(({ length }) => length > width),
        [],
        `${name} in ${width}`,
      );
    }
  }
});

test('the comment of a wide example stands above its command', async () => {
  const { stdout } = await command(['help', 'watch'], { environment: { COLUMNS: '80' } });
  assert.match(
    stdout,
    /^ {2}# from revision 7 on.*\n {2}raftkv watch --rev 7 --prev-kv greeting$/m,
  );
});

test('the name of a group lists its commands', async () => {
  for (const name of commands
    .map((definition) => definition.name)
    .filter((commandName) => commandName.includes(' '))) {
    const { code, stdout } = await command([name.split(' ')[0] ?? '']);
    assert.ok(code === 0 && stdout.includes(`raftkv ${name} `), name);
  }
  const { stdout } = await command(['--endpoints=h1:2379', 'member', '-w', 'json']);
  assert.match(stdout, /raftkv member list/);
  assert.doesNotMatch(stdout, /raftkv (get|completion)/);
});

test('completes commands, flags and values', async () => {
  for (const [shell, line] of [
    ['bash', /^complete -o bashdefault -o default -F _raftkv_yargs_completions raftkv$/m],
    ['zsh', /^#compdef raftkv$/m],
    ['fish', /^complete -c raftkv -a /m],
  ] as const) {
    assert.match((await command(['completion', shell])).stdout, line);
  }
  assert.equal((await command(['completion', 'tcsh'])).code, ExitCode.badArguments);
  const complete = async (...words: string[]): Promise<string[]> =>
    (await command(['--get-yargs-completions', 'raftkv', ...words])).stdout.trim().split('\n');
  assert.deepEqual(await complete('endpoint', ''), ['health', 'status', 'hashkv']);
  assert.ok((await complete('get', '--pre')).includes('--prefix'));
  assert.ok((await complete('config', 'check', '--data')).includes('--data-dir'));
  assert.deepEqual(await complete('get', 'a', '--write-out', ''), [
    'simple',
    'json',
    'fields',
    'table',
    'yaml',
  ]);
});

test('docs/reference/command-line.md lists exactly the exit codes of the program', () => {
  const documented = [...chapter.matchAll(/^\| (\d+) \|/gm)].map(([, code]) => Number(code));
  assert.deepEqual(
    documented,
    [...new Set(Object.values(ExitCode))].sort((a, b) => a - b),
  );
});

test('docs/reference/command-line.md lists the variables that lock and watch set', () => {
  const folder = join(root, 'src', 'cli', 'commands');
  const sources = readdirSync(folder).map((file) => readFileSync(join(folder, file), 'utf8'));
  const given = sources.flatMap((text) =>
    [...text.matchAll(/\b(ETCD_[A-Z_]+): /g)].map(([, name]) => name),
  );
  const documented = [...chapter.matchAll(/^\| `(ETCD_[A-Z_]+)` \|/gm)].map(([, name]) => name);
  assert.deepEqual([...documented].sort(), [...given].sort());
  assert.ok(documented.length > 0);
});

test('commands and flags in the guides exist', () => {
  const blocks = [...guide.matchAll(/^\$ (raftkv [^#\n]*(?:\\\n[^#\n]*)*)/gm)];
  const words = [...guide.matchAll(/`(raftkv [a-z][^`\n]*)`/g)];
  assert.ok(blocks.length > 20);
  const lines = [...blocks, ...words].flatMap(([, text = '']) => text.split(/ \| (?=raftkv )/));
  for (const line of lines) {
    const found = commands.findLast((definition) =>
      new RegExp(`\\braftkv (--.* )?${definition.name}\\b`).test(line),
    );
    const isGroup = commands.some((definition) =>
      definition.name.startsWith(`${line.slice('raftkv '.length)} `),
    );
    assert.ok(found !== undefined || isGroup || line.startsWith('raftkv completion'), line);
    if (found === undefined || found.hasServerFlags === true) continue;
    const flags = { ...acceptedFlags, ...found.flags };
    for (const [, flag = ''] of line.replace(/&&.*/, '').matchAll(/ --([a-z-]+)/g)) {
      assert.ok(flag in flags, `${line}: --${flag}`);
    }
  }
});
