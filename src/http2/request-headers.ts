import type { Head } from './header-blocks.js';
import { fieldBytes, literalField, NOT_INDEXED, stringLiteral } from './hpack.js';

/** Connection-specific headers, which HTTP/2 forbids (RFC 9113, 8.2.2). */
const CONNECTION_FIELDS: ReadonlySet<string> = new Set([
  'connection',
  'keep-alive',
  'proxy-connection',
  'transfer-encoding',
  'upgrade',
]);

const VALID_NAME = /^[!#$%&'*+\-.^_`|~0-9a-z]+$/;
const INVALID_VALUE = /[\0\r\n]/;
const GRPC_TYPE = /^application\/grpc(?:$|[+;])/;
const TIMEOUT = /^(\d{1,8})([HMSmun])$/;

const MS_PER_UNIT: Readonly<Record<string, number>> = {
  H: 3_600_000,
  M: 60_000,
  S: 1_000,
  m: 1,
  u: 1e-3,
  n: 1e-6,
};

const PSEUDO_HEADER_MISSING = ':method, :scheme or :path is missing';

/** The request headers of a call, as a server reads them. */
export class RequestHead implements Head {
  method = '';
  path = '';
  /** Whether `content-type` is a gRPC content type. */
  isGrpc = false;
  /** The compression of the messages (`grpc-encoding`). */
  encoding = 'identity';
  /**
   * The value of `grpc-timeout`. It is Infinity if the header is absent, and NaN if the header is
   * malformed.
   */
  timeoutMs = Infinity;
  /** The value of `content-length`, or -1 if the header is absent. */
  contentLength = -1;
  /** Why the request is malformed (RFC 9113, 8.1.1), or null if it is valid. */
  malformed: string | null = null;
  readonly bytes: number;
  #scheme = '';
  #hasPseudoHeader = false;
  /** Names and values of all headers except pseudo-headers, alternating. */
  readonly #metadata: string[] = [];

  /** @param fields names and values, alternating */
  constructor(fields: readonly string[]) {
    let bytes = 0;
    for (let i = 0; i < fields.length && this.malformed === null; i += 2) {
      const name = fields[i] as string;
      const value = fields[i + 1] as string;
      bytes += fieldBytes(name, value);
      if (INVALID_VALUE.test(value)) this.malformed = `invalid value of header ${name}`;
      else if (name.startsWith(':')) this.#addPseudo(name, value);
      else this.#add(name, value);
    }
    if (
      this.malformed === null &&
      (this.method === '' || this.path === '' || this.#scheme === '')
    ) {
      this.malformed = PSEUDO_HEADER_MISSING;
    }
    this.bytes = bytes;
  }

  /**
   * The reason why these fields are not valid as trailers, or null if they are valid. Trailers must
   * not contain pseudo-headers (RFC 9113, 8.1).
   */
  get trailerProblem(): string | null {
    if (this.#hasPseudoHeader) return 'a pseudo-header in trailers';
    return this.malformed === PSEUDO_HEADER_MISSING ? null : this.malformed;
  }

  /**
   * Returns the first value of the metadata key `key`. Pass the key in lower case. If it ends in
   * `-bin`, the value is decoded from base64.
   */
  metadata(key: string): string | undefined {
    const fields = this.#metadata;
    for (let i = 0; i < fields.length; i += 2) {
      if (fields[i] !== key) continue;
      const value = fields[i + 1] as string;
      return key.endsWith('-bin')
        ? Buffer.from(value.split(',', 1)[0] as string, 'base64').toString()
        : value;
    }
    return undefined;
  }

  #addPseudo(name: string, value: string): void {
    this.#hasPseudoHeader = true;
    if (this.#metadata.length > 0) this.malformed = `${name} after other headers`;
    else if (name === ':method' && this.method === '') this.method = value;
    else if (name === ':path' && this.path === '') this.path = value;
    else if (name === ':scheme' && this.#scheme === '') this.#scheme = value;
    // Like etcd, accept any `:authority`, because some clients send a URL or a socket path.
    else if (name !== ':authority') this.malformed = `unknown or repeated pseudo-header ${name}`;
  }

  #add(name: string, value: string): void {
    this.#metadata.push(name, value);
    if (!VALID_NAME.test(name)) {
      this.malformed = 'invalid header name';
    } else if (CONNECTION_FIELDS.has(name)) {
      this.malformed = `connection-specific header ${name}`;
    } else if (name === 'te' && value !== 'trailers') {
      this.malformed = 'the value of the "te" header is not "trailers"';
    } else if (name === 'content-type') {
      this.isGrpc = GRPC_TYPE.test(value);
    } else if (name === 'grpc-encoding') {
      this.encoding = value;
    } else if (name === 'grpc-timeout') {
      this.timeoutMs = parseTimeout(value);
    } else if (name === 'content-length') {
      this.#addContentLength(value);
    }
  }

  #addContentLength(value: string): void {
    if (/^\d{1,15}$/.test(value)) this.contentLength = Number(value);
    else this.malformed = 'content-length is not a number';
  }
}

/** Converts the value of a `grpc-timeout` header to ms. Returns NaN if it is malformed. */
function parseTimeout(value: string): number {
  const [, digits, unit = ''] = TIMEOUT.exec(value) ?? [];
  return Number(digits) * (MS_PER_UNIT[unit] ?? NaN);
}

/** The header values that are the same for all calls of a client. */
export interface CallerHeaders {
  /** The host and port of the server. */
  readonly authority: string;
  readonly isSecure: boolean;
}

/**
 * References to entries of HPACK's static table. The first three each stand for a whole header. The
 * last two stand only for a header name, and must be followed by a literal value.
 */
const METHOD_POST = 0x83;
const SCHEME_HTTP = 0x86;
const SCHEME_HTTPS = 0x87;
const AUTHORITY_NAME = 0x01;
const PATH_NAME = 0x04;

/**
 * Encodes the headers of a call without using HPACK's dynamic table. The table would save little,
 * because members rarely open new calls. They send their frequent messages over a long-lived
 * stream.
 *
 * @param timeoutMs Infinity if the call has no deadline
 */
export function requestHeaders(path: string, caller: CallerHeaders, timeoutMs: number): Buffer {
  const fields: (readonly [name: string, value: string])[] = [
    ['content-type', 'application/grpc'],
    ['te', 'trailers'],
  ];
  if (timeoutMs !== Infinity) {
    fields.push(['grpc-timeout', `${Math.max(1, Math.ceil(timeoutMs))}m`]);
  }
  return Buffer.concat([
    Buffer.from([METHOD_POST, caller.isSecure ? SCHEME_HTTPS : SCHEME_HTTP, PATH_NAME]),
    stringLiteral(path),
    Buffer.from([AUTHORITY_NAME]),
    stringLiteral(caller.authority),
    ...fields.map(([name, value]) => literalField(NOT_INDEXED, name, value)),
  ]);
}
