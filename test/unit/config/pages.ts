// The files that are generated from the table of options.
import { environmentName, optionList } from '../../../src/config/options.js';
import { IGNORED, REJECTED } from '../../../src/config/unsupported.js';
import { groupBy } from '../../../src/lib/group-by.js';

/** The table of all options in config/README.md. */
export function optionReference(): string {
  const rows = optionList.map(({ flag, kind, defaultText, help }) => {
    return (
      `| \`${flag}\` | ${kind.label.replaceAll('|', ' \\| ')} | ` +
      `${defaultText ? `\`${defaultText}\`` : ''} | ${help.replaceAll('<', '&lt;')} |\n`
    );
  });
  return [
    '| Flag and key | Value | Default | Description |\n| --- | --- | --- | --- |\n',
    ...rows,
  ].join('');
}

/** The text of config/raftkv.example.yaml: every key with its default. A file must set one. */
export function exampleFile(): string {
  return [
    '# All options of `raftkv server` with their defaults. Uncomment the options to change.',
    '#',
    '#   raftkv server --config-file raftkv.yaml',
    '#',
    `# Flags (--name) override environment variables (${environmentName('name')}), ` +
      'which override this file. The file can also be JSON.',
    ...[...groupBy(optionList, ({ group }) => group)].flatMap(([group, members]) => [
      `\n# ---- ${group} ----`,
      ...members.map(({ flag, defaultText, help }) =>
        `\n# ${help}\n${flag === 'log-level' ? '' : '# '}${flag}: ${yamlOf(defaultText)}`.trimEnd(),
      ),
    ]),
    '',
  ].join('\n');
}

function yamlOf(defaultText: string | null): string {
  if (defaultText === null) return '';
  return /^$|\{/.test(defaultText) ? `'${defaultText}'` : defaultText;
}

/** The table of the flags of etcd that raftkv lacks, in config/README.md. */
export function unsupportedReference(): string {
  const rows = (table: typeof IGNORED, result: string) =>
    table.map(
      ([flags, reason]) => `| \`${flags.replaceAll(' ', '`, `')}\` | ${result} | ${reason} |\n`,
    );
  return [
    '| Flag of etcd | In raftkv | Reason |\n| --- | --- | --- |\n',
    ...rows(IGNORED, 'ignored'),
    ...rows(REJECTED, 'rejected, unless it is off'),
  ].join('');
}
