/**
 * Keys and values may contain any bytes. The console keeps them as strings with one character per
 * byte.
 */
export type Bytes = string;

const strictDecoder = new TextDecoder('utf-8', { fatal: true, ignoreBOM: true });

/** The maximum number of arguments for one call of String.fromCharCode. */
const CHUNK = 8192;

export function toUint8Array(bytes: Bytes): Uint8Array<ArrayBuffer> {
  const array = new Uint8Array(bytes.length);
  for (let at = 0; at < bytes.length; at++) array[at] = bytes.charCodeAt(at);
  return array;
}

export function encodeText(text: string): Bytes {
  const array = new TextEncoder().encode(text);
  let bytes = '';
  for (let at = 0; at < array.length; at += CHUNK) {
    bytes += String.fromCharCode(...array.subarray(at, at + CHUNK));
  }
  return bytes;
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
/** Matches the backslash, and every byte that is not printable ASCII. */
const NOT_ASCII = /[^ -[\]-~]/g;

/**
 * Converts a key to text for display. In that text, `\xff` stands for a byte that cannot be shown,
 * and `\\` for a backslash. `parseKey` is the inverse.
 */
export function showKey(key: Bytes): string {
  if (key.search(NOT_ASCII) < 0) return key; // almost all keys
  const text = decodeText(key);
  if (text === null) return escapeBytes(key);
  return text.replace(UNPRINTABLE, (character) => escapeBytes(encodeText(character)));
}

function escapeBytes(bytes: Bytes): string {
  return bytes.replace(NOT_ASCII, (byte) => (byte === '\\' ? '\\\\' : `\\x${toHexDigits(byte)}`));
}

export function toHexDigits(byte: Bytes): string {
  return byte.charCodeAt(0).toString(16).padStart(2, '0');
}

export function fromHexDigits(digits: string): Bytes {
  return String.fromCharCode(parseInt(digits, 16));
}

export function parseKey(text: string): Bytes {
  return encodeText(text).replace(/\\x([0-9a-fA-F]{2})|\\\\/g, (_escape, digits?: string) =>
    digits ? fromHexDigits(digits) : '\\',
  );
}

/** Shortens a key for lists, because the browser cannot lay out arbitrarily long keys. */
export function showKeyStart(key: Bytes): string {
  return shorten(showKey(key), MAX_LISTED_CHARACTERS);
}

const MAX_LISTED_CHARACTERS = 500;

export function shorten(text: string, maxLength: number): string {
  return text.length > maxLength ? `${text.slice(0, maxLength)} …` : text;
}

/** A request with this value as `range_end` selects its start key and all later keys. */
export const ALL_FOLLOWING: Bytes = '\0';

/** The `range_end` for all keys that begin with `prefix`. */
export function endOfPrefix(prefix: Bytes): Bytes {
  for (let length = prefix.length; length > 0; length--) {
    const last = prefix.charCodeAt(length - 1);
    if (last < 0xff) return prefix.slice(0, length - 1) + String.fromCharCode(last + 1);
  }
  return ALL_FOLLOWING;
}

/**
 * Encodes the `key` and `range_end` fields of a request. If `key` is empty and `end` is not, the
 * range starts at the lowest possible key.
 */
export function encodeRange(key: Bytes, end: Bytes) {
  return { key: btoa(key === '' && end !== '' ? '\0' : key), range_end: btoa(end) };
}
