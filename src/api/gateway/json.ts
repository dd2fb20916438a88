/*
 * Implements proto3's JSON mapping, as etcd's gateway does. Bytes are written in base64, 64-bit
 * integers as strings, and enum values by name. Fields with a zero value are left out.
 */

import { keyToBytes } from '../../kv/key.js';
import { joinInSteps } from '../../kv/wire/responses.js';
import { type Gathered, Parts } from '../../lib/parts.js';
import { MAX_HASHED_LENGTH } from '../../lib/seeded-map.js';
import { findEnumName, readField } from '../../rpc/fields.js';
import type { Field, MessageType } from '../../rpc/message.js';
import { Status } from '../../rpc/status.js';
import { DELIMITED, fieldTag, WireReader } from '../../rpc/wire.js';
import { WireWriter } from '../../rpc/wire-writer.js';
import { StatusError } from '../errors.js';

/** The text is not JSON, or does not fit the message type. */
export class JsonError extends StatusError {
  constructor(message: string) {
    super({ code: Status.INVALID_ARGUMENT, message });
  }
}

/**
 * The maximum number of values in one JSON text. Parsing more would block the event loop for too
 * long. One operation of a transaction has about five values.
 */
const MAX_VALUES = 50_000;
/**
 * Each array element and each property follows one of these characters, so counting them gives an
 * upper bound on the number of values.
 */
const SEPARATORS = Buffer.from(',[{');
/**
 * The maximum nesting depth of messages. It is limited because encoding each level copies all the
 * levels inside it.
 */
const MAX_DEPTH = 64;

/**
 * Matches a JSON string and the colon after it, if there is one. A colon marks the string as a
 * property name. The closing quote is optional, so that an unterminated string also matches and is
 * not scanned again.
 */
