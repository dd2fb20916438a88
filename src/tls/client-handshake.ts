import { isIP, type Socket } from 'node:net';
import { checkServerIdentity, connect, type SecureContext, type TLSSocket } from 'node:tls';
import { asError } from '../lib/errors.js';
import { ANSWERS_IN_HTTP1 } from '../net/protocols.js';
import { describeVerifyError, notAllowedReason } from './peer-certificate.js';
import type { ClientTls } from './port-tls.js';

/** How a client secures a connection. */
export interface HandshakeTls extends ClientTls {
  /**
   * The certificate of the server must be valid for this host. It may differ from the address of
   * the connection.
   */
  readonly host: string;
}

/**
 * Performs the client side of a TLS handshake for HTTP/2, with the current certificates. On
 * failure, it closes `socket` and rejects with the reason.
 */
export async function secureConnection(socket: Socket, tls: HandshakeTls): Promise<TLSSocket> {
  // The check of `socket.destroyed` below reports a closed connection.
  socket.on('error', () => socket.destroy());
  try {
    const { context } = await tls.source.current();
    if (socket.destroyed) throw new Error('the peer closed the connection');
    const secure = await handshake(socket, context, tls);
    const refusal = await tls.revocations?.admit(secure);
    if (!refusal && !secure.destroyed) return secure;
    secure.destroy();
    throw new Error(refusal ?? 'the peer closed the connection; it may want another certificate');
  } catch (thrown) {
    socket.destroy();
    throw new Error(asError(thrown).message, { cause: thrown });
  }
}

function handshake(
  socket: Socket,
  secureContext: SecureContext,
  { host, verifies, allowed }: HandshakeTls,
): Promise<TLSSocket> {
  return new Promise((resolve, reject) => {
    const secure = connect({
      socket,
      secureContext,
      ...(isIP(host) === 0 ? { servername: host } : {}),
      ALPNProtocols: ['h2'],
      // Checked below, with a better error message.
      rejectUnauthorized: false,
      checkServerIdentity: () => undefined,
    });
    const fail = (reason: string): void => {
      secure.on('error', () => undefined).destroy();
      reject(new Error(reason));
    };
    const onError = (error: Error): void => fail(whyFailed(error));
    const onClose = (): void => {
      const reason =
        'the peer closed the connection during the handshake; it may want another certificate';
      // If the socket has an error, such as a timeout, it was this end that closed it.
      fail(socket.errored?.message ?? reason);
    };
    secure.once('error', onError).once('close', onClose);
    secure.once('secureConnect', () => {
      secure.off('error', onError).off('close', onClose);
      const refusal = verifies ? whyRefused(secure, host) : null;
      const notAllowed =
        refusal ?? (verifies ? notAllowedReason(secure.getPeerCertificate(), allowed) : null);
      if (notAllowed !== null) fail(notAllowed);
      else resolve(secure.on('error', () => undefined)); // until the caller has its own listener
    });
  });
}

function whyRefused(socket: TLSSocket, host: string): string | null {
  // `authorizationError` is declared as an Error, but is actually a code.
  if (!socket.authorized) return describeVerifyError(String(socket.authorizationError));
  const certificate = socket.getPeerCertificate();
  if (checkServerIdentity(host, certificate) === undefined) return null;
  return `its certificate is not for ${host}, but for ${certificate.subjectaltname ?? 'no host'}`;
}

function whyFailed(error: Error): string {
  const { reason, code } = error as Error & { reason?: string; code?: string };
  if (reason === 'wrong version number') return 'the peer does not use TLS';
  if (reason?.endsWith('no application protocol')) return ANSWERS_IN_HTTP1;
  if (code === 'ECONNRESET') {
    return 'the peer closed the connection during the handshake; it restarts, or does not use TLS';
  }
  return reason ?? error.message;
}
