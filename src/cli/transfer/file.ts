/* Reads the file of an import, and writes the lines of an export. */
import type { Readable } from 'node:stream';
import { decodeExactly, decodeText } from '../../lib/decode-text.js';
import { ExitCode, Failure } from '../failure.js';
import { readAtMost } from '../stdin.js';
import { EntryCollector, type FileEntry, MAX_IMPORT_BYTES, quoted, textOf } from './entries.js';

const MIB = 1024 * 1024;
/** The parser of YAML needs much more time and memory than that of JSON. */
const MAX_YAML_BYTES = 8 * MIB;
/** YAML's limit for a key that stands in front of its colon. */
const MAX_IMPLICIT_KEY = 1024;
/** What needs no quotes in YAML. */
const PLAIN = /^[\w/][\w./@+-]*$/;
/** What a literal block of YAML cannot hold, or an editor would remove from it. */
const UNFIT_FOR_BLOCK = /^\s|[^\S\n](?:\n|$)|\n\n$|[^\P{C}\n\t]|[\u2028\u2029]/u;

export const FILE_FORMATS = ['json', 'yaml'] as const;
export type FileFormat = (typeof FILE_FORMATS)[number];

/**
 * Reads and checks a whole file, and returns its entries in the order of their keys.
 * @param name the name of the file, for errors
 * @throws Failure
 */
export async function readEntries(
  name: string,
  input: Readable,
  format: FileFormat,
): Promise<FileEntry[]> {
  const maxBytes = format === 'yaml' ? MAX_YAML_BYTES : MAX_IMPORT_BYTES;
  const bytes = await readAtMost(input, maxBytes);
  if (bytes === null) {
    const advice = format === 'yaml' ? 'split it by prefix, or use JSON' : 'split it by prefix';
    throw new Failure(
      ExitCode.invalidInput,
      `${name} has more than ${maxBytes / MIB} MiB; ${advice}`,
    );
  }
  const entries = new EntryCollector(name);
  const text = decode(bytes, entries);
  if (text.trim() === '') entries.fail('it is empty; write {} if there are no keys');
  if (format === 'yaml') (await import('./yaml.js')).collectYaml(text, name, entries);
  else await collectJson(text, entries);
  return entries.finish();
}

function decode(bytes: Buffer, entries: EntryCollector): string {
  try {
    return decodeExactly(bytes);
  } catch {
    const [valid = ''] = decodeText(bytes).split('\ufffd', 1);
    return entries.fail('the text is not UTF-8; save the file as UTF-8', valid.split('\n').length);
  }
}

async function collectJson(json: string, entries: EntryCollector): Promise<void> {
  // JSON.parse would hide duplicate keys, round numbers, and not always tell where an error is.
  const { visit, printParseErrorCode } = await import('jsonc-parser');
  if (!/^\s*[{[]/.test(json)) entries.fail('expected a JSON object; for YAML, add --format yaml');
  visit(
    json,
    {
      onObjectBegin: () => entries.beginMapping(),
      onObjectEnd: () => entries.endMapping(),
      onArrayBegin: () => entries.refuseList(),
      onObjectProperty: (property, _offset, _length, line) => entries.name(property, line + 1),
      onLiteralValue(value: unknown, offset, length) {
        if (value === null) entries.refuse('null', 'write "" for an empty value, or omit the key');
        entries.value(typeof value === 'string' ? value : json.slice(offset, offset + length));
      },
      onError(code, _offset, _length, line, column) {
        const words = printParseErrorCode(code)
          .replace(/\B[A-Z]/g, ' $&')
          .toLowerCase();
        entries.fail(`invalid JSON at column ${column + 1}: ${words}`, line + 1);
      },
    },
    { disallowComments: true },
  );
}

/** How an export is laid out. Each format writes `{}` if there are no keys. */
interface Layout {
  entry(key: Buffer, value: Buffer, isFirst: boolean): string;
  readonly end: string;
}

export const LAYOUTS: Readonly<Record<FileFormat, Layout>> = {
  json: {
    entry: (key, value, isFirst) => `${isFirst ? '{' : ','}\n  ${quoted(key)}: ${quoted(value)}`,
    end: '\n}\n',
  },
  yaml: {
    entry(key, value) {
      const name = yamlScalar(key);
      const start = name.length < MAX_IMPLICIT_KEY ? name : `? ${name}\n`;
      return `${start}: ${yamlBlock(textOf(value)) ?? yamlScalar(value)}\n`;
    },
    end: '',
  },
};

function yamlScalar(bytes: Buffer): string {
  const text = bytes.toString();
  return PLAIN.test(text) ? text : quoted(bytes);
}

function yamlBlock(text: string): string | undefined {
  if (!text.trimEnd().includes('\n') || UNFIT_FOR_BLOCK.test(text)) return undefined;
  return `${text.endsWith('\n') ? '|' : '|-'}\n${text.trimEnd().replace(/^(?=.)/gm, '  ')}`;
}
