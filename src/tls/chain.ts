import { X509Certificate } from 'node:crypto';
import type { DetailedPeerCertificate, TLSSocket } from 'node:tls';

/**
 * Returns the certificates on which the trust in the peer may rest, to be looked up in a revocation
 * list. Call this only once for each socket.
 *
 * Node does not show the chain that OpenSSL has verified. It links certificates by name, so the
 * peer can hide an authority behind a decoy, or by changing the order. Unless Node's chain is
 * valid, every certificate that the peer has sent therefore counts, as in etcd.
 *
 * @param authorities the certificates in the CA file
 */
export function certificateChain(
  socket: TLSSocket,
  authorities: readonly X509Certificate[],
): X509Certificate[] {
  const shown = withIssuers<DetailedPeerCertificate>(socket.getPeerCertificate(true)).map(
    ({ raw }) => new X509Certificate(raw),
  );
  const [own] = shown;
  if (!own || !socket.authorized) return shown;
  const sent = isValid(shown, authorities) ? [] : readSent(socket, own);
  const chain = new Set([...shown, ...sent]);
  // The loop also visits the authorities that it adds.
  for (const certificate of chain) {
    for (const authority of authorities) {
      if (isSignedBy(certificate, authority)) chain.add(authority);
    }
  }
  return [...chain];
}

function withIssuers<T extends { raw: Buffer; issuerCertificate?: T | undefined }>(next?: T): T[] {
  const chain: T[] = [];
  // Stop at the root certificate, which names itself as its issuer.
  for (; next?.raw && !chain.includes(next); next = next.issuerCertificate) chain.push(next);
  return chain;
}

function isValid(chain: X509Certificate[], authorities: readonly X509Certificate[]): boolean {
  const [certificate, issuer] = chain;
  if (!certificate || !isCurrent(certificate)) return false;
  if (authorities.some((authority) => isSignedBy(certificate, authority))) return true;
  return !!issuer?.ca && isSignedBy(certificate, issuer) && isValid(chain.slice(1), authorities);
}

function isCurrent({ validFrom, validTo }: X509Certificate): boolean {
  return Date.parse(validFrom) <= Date.now() && Date.now() <= Date.parse(validTo);
}

function isSignedBy(certificate: X509Certificate, issuer: X509Certificate): boolean {
  return certificate.checkIssued(issuer) && certificate.verify(issuer.publicKey);
}

const MAX_LEAKED_BYTES = 2 * 2 ** 20;
let leakedBytes = 0;
/** The leaked certificates, by the fingerprint of the peer's own certificate. */
const leaked = new Map<string, X509Certificate[]>();

/**
 * Returns all certificates that the peer has sent. Node.js 20 and 22 remove them from the socket
 * and never free them. There, this function reads each peer's chain once, and limits the total.
 */
function readSent(socket: TLSSocket, own: X509Certificate): X509Certificate[] {
  const known = leaked.get(own.fingerprint256);
  if (known?.every(isCurrent)) return known;
  // A second reading would let one peer use up the limit.
  if (known || leakedBytes > MAX_LEAKED_BYTES) {
    throw new Error(
      'cannot check this irregular certificate chain; remove expired certificates ' +
        'from it and put it in order, or run the member with Node.js 24 or later',
    );
  }
  const sent = withIssuers(socket.getPeerX509Certificate());
  if (sent.length > 1 && !socket.getPeerX509Certificate()?.issuerCertificate) {
    for (const { raw } of sent) leakedBytes += raw.length;
    leaked.set(own.fingerprint256, sent.filter(isCurrent));
  }
  return sent;
}
