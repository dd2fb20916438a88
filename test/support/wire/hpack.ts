import {
  DEFAULT_TABLE_BYTES,
  fieldBytes,
  INDEXED,
  integer,
  literalField,
  NOT_INDEXED,
  STATIC_TABLE,
} from '../../../src/http2/hpack.js';

export type Metadata = readonly (readonly [string, string])[];

const POST_AND_HTTP = Buffer.of(0x83, 0x86);

/**
 * Encodes the headers of gRPC calls on one connection, in the order they are sent. It uses the
 * server's table as common clients do, so that a call costs a few bytes.
 */
export class HeaderEncoder {
  /** Each "name value" in the server's table, the newest first. */
  readonly #table: string[] = [];
  #tableBytes = 0;
  /** The blocks of calls without metadata, by path. */
  readonly #blocks = new Map<string, Buffer>();

  constructor(private readonly authority: string) {}

  /** @param metadata with names in lower case */
  callHeaders(path: string, metadata?: Metadata): Buffer {
    const known = !metadata && this.#blocks.get(path);
    if (known) return known;
    const bytesBefore = this.#tableBytes;
    const fields: Metadata = [
      [':path', path],
      [':authority', this.authority],
      ['content-type', 'application/grpc'],
      ['te', 'trailers'],
      ...(metadata ?? []),
    ];
    const block = Buffer.concat([POST_AND_HTTP, ...fields.map((field) => this.#field(...field))]);
    // Each insertion shifts the indexes of the entries before it.
    if (this.#tableBytes > bytesBefore) this.#blocks.clear();
    else if (!metadata) this.#blocks.set(path, block);
    return block;
  }

  #field(name: string, value: string): Buffer {
    const key = `${name} ${value}`;
    const index = this.#table.indexOf(key);
    if (index >= 0) return integer(0x80, 7, STATIC_TABLE.length + 1 + index);
    const tableBytes = this.#tableBytes + fieldBytes(name, value);
    // The server's table must never evict an entry, because this one does not.
    if (tableBytes > DEFAULT_TABLE_BYTES) return literalField(NOT_INDEXED, name, value);
    this.#tableBytes = tableBytes;
    this.#table.unshift(key);
    return literalField(INDEXED, name, value);
  }
}
