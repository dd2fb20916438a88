import { readFileSync } from 'node:fs';
import { isLoopback } from '../lib/names.js';
import { type NamedFile, parseCertificates, type TlsRules } from '../tls/certificate-files.js';
import { filesIn } from '../tls/certificate-folder.js';
import { toOpenSslCiphers } from '../tls/cipher-suites.js';
import { hasAllowList, notMemberReason } from '../tls/peer-certificate.js';
import type { TlsPlan } from '../tls/port-tls.js';
import { isCredential, readablePath } from './credentials.js';
import { ConfigError } from './errors.js';
import type { OptionKey, OptionNames, OptionValues } from './options.js';
import type { PeerPort } from './peer-secret.js';
import { type HostPort, isWildcard, tcpUrl } from './urls.js';

/** The names of the TLS options for client traffic. `PEER` has their counterparts for peers. */
const CLIENT = {
  plan: 'clientTls',
  listen: ['listenClientUrls', 'listenMetricsUrls', 'listenClientHttpUrls'],
  cert: 'certFile',
  key: 'keyFile',
  clientCert: 'clientCertFile',
  clientKey: 'clientKeyFile',
  ca: 'trustedCaFile',
  crl: 'clientCrlFile',
  auto: 'autoTls',
  auth: 'clientCertAuth',
} as const;
const PEER = {
  plan: 'peerTls',
  listen: ['listenPeerUrls'],
  cert: 'peerCertFile',
  key: 'peerKeyFile',
  clientCert: 'peerClientCertFile',
  clientKey: 'peerClientKeyFile',
  ca: 'peerTrustedCaFile',
  crl: 'peerCrlFile',
  auto: 'peerAutoTls',
  auth: 'peerClientCertAuth',
} as const;

type Port = typeof CLIENT | typeof PEER;
type FileKey = Port['cert' | 'key' | 'clientCert' | 'clientKey' | 'ca' | 'crl'];

/**
 * Applies the defaults that follow from `--tls-dir`.
 *
 * @param values the option values, with the usual defaults already filled in
 */
export function withTlsDefaults<Values extends OptionValues>(
  values: Values,
  isGiven: (key: OptionKey) => boolean,
): Values {
  if (values.tlsDir === null) return values;
  const { cert, key, ca } = filesIn(values.tlsDir);
  const secure = (urls: readonly HostPort[]): HostPort[] =>
    urls.map((at) => tcpUrl(at.host, at.port, true));
  const clientCertAuth = isGiven('clientCertAuth') ? values.clientCertAuth : true;
  const defaults: Partial<OptionValues> = {
    listenClientUrls: secure(values.listenClientUrls),
    certFile: cert,
    keyFile: key,
    clientCertAuth,
    // Set the CA only if `clientCertAuth` is on, because setting a trusted CA is enough to make the
    // member require client certificates.
    trustedCaFile: clientCertAuth ? ca : null,
    listenPeerUrls: secure(values.listenPeerUrls),
    peerCertFile: cert,
    peerKeyFile: key,
    peerClientCertAuth: true,
    peerTrustedCaFile: ca,
  };
  const missing = Object.entries(defaults).filter(([name]) => !isGiven(name as OptionKey));
  return { ...values, ...Object.fromEntries(missing) };
}

/**
 * The TLS settings for client and peer traffic.
 *
 * @throws ConfigError when TLS options contradict each other or are incomplete
 */
export function tlsPlans(values: OptionValues, names: OptionNames): Record<Port['plan'], TlsPlan> {
  const { peerCertAllowedCn: commonNames, peerCertAllowedHostname: hostnames } = values;
  if (commonNames.length > 0 && hostnames.length > 0) {
    throw new ConfigError(
      `${names.peerCertAllowedCn} and ${names.peerCertAllowedHostname} cannot be used together`,
    );
  }
  const plans = {
    clientTls: {
      ...planPort(CLIENT, values, names),
      allowed: {
        commonNames: values.clientCertAllowedCn,
        hostnames: values.clientCertAllowedHostname,
      },
      checksOrigin: false,
    },
    peerTls: {
      ...planPort(PEER, values, names),
      allowed: { commonNames, hostnames },
      checksOrigin: !values.peerSkipClientSanVerification,
    },
  };
  for (const port of [CLIENT, PEER]) requireAuthority(port, plans[port.plan], values, names);
  return plans;
}

/**
 * Without a CA file, a port trusts the public authorities. Only a list of allowed names then keeps
 * other people's certificates out.
 */
function requireAuthority(port: Port, plan: TlsPlan, values: OptionValues, names: OptionNames) {
  const usesTls = port.listen.some((listen) => values[listen].some(({ isSecure }) => isSecure));
  if (!usesTls || !plan.requiresClientCertificate || plan.ca || hasAllowList(plan.allowed)) return;
  throw new ConfigError(
    `${names[port.auth]} without ${names[port.ca]} would accept certificates from all public ` +
      'authorities, and anybody can get such a certificate; ' +
      `set ${names[port.ca]} to the certificate of your own authority`,
  );
}

