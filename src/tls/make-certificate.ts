import {
  createHash,
  createPublicKey,
  generateKeyPairSync,
  type KeyObject,
  randomBytes,
  sign,
  X509Certificate,
} from 'node:crypto';
import { mkdir, readFile } from 'node:fs/promises';
import { isIP } from 'node:net';
import { join } from 'node:path';
import { asError } from '../lib/errors.js';
import { replaceFile } from '../lib/files.js';
import { shortHost } from '../net/peer-address.js';
import { TlsFileError } from './certificate-files.js';
import { der, derInteger, derOid, derTime, Tag } from './der.js';

const OID = {
  ecdsaWithSha256: '1.2.840.10045.4.3.2',
  commonName: '2.5.4.3',
  organization: '2.5.4.10',
  subjectKeyId: '2.5.29.14',
  keyUsage: '2.5.29.15',
  alternativeNames: '2.5.29.17',
  basicConstraints: '2.5.29.19',
  authorityKeyId: '2.5.29.35',
  extendedKeyUsage: '2.5.29.37',
  serverAuth: '1.3.6.1.5.5.7.3.1',
  clientAuth: '1.3.6.1.5.5.7.3.2',
} as const;

/** The signer of a certificate. */
export interface Issuer {
  readonly name: DistinguishedName;
  readonly key: KeyObject;
}

export interface DistinguishedName {
  readonly commonName?: string;
  readonly organization?: string;
}

export interface CertificateRequest {
  readonly name: DistinguishedName;
  /** Host names and IP addresses for which the certificate is valid. */
  readonly hosts: readonly string[];
  /** Milliseconds since 1970. */
  readonly from: number;
  readonly until: number;
  /** Whether the certificate belongs to a certificate authority. */
  readonly isAuthority?: boolean;
  /**
   * The maximum number of authorities that may follow this one in a chain, up to 255. Default: no
   * limit.
   */
  readonly pathLength?: number;
  /** The signer of the certificate. If it is omitted, the certificate is self-signed. */
  readonly issuer?: Issuer;
  /** Whether the certificate may be used by a server, by a client, or by both. Default: both. */
  readonly usages?: readonly ('server' | 'client')[];
}

/** A certificate and its key, as PEM. */
export interface MadeCertificate extends Issuer {
  readonly cert: string;
  readonly keyPem: string;
}

/** Creates a key (P-256) and a certificate for it (RFC 5280). */
export function makeCertificate(request: CertificateRequest): MadeCertificate {
  const { privateKey, publicKey } = generateKeyPairSync('ec', { namedCurve: 'P-256' });
  const issuer = request.issuer ?? { name: request.name, key: privateKey };
  return {
    cert: signCertificate({ ...request, issuer }, publicKey),
    name: request.name,
    key: privateKey,
    keyPem: privateKey.export({ type: 'pkcs8', format: 'pem' }).toString(),
  };
}

/** Creates a certificate for an existing key, and returns the certificate as PEM. */
export function signCertificate(
  request: CertificateRequest & { readonly issuer: Issuer },
  publicKey: KeyObject,
): string {
  const { issuer } = request;
  const extensions = sequence(
    ...usageExtensions(request),
    // Strict clients, such as those in Python 3.13, reject a certificate without the key ids.
    extension(OID.subjectKeyId, false, der(Tag.OCTET_STRING, keyId(publicKey))),
    extension(OID.authorityKeyId, false, sequence(der(0x80, keyId(createPublicKey(issuer.key))))),
  );
  const toBeSigned = sequence(
    der(0xa0, derInteger(Buffer.of(2))), // version 3
    derInteger(randomBytes(16)), // serial number
    ALGORITHM,
    nameDer(issuer.name),
    sequence(derTime(request.from), derTime(request.until)),
    nameDer(request.name),
    publicKey.export({ type: 'spki', format: 'der' }),
    der(0xa3, extensions),
  );
  return pem('CERTIFICATE', signed(toBeSigned, issuer.key));
}

/** Adds the signature to the content of a certificate or revocation list. */
export function signed(toBeSigned: Buffer, key: KeyObject): Buffer {
  const signature = sign('sha256', toBeSigned, key);
  return sequence(toBeSigned, ALGORITHM, der(Tag.BIT_STRING, Buffer.alloc(1), signature));
}

export function sequence(...parts: readonly Buffer[]): Buffer {
  return der(Tag.SEQUENCE, ...parts);
}

/** The signature algorithm that the function `signed` uses. */
export const ALGORITHM = sequence(derOid(OID.ecdsaWithSha256));

