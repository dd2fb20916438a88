import { ConnectionError, ErrorCode } from './frames.js';

/**
 * The maximum number of bytes that may follow the prefix of an integer. Each byte carries 7 bits,
 * so the limit is 28 bits. Valid lengths, table indexes and table sizes are far smaller.
 */
const MAX_INTEGER_BYTES = 4;

/**
 * Decodes the header blocks of one connection (RFC 7541). It must decode every block, in the order
 * received.
 */
export class HpackDecoder {
  readonly #limitBytes: number;
  readonly #table = new DynamicTable();
  /**
   * A counter that changes whenever the dynamic table changes. As long as it stays the same, equal
   * blocks decode to equal fields.
   */
  generation = 0;
  /**
   * Whether the fields of the last block exceeded the size limit. If so, `decode` has omitted the
   * fields beyond the limit.
   */
  isTooLarge = false;
  #block: Buffer = Buffer.alloc(0);
  #at = 0;
  #end = 0;

  /** @param limitBytes the limit for the fields of one block, measured by `fieldBytes` */
  constructor(limitBytes: number) {
    this.#limitBytes = limitBytes;
  }

  /**
   * Decodes a block into a list of alternating names and values. Each character of these strings
   * represents one byte.
   *
   * @throws ConnectionError when the block is malformed.
   */
  decode(block: Buffer, start: number, end: number): string[] {
    this.#block = block;
    this.#at = start;
    this.#end = end;
    this.#readTableSizes();
    const fields: string[] = [];
    let leftBytes = this.#limitBytes;
    while (this.#at < end) {
      const { name, value } = this.#field();
      leftBytes -= fieldBytes(name, value);
      if (leftBytes >= 0) fields.push(name, value);
    }
    this.isTooLarge = leftBytes < 0;
    return fields;
  }

  /**
   * Reads the table size updates at the start of a block. There may be up to two: the first gives
   * the smallest size that the table has had since the previous block, and the second gives its
   * current size (RFC 7541, 4.2).
   */
  #readTableSizes(): void {
    for (let count = 0; this.#at < this.#end && (this.#peek() & 0xe0) === 0x20; count++) {
      const bytes = this.#integer(5);
      if (bytes > DEFAULT_TABLE_BYTES) {
        throw malformed(`a table size of ${bytes} bytes exceeds the limit`);
      }
      if (count === 2) throw malformed('more than two table size updates');
      this.#table.limit(bytes);
      this.generation++;
    }
  }

  /** Reads an indexed field, or a literal one with or without indexing (RFC 7541, 6). */
  #field(): HeaderField {
    const first = this.#peek();
    if ((first & 0x80) !== 0) return this.#entry(this.#integer(7));
    if ((first & 0xe0) === 0x20) throw malformed('a table size update follows a header field');
    const isIndexed = (first & 0x40) !== 0;
    const nameIndex = this.#integer(isIndexed ? 6 : 4);
    const name = nameIndex > 0 ? this.#entry(nameIndex).name : this.#string();
    const value = this.#string();
    if (isIndexed) {
      this.#table.add(name, value);
      this.generation++;
    }
    return { name, value };
  }

  #entry(index: number): HeaderField {
    const dynamicIndex = index - STATIC_TABLE.length;
    const entry = dynamicIndex > 0 ? this.#table.at(dynamicIndex) : STATIC_TABLE[index - 1];
    if (!entry) throw malformed(`index ${index} is not in the table`);
    return entry;
  }

  #string(): string {
    const isHuffman = (this.#peek() & 0x80) !== 0;
    const length = this.#integer(7);
    const start = this.#at;
    const end = start + length;
    if (end > this.#end) throw malformed('a string extends beyond the end of the block');
    this.#at = end;
    if (!isHuffman) return this.#block.toString('latin1', start, end);
    const decoded = decodeHuffman(this.#block.subarray(start, end));
    if (!decoded) throw malformed('a string has an invalid Huffman encoding');
    return decoded.toString('latin1');
  }

  #integer(prefixBits: number): number {
    const prefix = (1 << prefixBits) - 1;
    let value = this.#byte() & prefix;
    if (value < prefix) return value;
    for (let i = 0; i < MAX_INTEGER_BYTES; i++) {
      const byte = this.#byte();
      value += (byte & 0x7f) << (7 * i);
      if ((byte & 0x80) === 0) return value;
    }
    throw malformed('an integer has more than 28 bits');
  }

  #peek(): number {
    if (this.#at >= this.#end) throw malformed('it ends within a field');
    return this.#block[this.#at] as number;
  }

  #byte(): number {
    const byte = this.#peek();
    this.#at++;
    return byte;
  }
}