const STRING_OR_NAME = /"([^"\\]*(?:\\.[^"\\]*)*)"?(\s*:)?/gs;
const STRING_OR_NUMBER = /"[^"\\]*(?:\\.[^"\\]*)*"|-?\d[\d.eE+-]*/g;
/** Numbers with at most this many digits are exact in JavaScript. */
const EXACT_DIGITS = 15;

/**
 * Parses JSON. Numbers with many digits are returned as strings, because JavaScript would round
 * them.
 *
 * @throws JsonError
 */
export function parseJson(json: Buffer): unknown {
  if (hasTooManyValues(json)) {
    throw new JsonError(`the JSON text has more than ${MAX_VALUES} values`);
  }
  const text = json.toString();
  if (hasLongName(text)) {
    throw new JsonError(
      `the JSON text has a field name of more than ${MAX_HASHED_LENGTH} characters`,
    );
  }
  try {
    const value: unknown = JSON.parse(text);
    if (!/\d{16}/.test(text)) return value;
    const isLong = (token: string) => token.length > EXACT_DIGITS && !token.startsWith('"');
    return JSON.parse(
      text.replace(STRING_OR_NUMBER, (token) => (isLong(token) ? `"${token}"` : token)),
    );
  } catch (thrown) {
    throw new JsonError((thrown as SyntaxError).message);
  }
}

/**
 * Whether the JSON text has a very long property name. V8 hashes very long strings only by their
 * length, so all such names of equal length collide in V8's string table, even across requests.
 * They are rejected because the collisions would slow down parsing.
 */
function hasLongName(text: string): boolean {
  if (text.length <= MAX_HASHED_LENGTH) return false;
  let count = 0;
  for (const [, content = '', colon] of text.matchAll(STRING_OR_NAME)) {
    if (colon && content.length > MAX_HASHED_LENGTH) return true;
    // The caller has checked that the text has at most MAX_VALUES values. Each value has at most
    // one name, so a text with more than 2 * MAX_VALUES strings has a syntax error. The parser will
    // stop at that error and never see the remaining names.
    if (++count > 2 * MAX_VALUES) break;
  }
  return false;
}

function hasTooManyValues(json: Buffer): boolean {
  let count = 0;
  for (const separator of SEPARATORS) {
    for (let at = json.indexOf(separator); at >= 0; at = json.indexOf(separator, at + 1)) {
      if (++count > MAX_VALUES) return true;
    }
  }
  return false;
}

/**
 * Encodes the message that `json` represents. Integers may be given as strings, and enum values as
 * names or numbers. A field name may be spelled as in the proto file or in lowerCamelCase. Unknown
 * fields and unknown names of enum values are ignored.
 *
 * @throws JsonError
 */
export function encodeJson(type: MessageType<unknown>, json: unknown): Buffer {
  const writer = new WireWriter();
  writeMessage(writer, type, json, 0);
  return writer.finish();
}

function writeMessage(
  writer: WireWriter,
  type: MessageType<unknown>,
  json: unknown,
  depth: number,
): void {
  if (depth > MAX_DEPTH) throw new JsonError(`messages are nested deeper than ${MAX_DEPTH} levels`);
  if (typeof json !== 'object' || json === null || Array.isArray(json)) {
    throw invalid(type.name, json);
  }
  const given = json as Readonly<Record<string, unknown>>;
  const oneofs = new Set<string>();
  for (const field of type.fields()) {
    const value = given[field.name] ?? given[field.property] ?? null;
    if (value === null) continue;
    if (field.oneof !== undefined && oneofs.has(field.oneof)) {
      throw new JsonError(`${type.name} has more than one value for ${field.oneof}`);
    }
    if (field.oneof !== undefined) oneofs.add(field.oneof);
    if (field.isRepeated && !Array.isArray(value)) throw invalid(field.name, value);
    for (const element of field.isRepeated ? (value as readonly unknown[]) : [value]) {
      writeValue(writer, field, element, depth);
    }
  }
}

function writeValue(writer: WireWriter, field: Field, json: unknown, depth: number): void {
  const { number, kind, message } = field;
  // In a repeated field or a oneof, a zero value is significant and must be encoded.
  const isPresent = field.isRepeated === true || field.oneof !== undefined;
  if (message) {
    const write = (inner: WireWriter, value: unknown): void =>
      writeMessage(inner, message, value, depth + 1);
    writer.message(number, { write }, json);
  } else if (kind === 'bool') {
    if (typeof json !== 'boolean') throw invalid(field.name, json);
    writer.bool(number, json, isPresent);
  } else if (kind === 'string' || kind === 'bytes') {
    if (typeof json !== 'string') throw invalid(field.name, json);
    writer.bytes(number, kind === 'string' ? Buffer.from(json) : base64In(field, json), isPresent);
  } else {
    writer.int64(number, integerIn(field, json), isPresent);
  }
}

/** Decodes base64. The text may use the URL-safe alphabet and may omit the padding. */
function base64In({ name }: Field, text: string): Buffer {
  const bytes = Buffer.from(text, 'base64');
  // Node.js skips invalid characters when it decodes base64, so detect them by the decoded length.
  const letters = text.replace(/[\s=]/g, '').length;
  if (letters % 4 === 1 || bytes.length !== Math.floor((letters * 3) / 4)) {
    throw invalid(name, text);
  }
  return bytes;
}

/** Parses an integer or an enum value. Returns undefined for an unknown name of an enum value. */
function integerIn({ name, kind, enumType }: Field, json: unknown): bigint | undefined {
  const text = typeof json === 'number' || typeof json === 'string' ? String(json) : '';
  const isInteger = /^-?\d{1,20}$/.test(text);
  if (enumType && typeof json === 'string' && !isInteger) {
    const number = Object.hasOwn(enumType.values, json) ? enumType.values[json] : undefined;
    return number === undefined ? undefined : BigInt(number);
  }
  const integer = isInteger ? BigInt(text) : null;
  const bits = kind === 'int64' || kind === 'uint64' ? 64 : 32;
  const wrapped =
    integer &&
    (kind.startsWith('u') ? BigInt.asUintN(bits, integer) : BigInt.asIntN(bits, integer));
  if (integer === null || integer !== wrapped) throw invalid(name, json);
  return integer;
}

/**
 * The error for an invalid field value. Its message shows the value in shortened form, since the
 * value can be large or deeply nested.
 */
function invalid(name: string, json: unknown): JsonError {
  let values = 0;
  const shortened = JSON.stringify(json, (_key, value: unknown) =>
    values++ < MAX_DEPTH ? value : undefined,
  );
  return new JsonError(`invalid value for ${name}: ${shortened.slice(0, 100)}`);
}

/** Messages up to this size are converted in one step, which takes a few milliseconds. */
export const PIECE_BYTES = 64 * 1024;

/**
 * Converts an encoded message to JSON. The text of a large message is yielded in pieces, so that
 * the conversion does not block the event loop and the whole text is never in memory at once.
 * While it joins the parts of a message, it yields undefined at the end of each step.
 *
 * @throws MalformedMessageError
 */
export function* toJson(
  type: MessageType<unknown>,
  bytes: Gathered,
): Generator<string | undefined, void> {
  if (bytes instanceof Parts) bytes = yield* joinInSteps(bytes.list);
  if (bytes.length <= PIECE_BYTES) {
    yield JSON.stringify(convertMessage(type, type.decode(bytes)));
    return;
  }
  // Embedded messages are converted one by one. All other fields are collected, and converted
  // together at the end.
  const others: Uint8Array[] = [];
  let last: Field | undefined;
  const reader = new WireReader(bytes);
  while (!reader.atEnd()) {
    const start = reader.position;
    const tag = reader.tag(type.name);
    const field = type
      .fields()
      .find(({ number, message }) => message && tag === fieldTag(number, DELIMITED));
    if (!field?.message) {
      reader.skip(tag);
      others.push(bytes.subarray(start, reader.position));
      continue;
    }
    if (field === last) {
      yield ',';
    } else {
      const opening = `"${field.name}":${field.isRepeated ? '[' : ''}`;
      yield last ? `${closingBracket(last)},${opening}` : `{${opening}`;
    }
    last = field;
    yield* toJson(field.message, reader.bytes());
  }
  const rest = JSON.stringify(convertMessage(type, type.decode(Buffer.concat(others))));
  yield last ? closingBracket(last) + (rest === '{}' ? '}' : `,${rest.slice(1)}`) : rest;
}

/**
 * The longest line that is one chunk. It fits the largest value that the defaults allow. It must
 * stay small, because the member sees the progress of a slow reader only after each chunk.
 */
const MAX_LINE_BYTES = 2.5 * 1024 * 1024;

/**
 * Converts a message of a stream to a line, in steps like {@link toJson}. Up to `MAX_LINE_BYTES`,
 * the line is one piece, because clients such as etcd3gw parse each HTTP chunk as a message.
 */
export function* toLine(
  type: MessageType<unknown>,
  bytes: Gathered,
): Generator<string | undefined, void> {
  let line = '{"result":';
  let stepBytes = 0;
  let isDivided = false;
  for (const text of toJson(type, bytes)) {
    line += text ?? '';
    stepBytes += text?.length ?? PIECE_BYTES;
    if (stepBytes < PIECE_BYTES) continue;
    stepBytes = 0;
    isDivided ||= line.length > MAX_LINE_BYTES;
    yield isDivided ? line : undefined;
    if (isDivided) line = '';
  }
  yield `${line}}\n`;
}

const closingBracket = ({ isRepeated }: Field): string => (isRepeated ? ']' : '');

function convertMessage(type: MessageType<unknown>, message: unknown): Record<string, unknown> {
  const json: Record<string, unknown> = {};
  for (const field of type.fields()) {
    const value = readField(message, field);
    const isZero = !value || (value as { readonly length?: number }).length === 0;
    if (isZero) continue;
    json[field.name] = field.isRepeated
      ? (value as readonly unknown[]).map((element) => convertValue(field, element))
      : convertValue(field, value);
  }
  return json;
}

function convertValue({ kind, isKey, message, enumType }: Field, value: unknown): unknown {
  if (message) return convertMessage(message, value);
  if (enumType) return findEnumName(enumType, value) ?? value;
  if (kind === 'bytes') {
    return (isKey ? keyToBytes(value as string) : (value as Buffer)).toString('base64');
  }
  return kind.endsWith('64') ? String(value) : value;
}
