import { formatId } from '../lib/ids.js';
import type { Field, MessageType } from '../rpc/message.js';
import type { Globals } from './command.js';

/** Text, or the bytes of keys and values. */
export type Output = readonly (string | Buffer)[];

/*
 * The formats of etcdctl. `json` and `fields` follow from the definition of a message in `proto`.
 */

/**
 * Returns the fields of a message as Go's JSON encoder writes them, with the names from the proto
 * file and without zero values.
 */
export function plainMessage(
  type: MessageType<unknown>,
  message: object,
  hex = false,
): Record<string, unknown> {
  const plain: Record<string, unknown> = {};
  for (const field of type.fields()) {
    const { name, oneof, isRepeated } = field;
    const value = valueOf(field, message);
    if (!value || (value as Buffer).length === 0) continue;
    const plainValue = (one: unknown): unknown => {
      if (field.message !== undefined) return plainMessage(field.message, one as object, hex);
      if (field.kind === 'bytes') return Buffer.from(one as string, 'latin1');
      return hex && field.isBig === true ? formatId(one as bigint) : one;
    };
    const converted =
      isRepeated === true ? (value as unknown[]).map(plainValue) : plainValue(value);
    if (oneof === undefined) plain[name] = converted;
    else plain[capitalized(oneof)] = { [name]: converted };
  }
  return plain;
}

/** A field of a oneof is undefined unless it is the one that is set. */
function valueOf({ property, oneof }: Field, message: object): unknown {
  const values = message as Readonly<Record<string, unknown>>;
  if (oneof === undefined) return values[property];
  const union = values[oneof] as { readonly case: string; readonly value: unknown } | undefined;
  return union?.case === property ? union.value : undefined;
}

const capitalized = (name: string): string => name.slice(0, 1).toUpperCase() + name.slice(1);

/** A value as one line of JSON. */
export function jsonLine(value: unknown): Output {
  return [`${toJson(value)}\n`];
}

/** JSON with exact 64-bit integers, and bytes as base64. */
function toJson(value: unknown): string {
  if (typeof value === 'bigint') return String(value);
  if (Buffer.isBuffer(value)) return `"${value.toString('base64')}"`;
  if (Array.isArray(value)) return `[${value.map(toJson).join()}]`;
  if (typeof value !== 'object' || value === null) return JSON.stringify(value);
  const members = Object.entries(value).filter(([, inner]) => inner !== undefined);
  return `{${members.map(([name, inner]) => `${JSON.stringify(name)}:${toJson(inner)}`).join()}}`;
}

/** A line `"Name" : value` for each field of a message and of the messages in it. */
export function fieldLines(
  type: MessageType<unknown>,
  message: object,
  hex: boolean,
  prefix = '',
): string[] {
  return type.fields().flatMap((field) => {
    const { name, isRepeated } = field;
    const value = valueOf(field, message);
    if (value === undefined) return [];
    const inner = field.message;
    const values = isRepeated === true ? (value as unknown[]) : [value];
    if (inner !== undefined) {
      const innerPrefix = name.startsWith('prev') ? 'Prev' : prefix;
      return values.flatMap((one) => fieldLines(inner, one as object, hex, innerPrefix));
    }
    const title = name
      .split('_')
      .map(capitalized)
      .join('')
      .replace(/Id$/, 'ID')
      .replace(/^Db/, 'DB');
    const shown = isRepeated === true ? title.replace(/s$/, '') : title;
    return values.map((one) => `"${prefix}${shown}" : ${fieldText(field, one, hex)}\n`);
  });
}

function fieldText({ kind, enumType, isBig }: Field, value: unknown, hex: boolean): string {
  if (kind === 'bytes') return quote(Buffer.from(value as string, 'latin1'));
  if (kind === 'string') return quote(value as string);
  if (hex && isBig === true) return formatId(value as bigint);
  const names = Object.entries(enumType?.values ?? {});
  return names.find(([, number]) => number === value)?.[0] ?? String(value);
}

/** Draws a table like etcdctl: centered headings, right-aligned cells, no lines between rows. */
function table(head: readonly string[], rows: readonly (readonly string[])[]): string {
  const widths = head.map((title, column) =>
    Math.max(title.length, ...rows.map((row) => row[column]?.length ?? 0)),
  );
  const rule = (left: string, cross: string, right: string): string =>
    `${left}${widths.map((width) => '─'.repeat(width + 2)).join(cross)}${right}\n`;
  const line = (cells: readonly string[]): string =>
    `│ ${cells.map((cell, column) => cell.padStart(widths[column] ?? 0)).join(' │ ')} │\n`;
  const titles = head.map((title, column) => {
    const space = (widths[column] ?? 0) - title.length;
    return title + ' '.repeat(Math.ceil(space / 2));
  });
  return [
    rule('┌', '┬', '┐'),
    line(titles),
    rule('├', '┼', '┤'),
    ...rows.map(line),
    rule('└', '┴', '┘'),
  ].join('');
}

/** Rows as -w simple or -w table prints them. */
export function printRows(
  { format }: Globals,
  head: readonly string[],
  rows: readonly (readonly string[])[],
): Output {
  return format === 'table' ? [table(head, rows)] : rows.map((row) => `${row.join(', ')}\n`);
}

/** Quotes bytes so that Go and shells with `printf %b` can read them. */
export function quote(value: Buffer | string): string {
  const text = value.toString();
  const isText = typeof value === 'string' || value.equals(Buffer.from(text));
  return isText ? JSON.stringify(text) : `"${hexEscaped(value)}"`;
}

/** The format of --hex: `\x61\x62` for `ab`. */
export function hexEscaped(bytes: Buffer): string {
  return bytes.toString('hex').replaceAll(/../g, '\\x$&');
}

/** `20 kB` or `1.5 MB`, as in etcdctl. */
export function humanBytes(bytes: number): string {
  const exponent = Math.floor((String(Math.floor(bytes)).length - 1) / 3);
  const value = bytes / 1000 ** exponent;
  const rounded = exponent > 0 && value < 9.95 ? value.toFixed(1) : Math.round(value);
  return `${rounded} ${['B', 'kB', 'MB', 'GB', 'TB', 'PB'][exponent]}`;
}

/** Rows as lines with aligned columns. */
export function alignedText(rows: readonly (readonly string[])[]): string {
  const widths = (rows[0] ?? []).map((_, column) =>
    Math.max(...rows.map((row) => row[column]?.length ?? 0)),
  );
  const lines = rows.map((row) =>
    row.map((cell, column) => cell.padEnd(widths[column] ?? 0)).join('  '),
  );
  return lines.map((line) => `${line.trimEnd()}\n`).join('');
}
