import { isAlias, isCollection, isNode, parseDocument, visit } from 'yaml';
import {
  type Bytes,
  decodeText,
  encodeText,
  fromHexDigits,
  markInvisible,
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
  const text = decodeText(value);
  return text === null || /[^\P{Cc}\t\n\r]/u.test(text) ? null : text;
}

/**
 * Returns the start of a value, to be shown in lists. Only the first bytes are decoded, so this is
 * fast even for a large value.
 */
export function summarize(value: Bytes): string {
  // A character takes up to four bytes. Do not cut inside a character.
  const start = value.slice(0, 4 * (MAX_SUMMARY + 2));
  const whole = start === value ? value : start.replace(/[\xc0-\xff][\x80-\xbf]{0,3}$/, '');
  const text = readableText(whole);
  return shorten(text === null ? toHex(start) : markInvisible(text), MAX_SUMMARY);
}

/** Never throws. Anything that the parsers cannot read is treated as text. */
export function detectFormat(value: Bytes): Format {
  const text = readableText(value);
  if (text === null || editableText(value) === null) return 'hex';
  if (text.length > MAX_PARSED) return 'text';
  if (/^\s*[[{]/.test(text) && isJson(text)) return 'JSON';
  return /^(---\s|[\w."'-]+:(\s|$)|- )/m.test(text) && text.includes('\n') && isYaml(text)
    ? 'YAML'
    : 'text';
}

/** How the text in the editor stands for bytes. The editor shows every field of it. */
interface View {
  readonly format: Format;
  /** The value's lines end with CR LF, which a text field cannot hold. */
  readonly hasCrLf: boolean;
  /** The value is JSON without white space. The text is indented, so that it can be read. */
  readonly isCompact: boolean;
}

/** A value as the user sees and edits it. */
export interface Presentation {
  readonly view: View;
  readonly text: string;
}

/** Returns the formats in which the value can be edited without changing other bytes. */
export function formatsFor(value: Bytes): readonly Format[] {
  return editableText(value) === null ? ['hex'] : FORMATS;
}

/** If the value cannot be shown in the format `wanted`, the result has the format `hex`. */
export function present(value: Bytes, wanted = detectFormat(value)): Presentation {
  const text = editableText(value);
  if (wanted === 'hex' || text === null) {
    return { view: { format: 'hex', hasCrLf: false, isCompact: false }, text: toHex(value) };
  }
  const indented = wanted === 'JSON' ? indentCompact(text) : null;
  return {
    view: { format: wanted, hasCrLf: text.includes('\r'), isCompact: indented !== null },
    text: indented ?? text.replaceAll('\r\n', '\n'),
  };
}

/** The inverse of `present`. Returns null if hexadecimal text has other than pairs of digits. */
export function toBytes({ view, text }: Presentation): Bytes | null {
  if (view.format === 'hex') return fromHex(text);
  if (view.isCompact && isJson(text)) return encodeText(layOut(text, ''));
  return encodeText(view.hasCrLf ? text.replaceAll('\n', '\r\n') : text);
}

/** Returns a warning if the text does not fit its format, which is only a guess. */
export function findSyntaxError({ view: { format }, text }: Presentation): string | null {
  try {
    if (format === 'JSON') JSON.parse(text);
    if (format !== 'YAML' || text.length > MAX_PARSED_YAML) return null;
    return parseDocument(text).errors[0]?.message.replace(/:\n.*/s, '') ?? null;
  } catch (error) {
    return (error as Error).message;
  }
}

/** Returns two texts in the same form, which differ if the values differ. */
export function toComparable(a: Bytes, b: Bytes): readonly [string, string] {
  const [first, second] = [readableText(a), readableText(b)];
  if (first === null || second === null) return [`${toHex(a)}\n`, `${toHex(b)}\n`];
  const [firstJson, secondJson] = [indentCompact(first), indentCompact(second)];
  return firstJson === null || secondJson === null ? [first, second] : [firstJson, secondJson];
}

/** Indents a JSON object or array that has no white space. Returns null for any other text. */
function indentCompact(text: string): string | null {
  if (text.length > MAX_LAID_OUT || !isJson(text) || layOut(text, '') !== text) return null;
  const indented = layOut(text, '  ', MAX_LAID_OUT);
  return indented.length <= MAX_LAID_OUT && indented !== text ? indented : null;
}

function isJson(text: string): boolean {
  try {
    JSON.parse(text);
    return true;
  } catch {
    return false;
  }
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

function fromHex(text: string): Bytes | null {
  const groups = text.split(/\s+/);
  const isValid = groups.every((group) => group.length % 2 === 0 && !/[^0-9a-fA-F]/.test(group));
  return isValid ? groups.join('').replace(/../g, fromHexDigits) : null;
}
