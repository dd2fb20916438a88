import type { Option } from './option.js';
import { groups } from './options.js';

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

/** The lines of all options, in the order of the help. */
export function inGroups(
  heading: (group: string) => string[],
  lines: (option: Option<unknown>) => string[],
): string[] {
  return Object.entries(groups).flatMap(([group, members]) => [
    ...heading(group),
    ...Object.values<Option<unknown>>(members).flatMap(lines),
  ]);
}
