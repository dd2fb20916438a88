import type { ServerConfig } from '../config/server-config.js';
import type { HostPort } from '../config/urls.js';
import type { Logger } from '../lib/logger.js';
import { isSecureUrl } from '../tls/listeners.js';
import { openTls, type PortTls } from '../tls/port-tls.js';

/**
 * TLS for the client, metrics and HTTP URLs. Null when none of them is secure.
 *
 * @throws TlsFileError
 */
export async function openClientTls(config: ServerConfig, logger: Logger): Promise<PortTls | null> {
  const { clientTls, dataDir, listenClientUrls, listenMetricsUrls, listenClientHttpUrls } = config;
  const hosts = secureHosts([...listenClientUrls, ...listenMetricsUrls, ...listenClientHttpUrls]);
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

function secureHosts(urls: readonly HostPort[]): string[] {
  return [...new Set(urls.filter((url) => url.isSecure).map(({ host }) => host || 'localhost'))];
}
