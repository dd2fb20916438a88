import { isIP, type Socket } from 'node:net';
import type { PeerCertificate, TLSSocket } from 'node:tls';
import { resolveAddress, resolveHost } from '../lib/names.js';
import { shortHost, unmapped } from '../net/peer-address.js';

/**
 * Returns the common name of a certificate, or null if it has none. If there are several, it
 * returns the last one, as Go does.
 */
export function readCommonName({ subject }: PeerCertificate): string | null {
  // Node returns an array if there are several common names, although its types do not say so.
  const names = [subject.CN].flat();
  return names.at(-1) || null;
}

/** The certificate of the other end. Null if it presented none, or if the connection has closed. */
export function readPeerCertificate(socket: TLSSocket): PeerCertificate | null {
  const certificate = socket.getPeerCertificate() as PeerCertificate | null;
  return certificate?.raw === undefined ? null : certificate;
}

/** Returns why the peer has no trusted certificate. */
export function untrustedReason(socket: TLSSocket): string {
  if (!readPeerCertificate(socket)) return 'it presented no certificate';
  // `authorizationError` is declared as an Error, but is actually an error code of OpenSSL.
  const code = String(socket.authorizationError);
  if (UNKNOWN_AUTHORITY.includes(code)) return 'its certificate is signed by an unknown authority';
  return VERIFY_ERRORS[code] ?? `its certificate is refused (${code})`;
}

const VERIFY_ERRORS: Readonly<Record<string, string>> = {
  CERT_HAS_EXPIRED: 'its certificate has expired',
  CERT_NOT_YET_VALID: 'its certificate is not valid yet',
  INVALID_PURPOSE:
    'its certificate has the wrong extended key usage for its role (TLS client or TLS server)',
};

const UNKNOWN_AUTHORITY = [
  'DEPTH_ZERO_SELF_SIGNED_CERT',
  'SELF_SIGNED_CERT_IN_CHAIN',
  'UNABLE_TO_GET_ISSUER_CERT',
  'UNABLE_TO_GET_ISSUER_CERT_LOCALLY',
  'UNABLE_TO_VERIFY_LEAF_SIGNATURE',
  'CERT_SIGNATURE_FAILURE',
];

/** Restricts which trusted certificates are accepted. At least one of the two lists is empty. */
export interface AllowedNames {
  /** Accepted common names, compared exactly. */
  readonly commonNames: readonly string[];
  /** Accepted host names. The certificate must be valid for one of them. */
  readonly hostnames: readonly string[];
}

export const ANY_NAME: AllowedNames = { commonNames: [], hostnames: [] };

export function hasAllowList({ commonNames, hostnames }: AllowedNames): boolean {
  return commonNames.length + hostnames.length > 0;
}

/** Returns why a certificate is not allowed, or null if it is allowed. */
export function notAllowedReason(
  certificate: PeerCertificate,
  allowed: AllowedNames,
): string | null {
  if (!hasAllowList(allowed)) return null;
  const { commonNames, hostnames } = allowed;
  const name = readCommonName(certificate);
  if (name !== null && commonNames.includes(name)) return null;
  if (hostnames.some((host) => isGoodFor(certificate, host))) return null;
  return `its certificate (${name ?? 'without a common name'}) has no allowed name`;
}

/**
 * Whether the certificate is valid for `host`. As in Go, only subject alternative names count, not
 * the common name, and a wildcard must be the whole first label.
 */
export function isGoodFor(certificate: PeerCertificate, host: string): boolean {
  const { addresses, hosts } = alternativeNames(certificate);
  if (isIP(host)) return addresses.map(plainAddress).includes(plainAddress(host));
  const name = host.toLowerCase().replace(/\.$/, '');
  const matches = [name, `${name}.`, name.replace(/^[^.]+\./, '*.')];
  return hosts.some((pattern) => matches.includes(pattern.toLowerCase()));
}

