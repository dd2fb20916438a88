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

/**
 * Characters that cannot be seen, look like a space, or change the direction of the text. U+2800 is
 * a blank Braille pattern.
 */
const INVISIBLE = /(?! )[\p{C}\p{Z}\p{Default_Ignorable_Code_Point}\u2800]/gu;
/** Spaces that cannot be counted by eye: at either end of a text, or next to another space. */
const UNCLEAR_SPACES = /^ | $| (?= )|(?<= ) /g;
/** Matches the backslash, and every byte that is not printable ASCII. */
const NOT_ASCII = /[^ -[\]-~]/g;

/**
 * Converts a key to text for display, so that different keys look different. In that text, `\xff`
 * stands for a byte that cannot be seen, and `\\` for a backslash. `parseKey` is the inverse.
 */
export function showKey(key: Bytes): string {
  const text = key.search(NOT_ASCII) < 0 ? null : decodeText(key);
  const shown = text === null ? escapeBytes(key) : escapeText(text);
  return shown.replace(UNCLEAR_SPACES, '\\x20');
}

/** Like `showKey`, for the name of a user, a role, a member or a host. */
export function showName(name: string): string {
  return showKey(encodeText(name));
}

function escapeText(text: string): string {
  const escape = (character: string): string => escapeBytes(encodeText(character));
  const shown = text.replaceAll('\\', '\\\\').replace(INVISIBLE, escape);
  // A letter that is followed by an accent looks like the single character that has both.
  return text === text.normalize() ? shown : shown.replace(/\p{M}/gu, escape);
}

function escapeBytes(bytes: Bytes): string {
  return bytes.replace(NOT_ASCII, (byte) => (byte === '\\' ? '\\\\' : `\\x${toHexDigits(byte)}`));
}

const CHARACTER_NAMES: Readonly<Record<string, string>> = { '\r': 'CR', '\t': 'tab', '\n': 'LF' };

/** Replaces the characters of a value that cannot be seen by marks such as `<CR>` or `<U+200B>`. */
export function markInvisible(text: string): string {
  return text.replace(INVISIBLE, (character) => {
    const code = character.codePointAt(0)!.toString(16).toUpperCase().padStart(4, '0');
    return `<${CHARACTER_NAMES[character] ?? `U+${code}`}>`;
  });
}

/** Returns a mark for each kind of such characters in a text, apart from tabs and line breaks. */
export function listInvisible(text: string): string {
  const kinds = new Set(text.replace(/[\t\n]/g, '').match(INVISIBLE));
  return shorten([...kinds].map(markInvisible).join(' '), MAX_LISTED_CHARACTERS);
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
