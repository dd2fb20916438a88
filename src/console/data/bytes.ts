/**
 * Keys and values may contain any bytes. The console keeps them as strings with one character per
 * byte.
 */
export type Bytes = string;

const encoder = new TextEncoder();
const strictDecoder = new TextDecoder('utf-8', { fatal: true, ignoreBOM: true });

/** The maximum number of arguments for one call of String.fromCharCode. */
const CHUNK = 8192;

function fromUint8Array(array: Uint8Array): Bytes {
  let bytes = '';
  for (let at = 0; at < array.length; at += CHUNK) {
    bytes += String.fromCharCode(...array.subarray(at, at + CHUNK));
  }
  return bytes;
}

export function toUint8Array(bytes: Bytes): Uint8Array<ArrayBuffer> {
  const array = new Uint8Array(bytes.length);
  for (let at = 0; at < bytes.length; at++) array[at] = bytes.charCodeAt(at);
  return array;
}

export function encodeText(text: string): Bytes {
  return fromUint8Array(encoder.encode(text));
}

/** Null if the bytes are not valid UTF-8. */
export function decodeText(bytes: Bytes): string | null {
  try {
    return strictDecoder.decode(toUint8Array(bytes));
  } catch {
    return null;
  }
}

/** Control characters, line separators and the backslash. */
const UNPRINTABLE = /[\p{Cc}\p{Zl}\p{Zp}\\]/gu;

/**
 * Text in which `\xff` stands for a byte that cannot be shown, and `\\` for a backslash. `parseKey`
 * is the inverse.
 */
export function showKey(key: Bytes): string {
  if (/^[ -[\]-~]*$/.test(key)) return key; // almost all keys
  const text = decodeText(key);
  const escaped = (character: string): string =>
    character === '\\' ? '\\\\' : [...encodeText(character)].map(hexEscape).join('');
  if (text !== null) return text.replace(UNPRINTABLE, escaped);
  return [...key]
    .map((byte) => (/[ -[\]-~]/.test(byte) ? byte : byte === '\\' ? '\\\\' : hexEscape(byte)))
    .join('');
}

const MAX_LISTED_CHARACTERS = 500;

/**
 * Shortens a key for display in lists, because the browser cannot lay out arbitrarily long keys.
 */
export function showKeyStart(key: Bytes): string {
  const text = showKey(key);
  return text.length > MAX_LISTED_CHARACTERS ? `${text.slice(0, MAX_LISTED_CHARACTERS)} …` : text;
}

export function parseKey(text: string): Bytes {
  return text
    .split(/(\\x[0-9a-fA-F]{2}|\\\\)/)
    .map((part, position) => {
      if (position % 2 === 0) return encodeText(part);
      return part === '\\\\' ? '\\' : String.fromCharCode(parseInt(part.slice(2), 16));
    })
    .join('');
}

function hexEscape(byte: string): string {
  return `\\x${byte.charCodeAt(0).toString(16).padStart(2, '0')}`;
}

/** As `range_end`, selects all keys from `key` on. */
export const ALL_FOLLOWING: Bytes = '\0';

/** The `range_end` for all keys that begin with `prefix`. */
export function endOfPrefix(prefix: Bytes): Bytes {
  for (let length = prefix.length; length > 0; length--) {
    const last = prefix.charCodeAt(length - 1);
    if (last < 0xff) return prefix.slice(0, length - 1) + String.fromCharCode(last + 1);
  }
  return ALL_FOLLOWING;
}
