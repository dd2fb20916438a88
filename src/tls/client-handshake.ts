import { isIP, type Socket } from 'node:net';
import { checkServerIdentity, connect, type TLSSocket } from 'node:tls';
import { ANSWERS_IN_HTTP1 } from '../net/protocols.js';
import type { TlsError } from './certificate-files.js';
import { certificateChain } from './chain.js';
import { isGoodFor, notAllowedReason, untrustedReason } from './peer-certificate.js';
import type { ClientTls } from './port-tls.js';

/** How a client secures a connection. */
export interface HandshakeTls extends ClientTls {
  /**
   * The host for which the server's certificate must be valid. This host may differ from the
   * address that the client connects to.
   */
  readonly host: string;
}

/**
 * Performs the client side of a TLS handshake for HTTP/2, with the current certificates. On
 * failure, it closes `socket` and rejects with the reason.
 */
export async function secureConnection(socket: Socket, tls: HandshakeTls): Promise<TLSSocket> {
  // On an error, only destroy the socket. The check of `socket.destroyed` below then reports the
  // failure.
  socket.on('error', () => socket.destroy());
  try {
    const { context, authorities } = await tls.source.current();
    if (socket.destroyed) throw new Error('the peer closed the connection');
    const secure = connect({
      socket,
      secureContext: context,
      ...(isIP(tls.host) === 0 ? { servername: tls.host } : {}),
      ALPNProtocols: ['h2'],
      // Disable Node's checks of the certificate and of the host name. `whyRefused` makes both
      // checks, with better error messages.
      rejectUnauthorized: false,
      checkServerIdentity: () => undefined,
    });
    const refusal =
      (await awaitHandshake(socket, secure)) ??
      whyRefused(secure, tls) ??
      (await tls.revocations?.admit(secure, certificateChain(secure, authorities)));
    if (!refusal && !secure.destroyed) return secure;
    secure.destroy();
    throw new Error(
      refusal ?? 'the peer closed the connection; it may require a different client certificate',
    );
  } catch (thrown) {
    socket.destroy();
    throw thrown;
  }
}

/** Resolves to the reason if the handshake fails, and otherwise to null. */
function awaitHandshake(socket: Socket, secure: TLSSocket): Promise<string | null> {
  const closed =
    'the peer closed the connection during the handshake; ' +
    'it may require a different client certificate';
  return new Promise((resolve) => {
    secure
      .once('secureConnect', () => resolve(null))
      // This listener is never removed, so that errors after the handshake are handled too.
      .on('error', (error: Error) => resolve(whyFailed(error)))
      // If this process destroyed the underlying socket with an error, such as a timeout, report
      // that error. Otherwise, report that the peer closed the connection.
      .once('close', () => resolve(socket.errored?.message ?? closed));
  });
}

function whyRefused(socket: TLSSocket, { verifies, host, allowed }: HandshakeTls): string | null {
  if (!verifies) return null;
  if (!socket.authorized) return untrustedReason(socket);
  const certificate = socket.getPeerCertificate();
  // As usual in Node.js, the common name counts if there are no alternative names.
  const isForHost = certificate.subjectaltname
    ? isGoodFor(certificate, host)
    : checkServerIdentity(host, certificate) === undefined;
  if (isForHost) return notAllowedReason(certificate, allowed);
  return `its certificate is not for ${host}, but for ${certificate.subjectaltname ?? 'no host'}`;
}

function whyFailed({ reason, code, message }: TlsError): string {
  if (reason === 'wrong version number') return 'the peer does not use TLS';
  if (reason?.endsWith('no application protocol')) return ANSWERS_IN_HTTP1;
  if (code === 'ECONNRESET') {
    return (
      'the peer closed the connection during the handshake; ' +
      'the peer is restarting or does not support TLS on this port'
    );
  }
  return reason ?? message;
}