function alternativeNames({ subjectaltname = '' }: PeerCertificate) {
  const alternatives = subjectaltname.split(', ');
  return {
    addresses: alternatives.flatMap((name) => /^IP Address:(.+)$/.exec(name)?.[1] ?? []),
    hosts: alternatives.flatMap((name) => /^DNS:(.+)$/.exec(name)?.[1] ?? []),
  };
}

/**
 * Checks where a peer connection comes from, as etcd does. If the certificate lists addresses or
 * hosts, the connection must come from one of them. Resolves to the reason for rejecting the
 * connection, or to null if it passes the check.
 */
export async function wrongOriginReason(
  socket: Socket,
  certificate: PeerCertificate,
): Promise<string | null> {
  // Unix sockets have no addresses, and their clients run on this machine.
  if (socket.remoteAddress === undefined && socket.localAddress === undefined) return null;
  const { addresses, hosts } = alternativeNames(certificate);
  const from = plainAddress(socket.remoteAddress ?? '');
  if (
    addresses.length + hosts.length === 0 ||
    addresses.some((address) => plainAddress(address) === from)
  ) {
    return null;
  }
  if (await comesFromAny(socket, from, hosts)) return null;
  return (
    `its certificate names ${[...addresses, ...hosts].join(', ')}, ` +
    `but the connection comes from ${from}`
  );
}

/**
 * The extended key usages that allow a certificate to identify a server (RFC 5280, 4.2.1.12):
 * serverAuth and anyExtendedKeyUsage.
 */
const SERVER_USAGES: readonly string[] = ['1.3.6.1.5.5.7.3.1', '2.5.29.37.0'];

/**
 * Checks that a certificate belongs to a particular member. Returns the reason if the check fails,
 * and otherwise null. A trusted signature is not enough, because the authority that signs the
 * members' certificates may also sign certificates for clients and other servers. The certificate
 * must therefore name the member's host and be valid for use by a server.
 *
 * @param hosts the hosts in the member's peer URLs, or null if the certificate's owner has not said
 *   which member it is
 */
export function notMemberReason(
  certificate: PeerCertificate,
  hosts: readonly string[] | null,
): string | null {
  const { subjectaltname, ext_key_usage: usages } = certificate;
  if (hosts && !hosts.some((host) => isGoodFor(certificate, host))) {
    const names =
      subjectaltname ?? `no host, only the common name ${readCommonName(certificate) ?? '""'}`;
    return (
      `its certificate names ${names}, ` +
      `expected ${hosts.join(' or ') || 'the host of a peer URL'}`
    );
  }
  if (usages === undefined || usages.some((usage) => SERVER_USAGES.includes(usage))) return null;
  return 'its certificate is only valid for clients, expected the extended key usage serverAuth';
}

/**
 * Whether the address `from` belongs to one of `hosts`. Does both forward and reverse DNS lookups,
 * as etcd does. The first match cancels the other lookups.
 */
async function comesFromAny(
  socket: Socket,
  from: string,
  hosts: readonly string[],
): Promise<boolean> {
  if (hosts.length === 0) return false;
  const done = new AbortController();
  const { signal } = done;
  socket.once('close', () => done.abort());
  const hasAddress = async (host: string) =>
    (await resolveHost(host, signal)).map(plainAddress).includes(from);
  const isNamed = (name: string) =>
    hosts.some((host) => (host.startsWith('*.') ? name.endsWith(host.slice(1)) : name === host));
  const checks = [
    ...hosts.filter((host) => !host.startsWith('*.')).map(hasAddress),
    resolveAddress(from, signal).then((names) => names.some(isNamed)),
  ];
  return new Promise<boolean>((resolve) => {
    const ended = checks.map(async (check) => (await check) && resolve(true));
    void Promise.allSettled(ended).then(() => resolve(false));
  }).finally(() => done.abort());
}

/**
 * Normalizes an address. An IPv4-mapped IPv6 address becomes IPv4, and IPv6 gets its short form.
 */
function plainAddress(address: string): string {
  return shortHost(unmapped(address).replace(/%.*$/, ''));
}
