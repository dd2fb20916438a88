/** The number of bytes to read for `detectProtocol`. No message from a peer is shorter. */
export const START_BYTES = 8;

/** TLS records: an alert, or a handshake (RFC 8446, 5.1). */
const TLS_RECORDS = [0x15, 0x16];
const TLS_MAJOR_VERSION = 3;
const HTTP1 = /^(HTTP\/1\.|(GET|HEAD|POST|PUT|DELETE|OPTIONS) [/*h])/;
/** A SETTINGS frame of less than 256 bytes, with which an HTTP/2 server begins. */
const HTTP2_SETTINGS = /^0000..0400000000/;

/** Recognizes the first bytes of a connection, to explain why the other end is not a member. */
export function detectProtocol(start: Buffer): 'TLS' | 'HTTP/1.1' | 'HTTP/2' | null {
  const [type = 0, major, minor = Infinity, lengthHigh = Infinity] = start;
  const isRecord = TLS_RECORDS.includes(type) && major === TLS_MAJOR_VERSION;
  if (isRecord && minor <= 4 && lengthHigh <= 0x40) return 'TLS';
  if (HTTP1.test(start.toString('latin1', 0, 16))) return 'HTTP/1.1';
  return HTTP2_SETTINGS.test(start.toString('hex', 0, START_BYTES)) ? 'HTTP/2' : null;
}

/** The error text for a peer that answers in HTTP/1.1, or whose TLS server refuses HTTP/2. */
export const ANSWERS_IN_HTTP1 =
  'the peer answers in HTTP/1.1, but members speak HTTP/2: it is a proxy, etcd or another ' +
  'program; a proxy between members must forward TCP';

/**
 * The error text for a peer that closes the connection at once. A TLS port does this to a plaintext
 * connection, and a member does it to a caller that it rejects.
 */
export const CLOSED_AT_ONCE =
  'the peer closed the connection without an answer; see its log: ' +
  'it may expect TLS (https://), another certificate, or a secret';

const WRONG_ANSWERS = {
  'HTTP/1.1': ANSWERS_IN_HTTP1,
  TLS: 'the peer expects TLS; use https:// in its peer URL',
  'HTTP/2':
    'the peer answers in HTTP/2 without using the secret: it is a proxy or another ' +
    'program; a proxy between members must forward TCP',
};

/** Why an answer that begins with these bytes is not from a member. Null if that is unknown. */
export function wrongAnswerReason(start: Buffer): string | null {
  const protocol = detectProtocol(start);
  return protocol && WRONG_ANSWERS[protocol];
}
