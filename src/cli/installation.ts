import { readFileSync } from 'node:fs';
import type { TlsOptions } from '../client/tls-options.js';
import { readJwtKeys } from '../config/auth-token.js';
import { gatherOptions, resolveOptions } from '../config/config.js';
import { readRootPassword } from '../config/credentials.js';
import type { GatheredOptions } from '../config/flags.js';
import { openPeerSecret } from '../config/peer-secret.js';
import type { LoadedConfig, ServerConfig } from '../config/server-config.js';
import { isWildcard, withHost } from '../config/urls.js';
import { silentLogger } from '../lib/logger.js';
import { isSecureUrl } from '../net/urls.js';
import { type NamedFile, openTlsFiles } from '../tls/certificate-files.js';
import type { TlsPlan } from '../tls/port-tls.js';
import { RevocationList } from '../tls/revocation-list.js';
import type { Invocation } from './command.js';

/**
 * Reads the configuration as `raftkv server` does, from flags, environment and a file argument.
 *
 * @throws ConfigError
 */
export async function readConfig({
  args: [file],
  serverFlags,
}: Invocation): Promise<GatheredOptions & LoadedConfig> {
  const flags = file === undefined ? serverFlags : [['config-file', file] as const, ...serverFlags];
  const gathered = await gatherOptions(flags, process.env);
  return { ...gathered, ...resolveOptions(gathered, false) };
}

/** The URL at which a client on the same machine reaches the member. Empty if there is none. */
export function ownEndpoint(config: ServerConfig): string {
  const [at] = config.advertiseClientUrls;
  if (at === undefined || !isWildcard(at.host)) return at?.url ?? '';
  // A replica replaces the wildcard in its client URL with its peer URL's host or its own address.
  const named = config.initialAdvertisePeerUrls.find(({ host }) => !isWildcard(host));
  return withHost(at, named?.host || 'localhost').url;
}

/**
 * The certificates with which the member would call `endpoint` itself. Null without TLS, and if a
 * file is unreadable, which `checkKeyFiles` reports.
 */
export function ownClientTls(config: ServerConfig, endpoint: string): TlsOptions | null {
  const { cert, clientCert, clientKey, ca, isAuto } = config.clientTls;
  if (!isSecureUrl(endpoint)) return null;
  if (isAuto) return { insecureSkipVerify: true };
  const read = (file: NamedFile | null): string => (file ? readFileSync(file.path, 'utf8') : '');
  try {
    // No option names the CA of the server certificate, so we trust the certificate itself.
    const trusted = [cert, ca, config.peerTls.ca].map(read).join('\n');
    return { ca: trusted, cert: read(clientCert), key: read(clientKey) };
  } catch {
    return null;
  }
}

/** A certificate of the configuration and its expiry time in milliseconds since 1970. */
export interface CertificateEnd {
  readonly option: string;
  readonly path: string;
  readonly expiresAt: number;
}

/**
 * Reads the certificates and keys that a configuration names, as the member would at its start.
 *
 * @throws TlsFileError, ConfigError
 */
export async function checkKeyFiles(config: ServerConfig): Promise<CertificateEnd[]> {
  if (config.authToken.kind === 'jwt') readJwtKeys(config.authToken, '--auth-token');
  readRootPassword(config.initialRootPasswordFile);
  await openPeerSecret(config, silentLogger);
  const ends = [...(await checkPlan(config.clientTls)), ...(await checkPlan(config.peerTls))];
  return ends.filter(
    ({ path }, position) => ends.findIndex((other) => other.path === path) === position,
  );
}

async function checkPlan({
  cert,
  key,
  clientCert,
  clientKey,
  ca,
  crl,
  rules,
}: TlsPlan): Promise<CertificateEnd[]> {
  const ends: CertificateEnd[] = [];
  if (crl) await RevocationList.open(crl, silentLogger);
  for (const [own, ownKey] of [[cert, key] as const, [clientCert, clientKey] as const]) {
    if (own === null && ca === null) continue;
    const source = await openTlsFiles({ cert: own, key: ownKey, ca }, rules);
    const { expiresAt } = await source.current();
    if (own !== null && expiresAt !== null) ends.push({ ...own, expiresAt });
  }
  return ends;
}
