import {
  createHash,
  createPublicKey,
  createSign,
  generateKeyPairSync,
  type KeyObject,
  randomBytes,
  X509Certificate,
} from 'node:crypto';
import { mkdir, readFile } from 'node:fs/promises';
import { isIP } from 'node:net';
import { join } from 'node:path';
import { asError } from '../lib/errors.js';
import { replaceFile } from '../lib/files.js';
import { TlsFileError } from './certificate-files.js';
import { der, derInteger, derOid, derText, derTime, Tag } from './der.js';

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
  /** The default is a self-signed certificate. */
  readonly issuer?: Issuer;
  /** Default: both usages. */
  readonly usages?: readonly ('server' | 'client')[];
}

/** A certificate and its key, as PEM. */
export interface MadeCertificate extends Issuer {
  readonly cert: string;
  readonly keyPem: string;
  /** In hexadecimal. */
  readonly serial: string;
}

/** Creates a key (P-256) and a certificate for it (RFC 5280). */
export function makeCertificate(request: CertificateRequest): MadeCertificate {
  const { privateKey, publicKey } = generateKeyPairSync('ec', { namedCurve: 'P-256' });
  const issuer = request.issuer ?? { name: request.name, key: privateKey };
  return {
    ...signCertificate({ ...request, issuer }, publicKey),
    name: request.name,
    key: privateKey,
    keyPem: privateKey.export({ type: 'pkcs8', format: 'pem' }).toString(),
  };
}

/** Creates a certificate for an existing key. */
export function signCertificate(
  request: CertificateRequest & { readonly issuer: Issuer },
  publicKey: KeyObject,
): Pick<MadeCertificate, 'cert' | 'serial'> {
  const { issuer } = request;
  const serial = randomBytes(16);
  const toBeSigned = sequence(
    der(0xa0, derInteger(Buffer.from([2]))), // version 3
    derInteger(serial),
    ALGORITHM,
    nameDer(issuer.name),
    sequence(derTime(request.from), derTime(request.until)),
    nameDer(request.name),
    publicKey.export({ type: 'spki', format: 'der' }),
    der(0xa3, sequence(...extensionsOf(request), ...keyIds(publicKey, issuer))),
  );
  return {
    cert: pem('CERTIFICATE', signed(toBeSigned, issuer.key)),
    serial: serial.toString('hex'),
  };
}

/** Adds the signature to the content of a certificate or revocation list. */
export function signed(toBeSigned: Buffer, key: KeyObject): Buffer {
  const signature = createSign('sha256').update(toBeSigned).sign(key);
  return sequence(toBeSigned, ALGORITHM, der(Tag.BIT_STRING, Buffer.alloc(1), signature));
}

export function sequence(...parts: readonly Buffer[]): Buffer {
  return der(Tag.SEQUENCE, ...parts);
}

/** The signature algorithm of `signed`. */
export const ALGORITHM = sequence(derOid(OID.ecdsaWithSha256));

export function nameDer({ organization, commonName }: DistinguishedName): Buffer {
  const part = (oid: string, text: string): Buffer =>
    der(Tag.SET, sequence(derOid(oid), derText(text)));
  return sequence(
    ...(organization === undefined ? [] : [part(OID.organization, organization)]),
    ...(commonName === undefined ? [] : [part(OID.commonName, commonName)]),
  );
}

export function pem(label: string, bytes: Buffer): string {
  const lines = bytes.toString('base64').match(/.{1,64}/g) ?? [];
  return [`-----BEGIN ${label}-----`, ...lines, `-----END ${label}-----`, ''].join('\n');
}

const TRUE = der(Tag.BOOLEAN, Buffer.from([0xff]));

function extension(oid: string, isCritical: boolean, content: Buffer): Buffer {
  return sequence(derOid(oid), ...(isCritical ? [TRUE] : []), der(Tag.OCTET_STRING, content));
}

/** Strict clients, such as those in Python 3.13, reject a certificate without these extensions. */
function keyIds(publicKey: KeyObject, issuer: Issuer): Buffer[] {
  const idOf = (key: KeyObject): Buffer =>
    createHash('sha256')
      .update(key.export({ type: 'spki', format: 'der' }))
      .digest()
      .subarray(0, 20);
  return [
    extension(OID.subjectKeyId, false, der(Tag.OCTET_STRING, idOf(publicKey))),
    extension(OID.authorityKeyId, false, sequence(der(0x80, idOf(createPublicKey(issuer.key))))),
  ];
}

