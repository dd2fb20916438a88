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
 * A connection attempt is abandoned when nothing has arrived for this long. A new attempt is faster
 * than waiting, because TCP retransmits lost packets at increasingly long intervals.
 */
const SILENCE_MS = 2_000;
/**
 * How long to try each address of a host, except the last one. By default Node.js gives up after
 * 250 ms, which a distant or busy peer can exceed.
 */
const ADDRESS_MS = SILENCE_MS / 2;

/**
 * The error codes with which a machine without IPv6 or IPv4 fails to connect to an address of that
 * family.
 */
const UNUSABLE_FAMILY: readonly unknown[] = ['ENETUNREACH', 'EADDRNOTAVAIL', 'EAFNOSUPPORT'];

/** How a member proves its identity to its peers. */
export interface PeerSecurity {
  /**
   * The TLS settings for https URLs. If they are absent, the system's certificate authorities are
   * trusted, as in etcd.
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
 * @param signal closes the connection, even after it was established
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
    // The lookup outlives this attempt, so that a later attempt can use the answer from a slow DNS
    // server.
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
  // The error listener is never removed, so that later errors are not unhandled.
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
 * Converts the error of a failed connection attempt. If the host has several addresses, `error`
 * contains one error for each of them.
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