function malformed(problem: string): ConnectionError {
  return new ConnectionError(ErrorCode.COMPRESSION_ERROR, `malformed header block: ${problem}`);
}

/** A header field. The strings have one character per byte. */
export interface HeaderField {
  readonly name: string;
  readonly value: string;
}

const field = (name: string, value = ''): HeaderField => ({ name, value });

/** RFC 7541, appendix A. The first entry has index 1. */
export const STATIC_TABLE: readonly HeaderField[] = [
  field(':authority'),
  field(':method', 'GET'),
  field(':method', 'POST'),
  field(':path', '/'),
  field(':path', '/index.html'),
  field(':scheme', 'http'),
  field(':scheme', 'https'),
  field(':status', '200'),
  field(':status', '204'),
  field(':status', '206'),
  field(':status', '304'),
  field(':status', '400'),
  field(':status', '404'),
  field(':status', '500'),
  field('accept-charset'),
  field('accept-encoding', 'gzip, deflate'),
  ...[
    'accept-language accept-ranges accept access-control-allow-origin age allow authorization ' +
      'cache-control',
    'content-disposition content-encoding content-language content-length content-location ' +
      'content-range content-type',
    'cookie date etag expect expires from host if-match if-modified-since if-none-match ' +
      'if-range if-unmodified-since',
    'last-modified link location max-forwards proxy-authenticate proxy-authorization range ' +
      'referer refresh retry-after',
    'server set-cookie strict-transport-security transfer-encoding user-agent vary via ' +
      'www-authenticate',
  ]
    .join(' ')
    .split(' ')
    .map((name) => field(name)),
];

/** The default of SETTINGS_HEADER_TABLE_SIZE (RFC 9113, 6.5.2). */
export const DEFAULT_TABLE_BYTES = 4096;

/**
 * The size of a field in a dynamic table (RFC 7541, 4.1) and in a header list (RFC 9113, 6.5.2).
 */
export function fieldBytes(name: string, value: string): number {
  return name.length + value.length + 32;
}

/**
 * The two kinds of literal field. The receiver adds an INDEXED field to its dynamic table, but not
 * a NOT_INDEXED field (RFC 7541, 6.2).
 */
export const INDEXED = 0x40;
export const NOT_INDEXED = 0x00;

/** Encodes a field whose name and value are both string literals. */
export function literalField(kind: number, name: string, value: string): Buffer {
  return Buffer.concat([Buffer.from([kind]), stringLiteral(name), stringLiteral(value)]);
}

/** A string literal without Huffman coding (RFC 7541, 5.2). */
export function stringLiteral(value: string): Buffer {
  return Buffer.concat([integer(0, 7, value.length), Buffer.from(value, 'latin1')]);
}

/**
 * Encodes an integer (RFC 7541, 5.1). It starts in the low `prefixBits` bits of the first byte, and
 * `pattern` supplies the other bits of that byte.
 */
export function integer(pattern: number, prefixBits: number, value: number): Buffer {
  const prefix = (1 << prefixBits) - 1;
  if (value < prefix) return Buffer.from([pattern | value]);
  const bytes = [pattern | prefix];
  let rest = value - prefix;
  for (; rest >= 0x80; rest >>>= 7) bytes.push((rest & 0x7f) | 0x80);
  return Buffer.from([...bytes, rest]);
}

/** The dynamic table of RFC 7541, 2.3.2. */
class DynamicTable {
  /**
   * The newest field is last. There are at most 128 fields, because the table holds at most 4096
   * bytes and each field counts as at least 32 bytes.
   */
  readonly #fields: HeaderField[] = [];
  #sizeBytes = 0;
  #limitBytes = DEFAULT_TABLE_BYTES;

  /** @param index the position in the table, where the newest field has index 1 */
  at(index: number): HeaderField | undefined {
    return this.#fields[this.#fields.length - index];
  }

  /**
   * Adds a field, and evicts the oldest fields if the table exceeds its size limit. Adding a field
   * that is larger than the limit leaves the table empty (RFC 7541, 4.4).
   */
  add(name: string, value: string): void {
    this.#sizeBytes += fieldBytes(name, value);
    this.#fields.push({ name, value });
    this.#evict();
  }

