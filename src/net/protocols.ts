/**
 * The number of bytes that `detectProtocol` needs. A member always sends at least this many bytes
 * at the start of a connection.
 */
export const START_BYTES = 8;

/** The types of TLS records that can begin a connection: alert and handshake (RFC 8446, 5.1). */
const TLS_RECORDS = [0x15, 0x16];
const TLS_MAJOR_VERSION = 3;
const HTTP1 = /^(HTTP\/1\.|(GET|HEAD|POST|PUT|DELETE|OPTIONS) [/*h])/;
/**
 * An HTTP/2 server begins with a SETTINGS frame. This pattern matches such a frame if its payload
 * is shorter than 256 bytes.
 */
const HTTP2_SETTINGS = /^0000..0400000000/;

/**
 * Detects the protocol of a connection from its first bytes. The result is used to explain why the
 * program at the other end is not a member.
 */
export function detectProtocol(start: Buffer): 'TLS' | 'HTTP/1.1' | 'HTTP/2' | null {
  const [type = 0, major, minor = Infinity, lengthHigh = Infinity] = start;
  const isRecord = TLS_RECORDS.includes(type) && major === TLS_MAJOR_VERSION;
  if (isRecord && minor <= 4 && lengthHigh <= 0x40) return 'TLS';
  if (HTTP1.test(start.toString('latin1', 0, 16))) return 'HTTP/1.1';
  return HTTP2_SETTINGS.test(start.toString('hex', 0, START_BYTES)) ? 'HTTP/2' : null;
}

/** The error text for a peer that answers in HTTP/1.1, or whose TLS server refuses HTTP/2. */
export const ANSWERS_IN_HTTP1 =
  'the peer answers in HTTP/1.1, but members speak HTTP/2, so the peer is a proxy, etcd or ' +
  'another program; a proxy between members must forward TCP';

/**
 * The error text for a peer that closes the connection at once. This happens when a TLS port
 * receives a plaintext connection, and when a member rejects the caller.
 */
export const CLOSED_AT_ONCE =
  'the peer closed the connection without an answer; see its log. ' +
  'The peer may expect TLS (https://), a different certificate, or a peer secret';

const WRONG_ANSWERS = {
  'HTTP/1.1': ANSWERS_IN_HTTP1,
  TLS: 'the peer expects TLS; use https:// in its peer URL',
  'HTTP/2':
    'the peer answers in HTTP/2 without using the peer secret, so it must be a proxy or ' +
    'another program; a proxy between members must forward TCP',
};

/**
 * Explains why an answer that begins with these bytes cannot come from a member. Returns null if
 * the protocol of the answer is not recognized.
 */
export function wrongAnswerReason(start: Buffer): string | null {
  const protocol = detectProtocol(start);
  return protocol && WRONG_ANSWERS[protocol];
}
