import { isAlias, isCollection, isNode, parseDocument, visit } from 'yaml';
import {
  type Bytes,
  decodeText,
  encodeText,
  fromHexDigits,
  shorten,
  toHexDigits,
} from './bytes.js';

export const FORMATS = ['text', 'JSON', 'YAML', 'hex'] as const;
export type Format = (typeof FORMATS)[number];

/** Values above this size are not parsed, so that the page stays responsive. */
const MAX_PARSED = 256 * 1024;
/** YAML has a lower limit, because its parser is much slower than the JSON parser. */
const MAX_PARSED_YAML = 64 * 1024;
/**
 * The maximum length of JSON after indentation. Indentation can make deeply nested JSON arbitrarily
 * large, so JSON that would exceed this length is shown unformatted.
 */
const MAX_LAID_OUT = 1024 * 1024;
const MAX_SUMMARY = 200;

/**
 * Decodes a value for editing, or returns null if the value would not survive unchanged in a text
 * field. A text field turns all line endings into `\n`, so the original endings can be restored
 * only if they are all of the same kind.
 */
function editableText(value: Bytes): string | null {
  const text = decodeText(value);
  if (text === null || !text.includes('\r')) return text;
  return /\r(?!\n)|(?<!\r)\n/.test(text) ? null : text;
}

/** Decodes a value as text, or returns null if the value is better shown in hexadecimal. */
function readableText(value: Bytes): string | null {
  return value.includes('\0') ? null : editableText(value);
}

/**
 * Returns the start of a value, to be shown in lists. Only the first bytes are decoded, so this is
 * fast even for a large value.
 */
export function summarize(value: Bytes): string {
  // A character takes up to four bytes. Do not cut inside a character or a line ending.
  const start = value.slice(0, 4 * (MAX_SUMMARY + 2));
  const whole = start === value ? value : start.replace(/(\r|[\xc0-\xff][\x80-\xbf]{0,3})$/, '');
  return shorten(readableText(whole) ?? toHex(start), MAX_SUMMARY);
}

/** Never throws. Anything that the parsers cannot read is treated as text. */
export function detectFormat(value: Bytes): Format {
  const text = readableText(value);
  if (text === null) return 'hex';
  if (text.length > MAX_PARSED) return 'text';
  if (/^\s*[[{]/.test(text) && isJson(text)) return 'JSON';
  return /^(---\s|[\w."'-]+:(\s|$)|- )/m.test(text) && text.includes('\n') && isYaml(text)
    ? 'YAML'
    : 'text';
}

/**
 * The value as the user sees and edits it. `read` returns the bytes of the edited text, or throws
 * if the text is invalid.
 */
export interface Presentation {
  readonly text: string;
  readonly read: (text: string) => Bytes;
}

export function present(value: Bytes, format: Format): Presentation {
  const text = editableText(value);
  if (format === 'hex' || text === null) return { text: toHex(value), read: fromHex };
  if (!text.includes('\r')) return presentText(text, format);
  const { text: shown, read } = presentText(text.replaceAll('\r\n', '\n'), format);
  return { text: shown, read: (edited) => read(edited).replaceAll('\n', '\r\n') };
}

function presentText(text: string, format: Format): Presentation {
  if (format === 'YAML') return { text, read: readYaml };
  if (format === 'text') return { text, read: encodeText };
  // If the JSON has no white space, indent it for display, and remove the white space when saving.
  if (text.length <= MAX_LAID_OUT && isJson(text) && layOut(text, '') === text) {
    const indented = layOut(text, '  ', MAX_LAID_OUT);
    const read = (edited: string) => encodeText(layOut(checkJson(edited), ''));
    if (indented.length <= MAX_LAID_OUT) return { text: indented, read };
  }
  return { text, read: (edited) => encodeText(checkJson(edited)) };
}

function isJson(text: string): boolean {
  try {
    JSON.parse(text);
    return true;
  } catch {
    return false;
  }
}

function checkJson(text: string): string {
  try {
    JSON.parse(text);
  } catch (error) {
    throw new Error(`This is not valid JSON: ${(error as Error).message}`, { cause: error });
  }
  return text;
}

/**
 * Checks whether the text is a YAML map or list. It does not convert the document to a JavaScript
 * value, because aliases and nested keys can make that value arbitrarily large.
 */
function isYaml(text: string): boolean {
  if (text.length > MAX_PARSED_YAML) return false;
  try {
    const document = parseDocument(text, { uniqueKeys: false, prettyErrors: false });
    if (document.errors.length > 0 || !isCollection(document.contents)) return false;
    const anchors = new Set<string>();
    let hasUnknownAlias = false;
    visit(document, (_key, node) => {
      if (isAlias(node)) hasUnknownAlias ||= !anchors.has(node.source);
      else if (isNode(node) && node.anchor !== undefined) anchors.add(node.anchor);
    });
    return !hasUnknownAlias;
  } catch {
    return false; // nested too deeply for the stack
  }
}

function readYaml(text: string): Bytes {
  const [error] = parseDocument(text).errors;
  if (error) throw new Error(`This is not valid YAML: ${error.message}`);
  return encodeText(text);
}

/**
 * Matches one JSON token: a string, a number, a word such as `true`, or a punctuation character.
 */
const TOKEN = /"(?:[^"\\]|\\.)*"|[^\s{}[\],:"]+|[{}[\],:]/g;

/**
 * Formats valid JSON. This does not use JSON.parse and JSON.stringify, because they would round
 * large numbers and reorder numeric keys.
 *
 * @param indent if empty, everything goes on one line without spaces
 * @param maxLength formatting stops as soon as the result exceeds this length
 */
export function layOut(json: string, indent: string, maxLength = Infinity): string {
  let depth = 0;
  let previous = '';
  let text = '';
  const newLine = () => (indent === '' ? '' : `\n${indent.repeat(depth)}`);
  for (const [token] of json.matchAll(TOKEN)) {
    const opened = previous === '{' || previous === '[';
    if (token === '}' || token === ']') {
      depth--;
      text += (opened ? '' : newLine()) + token;
    } else {
      if (opened || previous === ',') text += newLine();
      text += token === ':' && indent !== '' ? ': ' : token;
      if (token === '{' || token === '[') depth++;
    }
    if (text.length > maxLength) break;
    previous = token;
  }
  return text;
}

/** Two digits per byte, 16 bytes per line. */
function toHex(value: Bytes): string {
  const lines = value.match(/.{1,16}/gs) ?? [];
  return lines.map((line) => Array.from(line, toHexDigits).join(' ')).join('\n');
}

function fromHex(text: string): Bytes {
  const digits = text.replace(/\s/g, '');
  if (digits.length % 2 !== 0 || /[^0-9a-fA-F]/.test(digits)) {
    throw new Error('Enter two hexadecimal digits for each byte.');
  }
  return digits.replace(/../g, fromHexDigits);
}