  limit(bytes: number): void {
    this.#limitBytes = bytes;
    this.#evict();
  }

  #evict(): void {
    while (this.#sizeBytes > this.#limitBytes) {
      const oldest = this.#fields.shift();
      if (!oldest) return;
      this.#sizeBytes -= fieldBytes(oldest.name, oldest.value);
    }
  }
}

/**
 * The symbols of the Huffman code (RFC 7541, appendix B), grouped by the length of their codes in
 * bits. This is enough for `numberCodes` to compute the codes: the codes within a group are
 * consecutive, and the first code of a group follows from the last code of the previous group.
 */
const SYMBOLS_BY_LENGTH: readonly (readonly [bits: number, symbols: string | readonly number[]])[] =
  [
    [5, '012aceiost'],
    [6, ' %-./3456789=A_bdfghlmnpru'],
    [7, ':BCDEFGHIJKLMNOPQRSTUVWYjkqvwxyz'],
    [8, '&*,;XZ'],
    [10, '!"()?'],
    [11, "'+|"],
    [12, '#>'],
    [13, '\0$@[]~'],
    [14, '^}'],
    [15, '<`{'],
    [19, [92, 195, 208]],
    [20, [128, 130, 131, 162, 184, 194, 224, 226]],
    [21, [153, 161, 167, 172, 176, 177, 179, 209, 216, 217, 227, 229, 230]],
    [
      22,
      [
        129, 132, 133, 134, 136, 146, 154, 156, 160, 163, 164, 169, 170, 173, 178, 181, 185, 186,
        187, 189, 190, 196, 198, 228, 232, 233,
      ],
    ],
    [
      23,
      [
        1, 135, 137, 138, 139, 140, 141, 143, 147, 149, 150, 151, 152, 155, 157, 158, 165, 166, 168,
        174, 175, 180, 182, 183, 188, 191, 197, 231, 239,
      ],
    ],
    [24, [9, 142, 144, 145, 148, 159, 171, 206, 215, 225, 236, 237]],
    [25, [199, 207, 234, 235]],
    [26, [192, 193, 200, 201, 202, 205, 210, 213, 218, 219, 238, 240, 242, 243, 255]],
    [
      27,
      [
        203, 204, 211, 212, 214, 221, 222, 223, 241, 244, 245, 246, 247, 248, 250, 251, 252, 253,
        254,
      ],
    ],
    [
      28,
      [
        2, 3, 4, 5, 6, 7, 8, 11, 12, 14, 15, 16, 17, 18, 19, 20, 21, 23, 24, 25, 26, 27, 28, 29, 30,
        31, 127, 220, 249,
      ],
    ],
    [30, [10, 13, 22, 256]],
  ];

/** The end-of-string symbol. A string that contains it is invalid (RFC 7541, 5.2). */
const EOS = 256;
const LONGEST_BITS = 30;

interface CodesOfLength {
  readonly first: number;
  readonly symbols: readonly number[];
}

const codes: readonly (CodesOfLength | undefined)[] = numberCodes();

function numberCodes(): (CodesOfLength | undefined)[] {
  const numbered: (CodesOfLength | undefined)[] = new Array<undefined>(LONGEST_BITS + 1).fill(
    undefined,
  );
  let next = 0;
  let lengthBefore = 0;
  for (const [bits, given] of SYMBOLS_BY_LENGTH) {
    const symbols = typeof given === 'string' ? [...Buffer.from(given, 'latin1')] : given;
    next *= 2 ** (bits - lengthBefore);
    numbered[bits] = { first: next, symbols };
    next += symbols.length;
    lengthBefore = bits;
  }
  return numbered;
}

/** Decodes a Huffman-coded string. Returns null if it is invalid. */
export function decodeHuffman(coded: Uint8Array): Buffer | null {
  const decoded: number[] = [];
  let code = 0;
  let bits = 0;
  for (const byte of coded) {
    for (let shift = 7; shift >= 0; shift--) {
      code = (code << 1) | ((byte >> shift) & 1);
      bits++;
      if (bits > LONGEST_BITS) return null;
      const ofLength = codes[bits];
      const symbol = ofLength?.symbols[code - ofLength.first];
      if (symbol === undefined) continue;
      if (symbol === EOS) return null;
      decoded.push(symbol);
      code = 0;
      bits = 0;
    }
  }
  // The last byte is padded with ones.
  return bits < 8 && code === (1 << bits) - 1 ? Buffer.from(decoded) : null;
}