function extensionsOf({
  isAuthority = false,
  pathLength,
  hosts,
  usages = ['server', 'client'],
}: CertificateRequest): Buffer[] {
  if (isAuthority) {
    const limit = pathLength === undefined ? [] : [derInteger(Buffer.of(pathLength))];
    return [
      extension(OID.basicConstraints, true, sequence(TRUE, ...limit)),
      // keyCertSign and cRLSign
      extension(OID.keyUsage, true, der(Tag.BIT_STRING, Buffer.from([1, 0x06]))),
    ];
  }
  const purposes = usages.map((usage) =>
    derOid(usage === 'server' ? OID.serverAuth : OID.clientAuth),
  );
  return [
    extension(OID.basicConstraints, true, sequence()),
    // digitalSignature
    extension(OID.keyUsage, true, der(Tag.BIT_STRING, Buffer.from([7, 0x80]))),
    extension(OID.extendedKeyUsage, false, sequence(...purposes)),
    ...(hosts.length === 0
      ? []
      : [extension(OID.alternativeNames, false, sequence(...hosts.map(hostDer)))]),
  ];
}

function hostDer(host: string): Buffer {
  const version = isIP(host);
  if (version === 0) return der(0x82, Buffer.from(host));
  return der(0x87, version === 4 ? Buffer.from(host.split('.').map(Number)) : addressBytes(host));
}

/** The sixteen bytes of an IPv6 address. */
function addressBytes(address: string): Buffer {
  const short = new URL(`http://[${address}]`).hostname.slice(1, -1);
  const [head = '', tail] = short.split('::');
  const groups = (text: string): string[] => (text === '' ? [] : text.split(':'));
  const [before, after] = [groups(head), groups(tail ?? '')];
  const zeros = Array<string>(8 - before.length - after.length).fill('0');
  const all = [...before, ...zeros, ...after].map((group) => parseInt(group, 16));
  return Buffer.from(all.flatMap((group) => [group >>> 8, group & 0xff]));
}

export interface AutoTlsOptions {
  /**
   * The directory of the files: `fixtures/client` or `fixtures/peer` in the data directory, as in
   * etcd.
   */
  readonly directory: string;
  readonly hosts: readonly string[];
  readonly validityYears: number;
}

/**
 * A certificate's validity begins this far in the past, because the clocks of other machines may be
 * behind.
 */
export const CLOCK_TOLERANCE_MS = 5 * 60_000;

/**
 * Creates a self-signed certificate at the first start, and a new one when it has expired.
 * Connections are encrypted, but the identity of the server is not verified. Rejects with
 * TlsFileError.
 */
export async function autoTls(
  options: AutoTlsOptions,
): Promise<{ readonly cert: string; readonly key: string }> {
  const cert = join(options.directory, 'cert.pem');
  const key = join(options.directory, 'key.pem');
  try {
    if (!(await isStillGood(cert, key))) await make(options, cert, key);
  } catch (thrown) {
    throw new TlsFileError(
      `${options.directory}: cannot make a certificate: ${asError(thrown).message}`,
      {
        cause: thrown,
      },
    );
  }
  return { cert, key };
}

async function isStillGood(cert: string, key: string): Promise<boolean> {
  try {
    await readFile(key);
    return Date.parse(new X509Certificate(await readFile(cert)).validTo) > Date.now();
  } catch {
    return false;
  }
}

async function make(
  { directory, hosts, validityYears }: AutoTlsOptions,
  cert: string,
  key: string,
): Promise<void> {
  const now = new Date();
  const until = new Date(now);
  until.setUTCFullYear(now.getUTCFullYear() + validityYears);
  const made = makeCertificate({
    name: { organization: 'raftkv' },
    hosts,
    from: now.getTime() - CLOCK_TOLERANCE_MS,
    until: until.getTime(),
  });
  await mkdir(directory, { recursive: true, mode: 0o700 });
  for (const [path, text] of [
    [key, made.keyPem],
    [cert, made.cert],
  ] as const) {
    await replaceFile(path, (file) => file.writeFile(text));
  }
}
