import { X509Certificate } from 'node:crypto';
import { readFileSync } from 'node:fs';
import type { NamedFile, TlsRules } from '../tls/certificate-files.js';
import { filesIn } from '../tls/certificate-folder.js';
import { hasAllowList, notMemberReason } from '../tls/peer-certificate.js';
import { type TlsPlan, toOpenSslCiphers } from '../tls/port-tls.js';
import { isCredential, readablePath } from './credentials.js';
import { ConfigError } from './errors.js';
import type { NameOf, OptionKey, OptionValues } from './options.js';
import type { PeerPort } from './peer-secret.js';
import { type HostPort, isLoopback, isWildcard, withPort } from './urls.js';

type FileKey = { [K in OptionKey]: OptionValues[K] extends string | null ? K : never }[OptionKey];

/**
 * The defaults that follow from `--tls-dir`.
 *
 * @param values with the usual defaults
 */
export function withTlsDefaults<Values extends OptionValues>(
  values: Values,
  isGiven: (key: OptionKey) => boolean,
): Values {
  if (values.tlsDir === null) return values;
  const { cert, key, ca } = filesIn(values.tlsDir);
  const secure = (urls: readonly HostPort[]): HostPort[] =>
    urls.map((at) => withPort({ ...at, isSecure: true }, at.port));
  const clientCertAuth = isGiven('clientCertAuth') ? values.clientCertAuth : true;
  const defaults: Partial<OptionValues> = {
    listenClientUrls: secure(values.listenClientUrls),
    certFile: cert,
    keyFile: key,
    clientCertAuth,
    // Setting this option would require client certificates even without `clientCertAuth`.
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
export function tlsPlans(
  values: OptionValues,
  nameOf: NameOf,
): { readonly client: TlsPlan; readonly peer: TlsPlan } {
  const rules = rulesOf(values, nameOf);
  const inTlsDir = values.tlsDir === null ? [] : Object.values(filesIn(values.tlsDir));
  const file = (key: FileKey): NamedFile | null => {
    const path = values[key];
    if (path === null) return null;
    const isRevocationList = key === 'clientCrlFile' || key === 'peerCrlFile';
    const option = nameOf(inTlsDir.includes(path) ? 'tlsDir' : key);
    return { option, path: isRevocationList ? path : readablePath(path) };
  };
  const client: TlsPlan = {
    ...pairs(file, nameOf, ['certFile', 'keyFile'], ['clientCertFile', 'clientKeyFile']),
    ca: file('trustedCaFile'),
    crl: file('clientCrlFile'),
    isAuto: values.autoTls && values.certFile === null,
    autoValidityYears: values.selfSignedCertValidity,
    requiresClientCertificate: values.clientCertAuth || values.trustedCaFile !== null,
    allowed: { commonNames: [], hostnames: values.clientCertAllowedHostname },
    checksOrigin: false,
    rules,
  };
  const peer: TlsPlan = {
    ...pairs(
      file,
      nameOf,
      ['peerCertFile', 'peerKeyFile'],
      ['peerClientCertFile', 'peerClientKeyFile'],
    ),
    ca: file('peerTrustedCaFile'),
    crl: file('peerCrlFile'),
    isAuto: values.peerAutoTls && values.peerCertFile === null,
    autoValidityYears: values.selfSignedCertValidity,
    requiresClientCertificate: values.peerClientCertAuth || values.peerTrustedCaFile !== null,
    allowed: { commonNames: values.peerCertAllowedCn, hostnames: values.peerCertAllowedHostname },
    checksOrigin: !values.peerSkipClientSanVerification,
    rules,
  };
  if (values.peerCertAllowedCn.length > 0 && values.peerCertAllowedHostname.length > 0) {
    const [cn, hostname] = [nameOf('peerCertAllowedCn'), nameOf('peerCertAllowedHostname')];
    throw new ConfigError(`${cn} and ${hostname} cannot be used together`);
  }
  for (const listen of ['listenClientUrls', 'listenMetricsUrls', 'listenClientHttpUrls'] as const) {
    checkPort(
      values[listen],
      client,
      [listen, 'certFile', 'keyFile', 'autoTls', 'clientCertAuth'],
      nameOf,
    );
  }
  checkPort(
    values.listenPeerUrls,
    peer,
    ['listenPeerUrls', 'peerCertFile', 'peerKeyFile', 'peerAutoTls', 'peerClientCertAuth'],
    nameOf,
  );
  return { client, peer };
}

function checkPort(
  urls: readonly HostPort[],
  plan: TlsPlan,
  keys: readonly OptionKey[],
  nameOf: NameOf,
): void {
  const [listen, cert, key, auto, auth] = keys.map(nameOf);
  const secure = urls.find(({ isSecure }) => isSecure);
  if (secure && !plan.cert && !plan.isAuto) {
    throw new ConfigError(
      `${listen} ${secure.url}: https:// needs ${nameOf('tlsDir')}, ` +
        `or ${cert} and ${key}, or ${auto}`,
    );
  }
  if (secure && plan.isAuto && plan.requiresClientCertificate) {
    throw new ConfigError(
      `${auto} cannot verify certificates, but ${auth} requires it; ` +
        `use ${cert} and ${key} instead`,
    );
  }
}

function pairs(
  file: (key: FileKey) => NamedFile | null,
  nameOf: NameOf,
  server: readonly [FileKey, FileKey],
  client: readonly [FileKey, FileKey],
): Pick<TlsPlan, 'cert' | 'key' | 'clientCert' | 'clientKey'> {
  for (const [cert, key] of [server, client]) {
    if ((file(cert) === null) === (file(key) === null)) continue;
    const [given, missing] = file(cert) === null ? [key, cert] : [cert, key];
    throw new ConfigError(`${nameOf(given)} needs ${nameOf(missing)}`);
  }
  const [cert = null, key = null] = server.map(file);
  const [clientCert, clientKey] = client.map(file);
  return { cert, key, clientCert: clientCert ?? cert, clientKey: clientKey ?? key };
}

function rulesOf(
  { tlsMinVersion, tlsMaxVersion, cipherSuites }: OptionValues,
  nameOf: NameOf,
): TlsRules {
  const [min, max] = [nameOf('tlsMinVersion'), nameOf('tlsMaxVersion')];
  if (tlsMinVersion === 'TLS1.3' && tlsMaxVersion === 'TLS1.2') {
    throw new ConfigError(`${min} ${tlsMinVersion} is above ${max} ${tlsMaxVersion}`);
  }
  if (tlsMinVersion === 'TLS1.3' && cipherSuites.length > 0) {
    throw new ConfigError(
      `${nameOf('cipherSuites')} has no effect on TLS 1.3, ` +
        `the only version that ${min} allows; remove it`,
    );
  }
  return {
    ciphers: cipherSuites.length === 0 ? null : toOpenSslCiphers(cipherSuites),
    minVersion: VERSIONS[tlsMinVersion],
    maxVersion: VERSIONS[tlsMaxVersion || 'TLS1.3'],
  };
}

const VERSIONS = { 'TLS1.2': 'TLSv1.2', 'TLS1.3': 'TLSv1.3' } as const;

/**
 * Warns about TLS options that have no effect on a URL without TLS, and about a certificate that
 * the other members will reject.
 */
export function tlsWarnings(config: TlsOptions, nameOf: NameOf): string[] {
  const { listenClientUrls, listenPeerUrls, clientTls, peerTls } = config;
  const checks = [
    [listenClientUrls, clientTls, 'listenClientUrls'],
    [listenPeerUrls, peerTls, 'listenPeerUrls'],
  ] as const;
  const ineffective = checks.flatMap(([urls, plan, key]) => {
    const plain = urls.find(({ isSecure, socketPath }) => !isSecure && socketPath === null);
    if (!plain || !(plan.cert || plan.isAuto || plan.requiresClientCertificate)) return [];
    const hasSecret = plan === peerTls && (config.peerSecretFile ?? config.peerSecret);
    const lack = hasSecret ? 'uses only the secret' : 'is not encrypted';
    return [`${nameOf(key)} ${plain.url} ${lack}: TLS options have no effect on it`];
  });
  return [
    ...ineffective,
    ...publicTrustWarnings(config, nameOf),
    ...copyWarnings(config),
    ...peerCertificateWarnings(config, nameOf),
  ];
}

/**
 * As in etcd, this is only a warning, because the system may trust only its owner's authorities.
 */
function publicTrustWarnings(config: TlsOptions, nameOf: NameOf): string[] {
  const ports = [
    [config.clientTls, 'clientCertAuth', 'trustedCaFile'],
    [config.peerTls, 'peerClientCertAuth', 'peerTrustedCaFile'],
  ] as const;
  return ports
    .filter(([plan]) => plan.cert && plan.requiresClientCertificate && !plan.ca)
    .map(
      ([, auth, ca]) =>
        `${nameOf(auth)} without ${nameOf(ca)} accepts the certificates of all public ` +
        `authorities, which anybody can get; set ${nameOf(ca)} to your own authority`,
    );
}

/**
 * Warns about systemd's copies of TLS files. Operators expect a member to notice when a certificate
 * or authority is replaced, but a copy does not change.
 */
function copyWarnings({ clientTls, peerTls }: TlsOptions): string[] {
  const warnings = [clientTls, peerTls]
    .flatMap(({ cert, clientCert, ca }) => [cert, clientCert, ca])
    .flatMap((file) => (file && isCredential(file.path) ? [file] : []))
    .map(
      ({ option, path }) =>
        `${option} ${path} is a copy by systemd, so a renewal needs a restart; ` +
        'let the user of the member read the original and its directory',
    );
  return [...new Set(warnings)];
}

/** Without an allow list, members accept a peer certificate only if it names that peer's host. */
function peerCertificateWarnings(
  { peerTls, initialAdvertisePeerUrls }: TlsOptions,
  nameOf: NameOf,
): string[] {
  const { clientCert, requiresClientCertificate, allowed } = peerTls;
  // A member with data may have been started without this option, which then defaults to localhost.
  const hosts = initialAdvertisePeerUrls.flatMap(({ host, isSecure }) =>
    isSecure && !isLoopback(host) && !isWildcard(host) ? [host] : [],
  );
  if (
    clientCert === null ||
    !requiresClientCertificate ||
    hasAllowList(allowed) ||
    hosts.length === 0
  ) {
    return [];
  }
  let reason: string | null;
  try {
    reason = notMemberReason(
      new X509Certificate(readFileSync(clientCert.path)).toLegacyObject(),
      hosts,
    );
  } catch {
    return []; // reported when the certificate is loaded
  }
  if (reason === null) return [];
  return [
    `${clientCert.option} ${clientCert.path}: the other members will reject this member, ` +
      `because ${reason}; ` +
      'use another certificate, ' +
      `or allow this one on all members with ${nameOf('peerCertAllowedCn')}`,
  ];
}

interface TlsOptions extends PeerPort {
  readonly listenClientUrls: readonly HostPort[];
  readonly initialAdvertisePeerUrls: readonly HostPort[];
  readonly clientTls: TlsPlan;
}
