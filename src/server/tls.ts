import { clientSideUrls, type ServerConfig } from '../config/server-config.js';
import type { HostPort } from '../config/urls.js';
import type { Logger } from '../lib/logger.js';
import type { CertificateInUse } from '../tls/certificate-files.js';
import { isSecureUrl } from '../tls/listeners.js';
import { openTls, type PortTls } from '../tls/port-tls.js';

/**
 * TLS for the client, metrics and HTTP URLs. Null when none of them is secure.
 *
 * @throws TlsFileError
 */
export async function openClientTls(config: ServerConfig, logger: Logger): Promise<PortTls | null> {
  const { clientTls, dataDir } = config;
  const hosts = secureHosts(clientSideUrls(config));
  return hosts.length === 0 ? null : openTls(clientTls, { dataDir, port: 'client', hosts }, logger);
}

/**
 * TLS for peer traffic. Null without TLS options when neither this member nor one of `peerUrls` has
 * a secure URL.
 *
 * @throws TlsFileError
 */
export async function openPeerTls(
  { peerTls, dataDir, listenPeerUrls, initialAdvertisePeerUrls }: ServerConfig,
  peerUrls: readonly string[],
  logger: Logger,
): Promise<PortTls | null> {
  const hosts = secureHosts([...listenPeerUrls, ...initialAdvertisePeerUrls]);
  // With these options, a peer may change to https later.
  const hasOptions = peerTls.isAuto || peerTls.ca !== null || peerTls.clientCert !== null;
  if (hosts.length === 0 && !hasOptions && !peerUrls.some(isSecureUrl)) return null;
  return openTls(peerTls, { dataDir, port: 'peer', hosts }, logger);
}

/**
 * The certificates that new connections use, without duplicates. Automatic TLS certificates are
 * omitted, because they are never verified and so their expiry has no effect.
 */
export async function certificatesInUse(
  ports: readonly (PortTls | null)[],
): Promise<CertificateInUse[]> {
  const sources = ports.flatMap((port) =>
    port?.client.verifies ? [port.server.source, port.client.source] : [],
  );
  const materials = await Promise.all([...new Set(sources)].map((source) => source.current()));
  const all = materials.flatMap(({ certificates }) => certificates);
  return [...new Map(all.map((one) => [`${one.file} ${one.subject} ${one.serial}`, one])).values()];
}

function secureHosts(urls: readonly HostPort[]): string[] {
  return [...new Set(urls.filter((url) => url.isSecure).map(({ host }) => host || 'localhost'))];
}