function planPort(port: Port, values: OptionValues, names: OptionNames) {
  const inTlsDir = values.tlsDir === null ? [] : Object.values(filesIn(values.tlsDir));
  const file = (key: FileKey): NamedFile | null => {
    const path = values[key];
    if (path === null) return null;
    const option = names[inTlsDir.includes(path) ? 'tlsDir' : key];
    return { option, path: key === port.crl ? path : readablePath(path) };
  };
  const requireBoth = (cert: FileKey, key: FileKey) => {
    if (values[cert] && !values[key]) throw new ConfigError(`${names[cert]} needs ${names[key]}`);
    if (values[key] && !values[cert]) throw new ConfigError(`${names[key]} needs ${names[cert]}`);
  };
  requireBoth(port.cert, port.key);
  requireBoth(port.clientCert, port.clientKey);
  const [cert, key, ca] = [file(port.cert), file(port.key), file(port.ca)];
  const isAuto = values[port.auto] && cert === null;
  const requiresClientCertificate = values[port.auth] || ca !== null;
  const pair = `${names[port.cert]} and ${names[port.key]}`;
  for (const listen of port.listen) {
    const secure = values[listen].find(({ isSecure }) => isSecure);
    if (secure && !cert && !isAuto) {
      throw new ConfigError(
        `${names[listen]} ${secure.url}: https:// needs ${names.tlsDir}, ` +
          `or ${pair}, or ${names[port.auto]}`,
      );
    }
    if (secure && isAuto && requiresClientCertificate) {
      throw new ConfigError(
        `${names[port.auto]} cannot verify certificates, ` +
          `but ${names[port.auth]} requires verification; ` +
          `use ${pair} instead`,
      );
    }
  }
  return {
    cert,
    key,
    clientCert: file(port.clientCert) ?? cert,
    clientKey: file(port.clientKey) ?? key,
    ca,
    crl: file(port.crl),
    isAuto,
    autoValidityYears: values.selfSignedCertValidity,
    requiresClientCertificate,
    rules: resolveRules(values, names),
  };
}

function resolveRules(
  { tlsMinVersion, tlsMaxVersion, cipherSuites }: OptionValues,
  names: OptionNames,
): TlsRules {
  const [min, max] = [names.tlsMinVersion, names.tlsMaxVersion];
  if (tlsMinVersion === 'TLS1.3' && tlsMaxVersion === 'TLS1.2') {
    throw new ConfigError(`${min} ${tlsMinVersion} is above ${max} ${tlsMaxVersion}`);
  }
  if (tlsMinVersion === 'TLS1.3' && cipherSuites.length > 0) {
    throw new ConfigError(
      `${names.cipherSuites} has no effect on TLS 1.3, ` +
        `which is the only version that ${min} allows; remove ${names.cipherSuites}`,
    );
  }
  return {
    ciphers: cipherSuites.length === 0 ? null : toOpenSslCiphers(cipherSuites),
    minVersion: VERSIONS[tlsMinVersion],
    maxVersion: VERSIONS[tlsMaxVersion || 'TLS1.3'],
  };
}

const VERSIONS = { 'TLS1.2': 'TLSv1.2', 'TLS1.3': 'TLSv1.3' } as const;

/** Finds TLS settings that are valid but likely to be mistakes. */
export function* tlsWarnings(config: TlsOptions, names: OptionNames): Iterable<string> {
  for (const port of [CLIENT, PEER]) {
    const { cert, isAuto, requiresClientCertificate } = config[port.plan];
    const [listen] = port.listen;
    const plain = config[listen].find(({ isSecure, socketPath }) => !isSecure && !socketPath);
    if (plain && (cert || isAuto || requiresClientCertificate)) {
      const hasSecret = port === PEER && (config.peerSecretFile ?? config.peerSecret);
      const problem = hasSecret ? 'is protected only by the peer secret' : 'is not encrypted';
      yield `${names[listen]} ${plain.url} ${problem}: TLS options have no effect on http URLs`;
    }
  }
  yield* new Set(copyWarnings(config));
  yield* peerCertificateWarnings(config, names);
}

/**
 * Warns if a TLS file is a systemd credential, which is a copy of the original file. Operators
 * expect a member to notice when they replace a certificate or CA file, but systemd does not update
 * the copy.
 */
function* copyWarnings({ clientTls, peerTls }: TlsOptions): Iterable<string> {
  for (const { cert, clientCert, ca } of [clientTls, peerTls]) {
    for (const file of [cert, clientCert, ca]) {
      if (!file || !isCredential(file.path)) continue;
      yield (
        `${file.option} ${file.path} is a copy made by systemd, ` +
        'so the member notices a renewed certificate only after a restart; to avoid that, ' +
        "let the member's user read the original file and its directory"
      );
    }
  }
}

/**
 * Warns if the other members would reject this member's peer certificate. Without an allow list,
 * they accept a certificate only if it names the host of the peer that presents it.
 */
function* peerCertificateWarnings(
  { peerTls, initialAdvertisePeerUrls }: TlsOptions,
  names: OptionNames,
): Iterable<string> {
  const { clientCert, requiresClientCertificate, allowed } = peerTls;
  // Skip loopback hosts. A member with data may be started without `--initial-advertise-peer-urls`,
  // and the default, localhost, says nothing about its real host.
  const hosts = initialAdvertisePeerUrls.flatMap(({ host, isSecure }) =>
    isSecure && !isLoopback(host) && !isWildcard(host) ? [host] : [],
  );
  const checksHost = requiresClientCertificate && !hasAllowList(allowed);
  if (clientCert === null || !checksHost || hosts.length === 0) return;
  try {
    const [certificate] = parseCertificates(clientCert, readFileSync(clientCert.path));
    const reason = notMemberReason(certificate.toLegacyObject(), hosts);
    if (reason === null) return;
    yield (
      `${clientCert.option} ${clientCert.path}: the other members will reject this member, ` +
      `because ${reason}; use another certificate, ` +
      `or allow this certificate on all members with ${names.peerCertAllowedCn}`
    );
  } catch {
    // An unreadable certificate is reported when it is loaded.
  }
}

interface TlsOptions extends PeerPort {
  readonly listenClientUrls: readonly HostPort[];
  readonly initialAdvertisePeerUrls: readonly HostPort[];
  readonly clientTls: TlsPlan;
}
