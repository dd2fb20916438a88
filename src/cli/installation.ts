import { readJwtKeys } from '../config/auth-token.js';
import { gatherOptions, resolveOptions } from '../config/config.js';
import type { GatheredOptions } from '../config/flags.js';
import { readPeerSecret } from '../config/peer-secret.js';
import type { LoadedConfig, ServerConfig } from '../config/server-config.js';
import { silentLogger } from '../lib/logger.js';
import { TlsFileSource } from '../tls/certificate-files.js';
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
  const flags = file === undefined ? serverFlags : [`--config-file=${file}`, ...serverFlags];
  const gathered = await gatherOptions({ args: flags, environment: process.env });
  return { ...gathered, ...resolveOptions(gathered, false) };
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
  readPeerSecret(config, '--peer-secret-file');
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
    const source = await TlsFileSource.open({ cert: own, key: ownKey, ca }, rules);
    const { expiresAt } = await source.current();
    if (own !== null && expiresAt !== null) ends.push({ ...own, expiresAt });
  }
  return ends;
}
