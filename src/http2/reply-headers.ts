import { type CallStatus, TOO_MANY_REQUESTS } from '../rpc/handlers.js';
import { DETAIL_TRAILER, Status } from '../rpc/status.js';
import type { Head } from './header-blocks.js';
import {
  DEFAULT_TABLE_BYTES,
  fieldBytes,
  INDEXED,
  integer,
  literalField as literal,
  NOT_INDEXED,
  stringLiteral,
} from './hpack.js';
import type { MessageHeaders } from './sender.js';

/**
 * References to the static table. STATUS_200 encodes the whole field `:status: 200`. STATUS_NAME
 * encodes only the name `:status`, and must be followed by a literal value.
 */
const STATUS_200 = 0x88;
const STATUS_NAME = 0x08;
/**
 * A reference to the newest field of the dynamic table. NEWEST + 1 and NEWEST + 2 refer to the two
 * fields that were added before it.
 */
const NEWEST = 0xbe;

const TYPE_NAME = 'content-type';
const TYPE = 'application/grpc';
const ACCEPT_NAME = 'grpc-accept-encoding';
const ACCEPT = 'identity,deflate,gzip';
const STATUS_FIELD = 'grpc-status';
const MESSAGE_FIELD = 'grpc-message';

/** The size of the three fields that the server adds to the client's dynamic table. */
const TABLE_BYTES =
  fieldBytes(TYPE_NAME, TYPE) + fieldBytes(ACCEPT_NAME, ACCEPT) + fieldBytes(STATUS_FIELD, '0');
/**
 * Status messages longer than this are truncated, so that a header block always fits into one
 * frame, even if percent-encoding triples the length of the message.
 */
const MAX_MESSAGE_BYTES = 4_000;

const HEADERS_LITERAL = Buffer.concat([
  Buffer.from([STATUS_200]),
  literal(INDEXED, TYPE_NAME, TYPE),
  literal(INDEXED, ACCEPT_NAME, ACCEPT),
]);
const HEADERS_NOT_INDEXED = Buffer.concat([
  Buffer.from([STATUS_200]),
  literal(NOT_INDEXED, TYPE_NAME, TYPE),
  literal(NOT_INDEXED, ACCEPT_NAME, ACCEPT),
]);
/**
 * The same headers as above, but encoded as references to the dynamic table. There are two
 * versions, because adding `grpc-status: 0` to the table shifts the indexes of the other fields.
 * HEADERS_NEWEST is used until that field is added, and HEADERS_BEFORE_STATUS afterwards.
 */
const HEADERS_NEWEST = Buffer.from([STATUS_200, NEWEST + 1, NEWEST]);
const HEADERS_BEFORE_STATUS = Buffer.from([STATUS_200, NEWEST + 2, NEWEST + 1]);
const OK_LITERAL = literal(INDEXED, STATUS_FIELD, '0');
const OK_NOT_INDEXED = literal(NOT_INDEXED, STATUS_FIELD, '0');
const OK_NEWEST = Buffer.from([NEWEST]);

/**
 * Encodes the header blocks of the replies on one connection. Every successful reply has the same
 * three fields, so the encoder adds them to the client's dynamic table (RFC 7541, 2.3.2). From then
 * on, the headers of such a reply take three bytes and its trailers one byte. The caller must send
 * all returned blocks, in the order in which they were returned.
 */
export class ReplyHeaders implements MessageHeaders {
  #tableBytes = DEFAULT_TABLE_BYTES;
  /**
   * Whether the client's dynamic table contains the reply headers (`#hasHeaders`) and the trailer
   * `grpc-status: 0` (`#hasOk`).
   */
  #hasHeaders = false;
  #hasOk = false;
  /**
   * The table size update to send at the start of the next block. It is set when the client changes
   * SETTINGS_HEADER_TABLE_SIZE (RFC 7541, 4.2).
   */
  #prefix: Buffer | null = null;