export function nameDer({ organization, commonName }: DistinguishedName): Buffer {
  const part = (oid: string, text?: string) =>
    text === undefined
      ? ABSENT
      : der(Tag.SET, sequence(derOid(oid), der(Tag.UTF8_STRING, Buffer.from(text))));
  return sequence(part(OID.organization, organization), part(OID.commonName, commonName));
}

export function pem(label: string, bytes: Buffer): string {
  const lines = bytes.toString('base64').match(/.{1,64}/g) ?? [];
  return [`-----BEGIN ${label}-----`, ...lines, `-----END ${label}-----`, ''].join('\n');
}

const TRUE = der(Tag.BOOLEAN, Buffer.of(0xff));
/** Stands for an optional field that is left out. */
const ABSENT = Buffer.alloc(0);

function extension(oid: string, isCritical: boolean, content: Buffer): Buffer {
  return sequence(derOid(oid), isCritical ? TRUE : ABSENT, der(Tag.OCTET_STRING, content));
}

function keyId(key: KeyObject): Buffer {
  const spki = key.export({ type: 'spki', format: 'der' });
  return createHash('sha256').update(spki).digest().subarray(0, 20);
}

function usageExtensions({
  isAuthority = false,
  pathLength,
  hosts,
  usages = ['server', 'client'],
}: CertificateRequest): Buffer[] {
  if (isAuthority) {
    const limit = pathLength === undefined ? ABSENT : derInteger(Buffer.of(pathLength));
    return [
      extension(OID.basicConstraints, true, sequence(TRUE, limit)),
      // The bit string sets the key usages keyCertSign and cRLSign.
      extension(OID.keyUsage, true, der(Tag.BIT_STRING, Buffer.of(1, 0x06))),
    ];
  }
  const purposes = usages.map((usage) => derOid(OID[`${usage}Auth`]));
  return [
    extension(OID.basicConstraints, true, sequence()),
    // The bit string sets the key usage digitalSignature.
    extension(OID.keyUsage, true, der(Tag.BIT_STRING, Buffer.of(7, 0x80))),
    extension(OID.extendedKeyUsage, false, sequence(...purposes)),
    hosts.length === 0
      ? ABSENT
      : extension(OID.alternativeNames, false, sequence(...hosts.map(hostDer))),
  ];
}

function hostDer(host: string): Buffer {
  const version = isIP(host);
  if (version === 0) return der(0x82, Buffer.from(host));
  return der(0x87, version === 4 ? Buffer.from(host.split('.').map(Number)) : addressBytes(host));
}

/** The sixteen bytes of an IPv6 address. */
function addressBytes(address: string): Buffer {
  const [before = [], after = []] = shortHost(address)
    .split('::')
    .map((part) => part.match(/\w+/g) ?? []);
  const zeros = Array<string>(8 - before.length - after.length).fill('');
  const groups = [...before, ...zeros, ...after];
  return Buffer.from(groups.map((group) => group.padStart(4, '0')).join(''), 'hex');
}

/**
 * A certificate's validity begins this far in the past, because the clocks of other machines may be
 * behind.
 */
export const CLOCK_TOLERANCE_MS = 5 * 60_000;

/**
 * Creates a self-signed certificate, unless `directory` already contains one that has not expired.
 * With such a certificate, connections are encrypted, but the identity of the server is not
 * verified. Rejects with TlsFileError if the certificate cannot be created.
 *
 * @param directory `fixtures/client` or `fixtures/peer` in the data directory, as in etcd
 * @returns the paths of the certificate file and the key file
 */
export async function autoTls(directory: string, hosts: readonly string[], validityYears: number) {
  const files = { cert: join(directory, 'cert.pem'), key: join(directory, 'key.pem') };
  if (await isStillValid(files.cert, files.key)) return files;
  try {
    const until = new Date();
    const made = makeCertificate({
      name: { organization: 'raftkv' },
      hosts,
      from: Date.now() - CLOCK_TOLERANCE_MS,
      until: until.setUTCFullYear(until.getUTCFullYear() + validityYears),
    });
    await mkdir(directory, { recursive: true, mode: 0o700 });
    await replaceFile(files.key, (file) => file.writeFile(made.keyPem));
    await replaceFile(files.cert, (file) => file.writeFile(made.cert));
    return files;
  } catch (cause) {
    const { message } = asError(cause);
    throw new TlsFileError(`${directory}: cannot make a certificate: ${message}`, { cause });
  }
}

async function isStillValid(cert: string, key: string): Promise<boolean> {
  try {
    await readFile(key);
    return Date.parse(new X509Certificate(await readFile(cert)).validTo) > Date.now();
  } catch {
    return false;
  }
}
