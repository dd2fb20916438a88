/*
 * The keys and values of a file of `export` and `import`, in any format. A string is its UTF-8
 * bytes, unless it begins with BINARY. The rest of such a string is base64.
 */
import { isUtf8 } from 'node:buffer';
import { keyOf } from '../../client/messages.js';
import { ExitCode, Failure } from '../failure.js';

const MIB = 1024 * 1024;
/** No ordinary text begins with a zero byte, whereas secrets do begin with `base64:`. */
const BINARY = '\0base64:';
/** JSON permits these characters, but terminals obey them, or editors hide or change them. */
const INVISIBLE = /[\x7f-\x9f\u2028-\u202e\u2066-\u2069\ufeff\ufffd-\uffff]/g;
/** A message shows at most this many characters of a key. */
const SHOWN_CHARACTERS = 200;

/** The limits of an import, which keeps all keys and values in memory. */
export const MAX_IMPORT_BYTES = 400 * MIB;
const MAX_IMPORT_KEYS = 2_000_000;
const MAX_IMPORT_DEPTH = 64;

/** A key of the file, with its value. */
export interface FileEntry {
  /** The key without the prefix, with one character per byte. */
  readonly key: string;
  /** The value as the file has it. See `bytesOf`. */
  readonly text: string;
  /** Counts from 1. */
  readonly line: number;
}

/** Returns the string that stands for a key or a value in a file. */
export function textOf(bytes: Buffer): string {
  const text = isUtf8(bytes) ? bytes.toString() : BINARY;
  return text.startsWith(BINARY) ? BINARY + bytes.toString('base64') : text;
}

/** Returns `textOf(bytes)` in double quotes, which JSON and YAML read alike. */
export function quoted(bytes: Buffer, invisible: RegExp = INVISIBLE): string {
  const escaped = (character: string): string =>
    character.replace(/./gs, (unit) => `\\u${unit.charCodeAt(0).toString(16).padStart(4, '0')}`);
  return JSON.stringify(textOf(bytes)).replace(invisible, escaped);
}

/** Like `quoted`, but a reviewer can also tell odd spaces and characters without a width. */
export function quotedForReview(bytes: Buffer): string {
  return quoted(bytes, /(?! )[\s\p{C}\ufffd]/gu);
}

/** Returns the bytes that a string of the file stands for. */
export function bytesOf(text: string): Buffer {
  return text.startsWith(BINARY)
    ? Buffer.from(text.slice(BINARY.length), 'base64')
    : Buffer.from(text);
}

/** Returns the length of `bytesOf(text)`, without creating the bytes. */
export function byteLengthOf(text: string): number {
  return text.startsWith(BINARY)
    ? Buffer.byteLength(text.slice(BINARY.length), 'base64')
    : Buffer.byteLength(text);
}

/** @param key one character per byte */
export function toBytes(key: string): Buffer {
  return Buffer.from(key, 'latin1');
}

/** Quotes a key for a message. @param key one character per byte */
export function showKey(key: string): string {
  const shown = quoted(toBytes(key));
  return shown.length > SHOWN_CHARACTERS ? `${shown.slice(0, SHOWN_CHARACTERS)}...` : shown;
}

/** An error at a line of the file called `name`. It never quotes a value, which may be secret. */
export function invalidAt(name: string, line: number, problem: string): Failure {
  return new Failure(ExitCode.invalidInput, `${name}:${line}: ${problem}`);
}

/**
 * Checks and collects what a parser finds. The names of nested mappings are joined with `/`. All
 * methods throw a Failure for an invalid file.
 */
export class EntryCollector {
  /** A nested mapping has no text. It is listed so that its name cannot be repeated either. */
  readonly #named: (FileEntry | (Omit<FileEntry, 'text'> & { text: null }))[] = [];
  /** The open mappings, each with the start of its keys and the size of `#named` at its start. */
  readonly #open: { readonly prefix: string; readonly namedBefore: number }[] = [];
  #key = '';
  #line = 1;
  #bytes = 0;

  constructor(private readonly fileName: string) {}

  /** Names the value or mapping that comes next. */
  name(text: string, line: number): void {
    this.#line = line;
    this.#key = this.#open.at(-1)!.prefix + keyOf(bytesOf(this.#checked(text)));
  }

  value(text: string): void {
    if (this.#open.length === 0) this.refuse('a single value', '');
    this.#add(this.#checked(text));
  }

  beginMapping(): void {
    const depth = this.#open.length;
    if (depth === MAX_IMPORT_DEPTH) this.fail(`it is nested more than ${depth} levels deep`);
    if (depth > 0) this.#add(null);
    this.#open.push({ prefix: depth > 0 ? `${this.#key}/` : '', namedBefore: this.#named.length });
  }

  endMapping(): void {
    if (this.#open.length > 1 && this.#open.at(-1)!.namedBefore === this.#named.length) {
      this.refuse('an empty mapping', 'write "{}" to store that text, or omit the key');
    }
    this.#open.pop();
  }

  refuseList(): never {
    return this.refuse('a list', 'put it in quotes to store its text, or give each item a key');
  }

  /** Refuses the value that comes next, which is `kind`. */
  refuse(kind: string, advice: string): never {
    return this.fail(
      this.#open.length === 0
        ? `expected keys with values, as in {"key": "value"}, but found ${kind}`
        : `the value of ${showKey(this.#key)} is ${kind}; ${advice}`,
    );
  }

  fail(problem: string, line = this.#line): never {
    throw invalidAt(this.fileName, line, problem);
  }

  /** Returns the entries in the order of their keys. */
  finish(): FileEntry[] {
    const named = this.#named.sort((a, b) => (a.key < b.key ? -1 : Number(a.key > b.key)));
    for (const [position, { key, line }] of named.entries()) {
      const previous = named[position - 1];
      if (previous?.key !== key) continue;
      this.fail(
        `the key ${showKey(key)} is also in line ${previous.line}; remove one of them`,
        line,
      );
    }
    return named.filter((entry) => entry.text !== null);
  }

  #add(text: string | null): void {
    // Nesting and aliases can make this much more than the size of the file.
    this.#bytes += this.#key.length + (text?.length ?? 0);
    if (this.#named.length === MAX_IMPORT_KEYS || this.#bytes > MAX_IMPORT_BYTES) {
      this.fail(
        `it has more than ${MAX_IMPORT_KEYS} keys or ${MAX_IMPORT_BYTES / MIB} MiB; split it`,
      );
    }
    this.#named.push({ key: this.#key, text, line: this.#line });
  }

  /** Returns `text` if `bytesOf` would lose nothing of it. */
  #checked(text: string): string {
    if (!text.isWellFormed()) {
      this.fail('a string has half of a surrogate pair; complete or remove it');
    }
    if (text.startsWith(BINARY) && BINARY + bytesOf(text).toString('base64') !== text) {
      this.fail('a string that begins with \\u0000base64: is not valid base64');
    }
    return text;
  }
}
