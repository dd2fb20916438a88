import { once } from 'node:events';
import { connect, isIP } from 'node:net';
import { asError } from '../lib/errors.js';
import { lookupUntil } from '../lib/names.js';
import { onAbort } from '../lib/on-abort.js';
import { isSecureUrl, parseEndpoint } from '../net/urls.js';
import { secureConnection } from '../tls/client-handshake.js';
import type { PeerSecret } from '../tls/peer-secret.js';
import { type ClientTls, systemTls } from '../tls/port-tls.js';

/**
 * A connection attempt is abandoned when nothing has arrived for this long. Starting a new attempt
 * is faster than waiting for the old one, because TCP retransmits lost packets at increasingly long
 * intervals.
 */
const SILENCE_MS = 2_000;
/**
 * How long to try one address of a host before moving on to the next. The limit does not apply to
 * the last address. By default Node.js moves on after 250 ms, but a distant or busy peer can take
 * longer than that to answer.
 */
const ADDRESS_MS = SILENCE_MS / 2;

/**
 * The error codes that a connection attempt fails with if this machine does not support the address
 * family (IPv4 or IPv6) of the target.
 */
const UNUSABLE_FAMILY: readonly unknown[] = ['ENETUNREACH', 'EADDRNOTAVAIL', 'EAFNOSUPPORT'];

/** How a member proves its identity to its peers. */
export interface PeerSecurity {
  /**
   * The TLS settings for https URLs. If they are absent, the default certificate authorities of
   * Node.js are trusted, as in etcd.
   */
  readonly tls?: ClientTls | null | undefined;
  readonly secret?: PeerSecret | null | undefined;
  /** The name for which the certificate of the peer must be valid. Default: the host of its URL. */
  readonly serverName?: string | undefined;
}

/** The machine responds, but nothing listens at the port. */
export class PortClosedError extends Error {}

/** The connection was made, but one end does not accept the other. */
export class RejectedError extends Error {}

/**
 * Connects to the member at `url`. Rejects with the reason if that fails.
 *
 * @param signal aborting this signal closes the connection, even if it is already established
 */
export async function dial(
  url: string,
  { tls, secret, serverName }: PeerSecurity,
  signal: AbortSignal,
) {
  const endpoint = parseEndpoint(url);
  if (endpoint === null) throw new Error('the URL is not valid');
  const { path, host, port, authority } = endpoint;
  const socket = connect({
    ...(path ? { path } : { host, port }),
    // The DNS lookup continues even if this attempt times out. If the DNS server is slow, a later
    // attempt can then use the result of this lookup.
    lookup: lookupUntil(signal),
    noDelay: true,
    autoSelectFamilyAttemptTimeout: ADDRESS_MS,
  });
  // Do not use the socket's `signal` option. Node.js never removes the listener that it adds for
  // that option, so the sockets of all attempts would stay in memory.
  socket.once(
    'close',
    onAbort(signal, () => socket.destroy(new Error('closed by this member'))),
  );
  let isResolving = !path && isIP(host) === 0;
  socket.once('lookup', () => (isResolving = false));
  socket.setTimeout(SILENCE_MS, () => {
    const from = isResolving ? ' from DNS' : '';
    socket.destroy(new Error(`no answer${from} within ${SILENCE_MS / 1000} s`));
  });
  // This listener is never removed, so that a later socket error cannot become an uncaught
  // exception.
  socket.on('error', () => undefined);
  await once(socket, 'connect').catch((error: Error) => Promise.reject(toDialError(error)));
  try {
    const outer = isSecureUrl(url)
      ? await secureConnection(socket, {
          ...(tls ?? (await systemTls())),
          host: serverName ?? host,
        })
      : socket;
    const stream = secret ? await secret.connect(outer) : outer;
    socket.setTimeout(0);
    return { stream, authority };
  } catch (thrown) {
    throw new RejectedError(asError(thrown).message);
  }
}

/**
 * Converts the error of a failed connection attempt to a PortClosedError or a plain Error. If the
 * host has several addresses, `error` contains one error for each of them.
 */
function toDialError(error: NodeJS.ErrnoException): Error {
  const errors =
    error instanceof AggregateError ? (error.errors as NodeJS.ErrnoException[]) : [error];
  const tried = errors.filter(({ code }) => !UNUSABLE_FAMILY.includes(code));
  const { message } = tried[0] ?? errors[0] ?? error;
  return tried.length > 0 && tried.every(({ code }) => code === 'ECONNREFUSED')
    ? new PortClosedError(message)
    : new Error(message);
}
