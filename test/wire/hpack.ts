import {
  DEFAULT_TABLE_BYTES,
  fieldBytes,
  HpackDecoder,
  INDEXED,
  integer,
  literalField,
  NOT_INDEXED,
  STATIC_TABLE,
} from '../../src/http2/hpack.js';

/*
 * The header blocks of the load generator. They repeat, so both directions remember them, and a
 * call costs a few bytes.
 */

/** Decodes the header blocks of one connection, in the order they came. */
export class HeaderDecoder {
  readonly #decoder = new HpackDecoder(Infinity);
  /** Short blocks, while the table stays as it is. */
  readonly #memo = new Map<string, ReadonlyMap<string, string>>();

  decode(block: Buffer): ReadonlyMap<string, string> {
    const memoKey = block.length <= 16 ? block.toString('latin1') : '';
    const known = this.#memo.get(memoKey);
    if (known !== undefined) return known;
    const { generation } = this.#decoder;
    const fields = this.#decoder.decode(block, 0, block.length);
    const headers = new Map<string, string>();
    for (let at = 0; at < fields.length; at += 2) {
      headers.set(fields[at] as string, fields[at + 1] as string);
    }
    if (generation !== this.#decoder.generation) this.#memo.clear();
    else if (memoKey !== '') this.#memo.set(memoKey, headers);
    return headers;
  }
}

const METHOD_POST = 0x83;
const SCHEME_HTTP = 0x86;

/** Encodes the headers of gRPC calls on one connection, in the order they are sent. */
export class HeaderEncoder {
  readonly #authority: string;
  /** Place of "name value" in the order of insertion into the server's table. */
  readonly #inserted = new Map<string, number>();
  #insertedSize = 0;
  readonly #memo = new Map<string, Buffer>();

  constructor(authority: string) {
    this.#authority = authority;
  }

  /**
   * The header block of a call to `path`, such as `/etcdserverpb.KV/Put`, with `metadata` in lower
   * case.
   */
  callHeaders(path: string, metadata: readonly (readonly [string, string])[] = []): Buffer {
    const known = metadata.length === 0 ? this.#memo.get(path) : undefined;
    if (known !== undefined) return known;
    const before = this.#inserted.size;
    const block = Buffer.from([
      METHOD_POST,
      SCHEME_HTTP,
      ...this.#header(':path', path),
      ...this.#header(':authority', this.#authority),
      ...this.#header('content-type', 'application/grpc'),
      ...this.#header('te', 'trailers'),
      ...metadata.flatMap(([name, value]) => [...this.#header(name, value)]),
    ]);
    // Each insertion shifts the indexes of the entries before it.
    if (this.#inserted.size > before) this.#memo.clear();
    else if (metadata.length === 0) this.#memo.set(path, block);
    return block;
  }

  #header(name: string, value: string): Buffer {
    const key = `${name} ${value}`;
    const place = this.#inserted.get(key);
    if (place !== undefined) {
      return integer(0x80, 7, STATIC_TABLE.length + this.#inserted.size - place);
    }
    // The server's table must never evict: then a place, once taken, stays right.
    const fits = this.#insertedSize + fieldBytes(name, value) <= DEFAULT_TABLE_BYTES;
    if (!fits) return literalField(NOT_INDEXED, name, value);
    this.#insertedSize += fieldBytes(name, value);
    this.#inserted.set(key, this.#inserted.size);
    return literalField(INDEXED, name, value);
  }
}
