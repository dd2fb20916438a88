import {
  createECDH,
  createHash,
  createPrivateKey,
  createPublicKey,
  pbkdf2,
  X509Certificate,
} from 'node:crypto';
import type { Socket } from 'node:net';
import { createSecureContext, createServer, type TLSSocket } from 'node:tls';
import { promisify } from 'node:util';
import { DisconnectedError } from '../net/handshake.js';
import { secureConnection } from './client-handshake.js';
import { HandshakeQueue, whyHandshakeFailed } from './listeners.js';
import { ANY_NAME, readPeerCertificate } from './peer-certificate.js';

/* Members of all releases must derive the same key, so SALT and ITERATIONS must never change. */
const SALT = 'raftkv peer secret';
/** Slows down attempts to guess a weak secret from the public key. */
const ITERATIONS = 100_000;
/** The size of a P-256 private key. Each coordinate of a P-256 public key has the same size. */
const KEY_BYTES = 32;
export const KEY_ID_BYTES = 8;
const NAME = { commonName: 'raftkv-peer' };

export type SecretKey = Readonly<Awaited<ReturnType<typeof deriveKey>>>;

/**
 * Derives a key pair from a secret. All members with that secret get the same pair. Both ends of a
 * TLS 1.3 connection present a certificate with the public key, and each end checks that the other
 * end's key equals its own. The rest of the certificate is ignored, so clocks and host names do not
 * matter.
 */
export async function deriveKey(secret: string) {
  const scalar = await promisify(pbkdf2)(secret, SALT, ITERATIONS, KEY_BYTES, 'sha256');
  const curve = createECDH('prime256v1');
  curve.setPrivateKey(scalar);
  // The point consists of one byte for the format, followed by both coordinates.
  const point = curve.getPublicKey();
  const jwk = {
    kty: 'EC',
    crv: 'P-256',
    d: scalar.toString('base64url'),
    x: point.toString('base64url', 1, 1 + KEY_BYTES),
    y: point.toString('base64url', 1 + KEY_BYTES),
  };
  const key = createPrivateKey({ key: jwk, format: 'jwk' });
  const { signCertificate } = await import('./make-certificate.js');
  const cert = signCertificate(
    { name: NAME, issuer: { name: NAME, key }, hosts: [], from: 0, until: Date.UTC(9999, 0) },
    createPublicKey(key),
  );
  const pem = key.export({ type: 'pkcs8', format: 'pem' });
  const options = { cert, key: pem, ca: cert, minVersion: 'TLSv1.3' } as const;
  const context = createSecureContext(options);
  const material = { context, expiresAt: null, authorities: [], certificates: [] };
  const source = { current: async () => material };
  const client = { source, verifies: false, allowed: ANY_NAME, host: NAME.commonName };

  const requireSameKey = (secure: TLSSocket): TLSSocket => {
    // Read the public key from the certificate's `raw` bytes, because the certificate's `pubkey`
    // field has a different type in Deno than in Node.js.
    const raw = readPeerCertificate(secure)?.raw;
    if (raw && new X509Certificate(raw).checkPrivateKey(key)) return secure;
    secure.destroy();
    throw new Error(
      'it claims to have the secret, but does not have the key that is derived from the secret',
    );
  };
  const queue = new HandshakeQueue();
  const accept = (socket: Socket) =>
    new Promise<TLSSocket>((resolve, reject) => {
      const fail = (reason: string | null): void =>
        reject(reason === null ? new DisconnectedError() : new Error(reason));
      socket.once('close', () => fail(null));
      // Create a separate server for each socket. That way, the server's events concern only this
      // socket, and the server has no earlier TLS session that a caller could resume.
      queue.add(socket, () =>
        createServer({ ...options, requestCert: true, rejectUnauthorized: false })
          .on('secureConnection', (secure) => resolve(secure.on('error', () => secure.destroy())))
          .on('tlsClientError', (error) => fail(whyHandshakeFailed(error)))
          .emit('connection', socket),
      );
    }).then(requireSameKey);
  return {
    secret,
    /**
     * Identifies the key in the plaintext greeting that precedes TLS (peer-secret.ts). The id is
     * public.
     */
    id: createHash('sha256').update(point).digest().subarray(0, KEY_ID_BYTES),
    /**
     * `connect` performs the caller's side of the handshake, and `accept` performs the listener's
     * side. Both reject with the reason if the handshake fails.
     */
    connect: (socket: Socket) => secureConnection(socket, client).then(requireSameKey),
    accept,
  };
}
