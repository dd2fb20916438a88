import type { Option } from './option.js';
import { environmentName, groups, optionKeys, options } from './options.js';

/** The table of all options in config/README.md. */
export function optionReference(): string {
  const rows = optionKeys.map((key) => {
    const { flag, kind, defaultText, help } = options[key];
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

/** The text of config/raftkv.example.yaml: every key with its default, commented out. */
export function exampleFile(): string {
  return [
    '# All options of `raftkv server` with their defaults. Uncomment the options to change.',
    '#',
    '#   raftkv server --config-file raftkv.yaml',
    '#',
    `# Flags (--name) override environment variables (${environmentName('name')}), ` +
      'which override this file. The file can also be JSON.',
    ...inGroups(
      (group) => ['', `# ---- ${group} ----`],
      ({ flag, defaultText, help }) => [
        '',
        `# ${help}`,
        `# ${flag}: ${yamlOf(defaultText)}`.trimEnd(),
      ],
    ),
    '',
  ].join('\n');
}

function yamlOf(defaultText: string | null): string {
  if (defaultText === null) return '';
  return /^$|\{/.test(defaultText) ? `'${defaultText}'` : defaultText;
}

/** The output of `raftkv server --help`. */
export function serverHelp(): string {
  return [
    'raftkv server [flags]',
    '',
    'Runs a member of a cluster. Without flags, ' +
      'it starts a single-member cluster on localhost:2379.',
    'Every flag can also be set as an environment variable (RAFTKV_NAME for --name) or in ' +
      '--config-file.',
    'Flags override environment variables, which override the file.',
    ...inGroups(
      (group) => ['', `${group}:`],
      ({ flag, kind, defaultText, help }) => [
        `  --${flag} ${kind.label}${defaultText ? `  [${defaultText}]` : ''}`,
        `      ${help}`,
      ],
    ),
    '',
    'Also:',
    '  --config-file PATH',
    '      Path to a YAML or JSON file with the flags above as keys (RAFTKV_CONFIG_FILE).',
    '  --help, --version',
    '',
    'Examples:',
    '  raftkv server',
    '  raftkv server --config-file config/n1.yaml',
    '  raftkv server --name n1 --data-dir /var/lib/raftkv \\',
    '    --listen-peer-urls http://0.0.0.0:2380 --initial-advertise-peer-urls http://h1:2380 \\',
    '    --listen-client-urls http://0.0.0.0:2379 --advertise-client-urls http://h1:2379 \\',
    '    --initial-cluster n1=http://h1:2380,n2=http://h2:2380,n3=http://h3:2380',
    '',
  ].join('\n');
}

function inGroups(
  heading: (group: string) => string[],
  lines: (option: Option<unknown>) => string[],
): string[] {
  return Object.entries(groups).flatMap(([group, members]) => [
    ...heading(group),
    ...Object.values<Option<unknown>>(members).flatMap(lines),
  ]);
}
