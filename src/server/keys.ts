import { readJwtKeys } from '../config/auth-token.js';
import { readRootPassword } from '../config/credentials.js';
import { ConfigError } from '../config/errors.js';
import { openPeerSecret } from '../config/peer-secret.js';
import { clientSideUrls, type ServerConfig } from '../config/server-config.js';
import type { HostPort } from '../config/urls.js';
import type { Logger } from '../lib/logger.js';
import { allUrls } from '../lifecycle/survey.js';
import { isSecureUrl } from '../net/urls.js';
import type { CertificateInUse } from '../tls/certificate-files.js';
import { openTls, type PortTls } from '../tls/port-tls.js';

export const API = { component: 'api' };
export const TRANSPORT = { component: 'transport' };

/** The configuration of a process, with its certificates and secrets. */
export type Setup = Readonly<Awaited<ReturnType<typeof readKeys>>>;

/**
 * Reads the certificates, keys and secrets of the process. This happens only once, even if a
 * replica joins its cluster again, because the files may be pipes that cannot be read twice.
 *
 * @throws ConfigError, TlsFileError
 */
export async function readKeys(config: ServerConfig, logger: Logger) {
  const { authToken, dataDir, clientTls } = config;
  const hosts = secureHosts(clientSideUrls(config));
  return {
    config,
    logger,
    secret: await openPeerSecret(config, logger.child(TRANSPORT)),
    jwtKeys: authToken.kind === 'jwt' ? readJwtKeys(authToken, '--auth-token') : null,
    rootPassword: readRootPassword(config.initialRootPasswordFile),
    /** The TLS settings for the client, metrics and HTTP URLs. Null if none of them is secure. */
    clientTls:
      hosts.length > 0
        ? await openTls(clientTls, { dataDir, port: 'client', hosts }, logger.child(API))
        : null,
    peerTls: await openPeerTls(config, otherPeerUrls(config), logger),
  };
}

/**
 * Sets up TLS for peer traffic, or resolves to null if TLS is not needed. TLS is needed if peer TLS
 * options are given, if one of this member's own peer URLs is secure, or if `peerUrls` contains a
 * secure URL.
 *
 * @throws TlsFileError
 */
export async function openPeerTls(
  { peerTls, dataDir, listenPeerUrls, initialAdvertisePeerUrls }: ServerConfig,
  peerUrls: readonly string[],
  logger: Logger,
): Promise<PortTls | null> {
  const hosts = secureHosts([...listenPeerUrls, ...initialAdvertisePeerUrls]);
  // If TLS options are given, set up TLS even if no URL is secure, because a peer may switch to
  // https later.
  const hasOptions = peerTls.isAuto || peerTls.ca !== null || peerTls.clientCert !== null;
  if (hosts.length === 0 && !hasOptions && !peerUrls.some(isSecureUrl)) return null;
  return openTls(peerTls, { dataDir, port: 'peer', hosts }, logger.child(TRANSPORT));
}

/** The peer URLs of the other members in --initial-cluster. Empty when the flag is invalid. */
export function otherPeerUrls({ bootstrap, name }: ServerConfig): string[] {
  if (bootstrap instanceof ConfigError) return [];
  return allUrls(bootstrap.members.filter((member) => member.name !== name));
}

/**
 * The certificates that new connections use, without duplicates. Automatic TLS certificates are
 * omitted, because they are never verified and so their expiry has no effect.
 */
export async function certificatesInUse({
  clientTls,
  peerTls,
}: Setup): Promise<CertificateInUse[]> {
  const sources = [clientTls, peerTls].flatMap((port) =>
    port?.client.verifies ? [port.server.source, port.client.source] : [],
  );
  const materials = await Promise.all([...new Set(sources)].map((source) => source.current()));
  const all = materials.flatMap(({ certificates }) => certificates);
  return [
    ...new Map(
      all.map((certificate) => [
        `${certificate.file} ${certificate.subject} ${certificate.serial}`,
        certificate,
      ]),
    ).values(),
  ];
}

function secureHosts(urls: readonly HostPort[]): string[] {
  return [...new Set(urls.filter((url) => url.isSecure).map(({ host }) => host || 'localhost'))];
}
