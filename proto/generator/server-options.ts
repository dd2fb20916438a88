// Writes the type of the option `server` of `startNode`, from the options in src/config/groups.
import { join } from 'node:path';
import { optionList } from '../../src/config/options.js';
import { SERVER_KEYS } from '../../src/embed/node-options.js';
import { header, writeFolder } from './files.js';

/** The types for the labels of `Kind`, except for choices. */
const TYPES: Readonly<Record<string, string>> = {
  'true|false': 'boolean',
  number: 'number',
  duration: 'string | number',
  milliseconds: 'string | number',
  size: 'string | number',
  URLs: 'string | readonly string[]',
  'one,two,...': 'string | readonly string[]',
  'path|URL': 'string',
};

function typeOf(label: string): string {
  const isChoice = /^[\w.-]+(\|[\w.-]+)+$/.test(label);
  return TYPES[label] ?? (isChoice ? `'${label.replaceAll('|', "' | '")}'` : 'string');
}

function docComment(text: string): string {
  const line = `  /** ${text} */\n`;
  if (line.length <= 100) return line;
  return `  /**\n${text.replace(/(.{1,95})( |$)/g, '   * $1\n')}   */\n`;
}

export function generate(root: string): void {
  const properties = optionList
    .filter(({ flag }) => SERVER_KEYS.has(flag))
    .map(({ flag, kind, defaultText, help }) => {
      const comment = docComment(defaultText ? `${help} Default: \`${defaultText}\`.` : help);
      const name = flag.includes('-') ? `'${flag}'` : flag;
      return `${comment}  readonly ${name}?: ${typeOf(kind.label)} | undefined;\n`;
    });
  const code = `${header(' from src/config/groups')}
/** The options of \`raftkv server\` that {@link NodeOptions.server} accepts. */
export interface ServerOptions {
${properties.join('')}}
`;
  writeFolder(join(root, 'src/embed/generated'), new Map([['server-options.ts', code]]));
}