  /** Applies the client's SETTINGS_HEADER_TABLE_SIZE. Empties the table if the size changes. */
  setTableSize(bytes: number): void {
    if (bytes === this.#tableBytes) return;
    this.#tableBytes = bytes;
    this.#hasHeaders = false;
    this.#hasOk = false;
    this.#prefix = Buffer.concat([
      integer(0x20, 5, 0),
      integer(0x20, 5, Math.min(bytes, DEFAULT_TABLE_BYTES)),
    ]);
  }

  /** The headers of a reply. They come before the first message. */
  headers(): Buffer {
    if (this.#tableBytes < TABLE_BYTES) return this.#block(HEADERS_NOT_INDEXED);
    if (this.#hasHeaders) return this.#hasOk ? HEADERS_BEFORE_STATUS : HEADERS_NEWEST;
    this.#hasHeaders = true;
    return this.#block(HEADERS_LITERAL);
  }

  /**
   * Encodes the trailers of a reply, which come after the last message.
   *
   * @param status the status of a failed call, or null if the call succeeded
   */
  trailers(status: CallStatus | null): Buffer {
    if (status) return this.#block(failureTrailers(status));
    // Do not add grpc-status to the table before the headers are in it, because the table
    // references in the constants above assume that the headers are added first.
    if (this.#tableBytes < TABLE_BYTES || !this.#hasHeaders) return this.#block(OK_NOT_INDEXED);
    if (this.#hasOk) return OK_NEWEST;
    this.#hasOk = true;
    return this.#block(OK_LITERAL);
  }

  /** A reply without messages: "Trailers-Only" in the gRPC specification. */
  trailersOnly(status: CallStatus | null): Buffer {
    return this.#block(status === TOO_MANY_REQUESTS ? REFUSAL : headersAndTrailers(status));
  }

  /** A reply to a request that is not gRPC. */
  httpStatus(code: number): Buffer {
    return this.#block(Buffer.concat([Buffer.from([STATUS_NAME]), stringLiteral(String(code))]));
  }

  #block(block: Buffer): Buffer {
    const prefix = this.#prefix;
    if (!prefix) return block;
    this.#prefix = null;
    return Buffer.concat([prefix, block]);
  }
}

/**
 * The reply `too many requests`. It is encoded in advance, because an overloaded member sends it
 * thousands of times per second.
 */
const REFUSAL = headersAndTrailers(TOO_MANY_REQUESTS);

function headersAndTrailers(status: CallStatus | null): Buffer {
  return Buffer.concat([HEADERS_NOT_INDEXED, status ? failureTrailers(status) : OK_NOT_INDEXED]);
}

function failureTrailers({ code, message, detail }: CallStatus): Buffer {
  return Buffer.concat([
    literal(NOT_INDEXED, STATUS_FIELD, String(code)),
    literal(NOT_INDEXED, MESSAGE_FIELD, percentEncoded(message)),
    ...(detail ? [literal(NOT_INDEXED, DETAIL_TRAILER, detail)] : []),
  ]);
}

/**
 * Encodes `message` as percent-encoded UTF-8, as the gRPC specification requires for
 * `grpc-message`.
 */
function percentEncoded(message: string): string {
  if (message.length <= MAX_MESSAGE_BYTES && /^[ -$&-~]*$/.test(message)) return message;
  const bytes = Buffer.alloc(MAX_MESSAGE_BYTES);
  const { written } = new TextEncoder().encodeInto(message, bytes);
  return bytes
    .toString('latin1', 0, written)
    .replace(
      /[^ -$&-~]/g,
      (byte) => `%${byte.charCodeAt(0).toString(16).toUpperCase().padStart(2, '0')}`,
    );
}

/** The headers or the trailers of a reply, as a client reads them. */
export class ReplyHead implements Head {
  readonly bytes: number;
  /** The value of `:status`. It is null in trailers, which do not have this field. */
  readonly httpStatus: string | null;
  /** How the call ended. Null in the initial headers, which are followed by messages. */
  readonly status: CallStatus | null;

  /** @param fields a list of alternating header names and values */
  constructor(fields: readonly string[]) {
    const values = new Map<string, string>();
    let bytes = 0;
    for (let i = 0; i < fields.length; i += 2) {
      const [name = '', value = ''] = fields.slice(i, i + 2);
      bytes += fieldBytes(name, value);
      if (!values.has(name)) values.set(name, value);
    }
    this.bytes = bytes;
    this.httpStatus = values.get(':status') ?? null;
    const code = values.get(STATUS_FIELD);
    const message = percentDecoded(values.get(MESSAGE_FIELD) ?? '');
    this.status =
      code === undefined
        ? null
        : { code: (/^\d{1,2}$/.test(code) ? Number(code) : Status.UNKNOWN) as Status, message };
  }
}

function percentDecoded(message: string): string {
  try {
    return decodeURIComponent(message);
  } catch {
    return message;
  }
}
