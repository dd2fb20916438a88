/* Load this file with `import()`, because pkijs takes several MB of memory. */
import {
  createHash,
  createPublicKey,
  generateKeyPairSync,
  type KeyObject,
  randomBytes,
  sign,
} from 'node:crypto';
import { isIP } from 'node:net';
import * as asn1 from 'asn1js';
import * as pki from 'pkijs';
import { shortHost } from '../net/peer-address.js';

const OID = {
  ecdsaWithSha256: '1.2.840.10045.4.3.2',
  commonName: '2.5.4.3',
  organization: '2.5.4.10',
  serverAuth: '1.3.6.1.5.5.7.3.1',
  clientAuth: '1.3.6.1.5.5.7.3.2',
} as const;

/** The signer of a certificate. */
export interface Issuer {
  readonly name: DistinguishedName;
  readonly key: KeyObject;
}

interface DistinguishedName {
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
  const issuerKeyId = new pki.AuthorityKeyIdentifier({
    keyIdentifier: keyId(createPublicKey(issuer.key)),
  });
  const certificate = new pki.Certificate({
    version: 2, // X.509 version 3
    serialNumber: asn1.Integer.fromBigInt(BigInt(`0x${randomBytes(16).toString('hex')}`)),
    notBefore: toTime(request.from),
    notAfter: toTime(request.until),
    subject: toName(request.name),
    subjectPublicKeyInfo: pki.PublicKeyInfo.fromBER(spki(publicKey)),
    extensions: [
      ...usageExtensions(request),
      // Strict clients, such as those in Python 3.13, reject a certificate without the key ids.
      extension(pki.id_SubjectKeyIdentifier, false, keyId(publicKey)),
      extension(pki.id_AuthorityKeyIdentifier, false, issuerKeyId.toSchema()),
    ],
  });
  return pem('CERTIFICATE', signed(certificate, issuer));
}

/** Signs a certificate or a revocation list, and returns it as DER. */
export function signed(
  content: pki.Certificate | pki.CertificateRevocationList,
  { name, key }: Issuer,
): Buffer {
  content.issuer = toName(name);
  content.signature = new pki.AlgorithmIdentifier({ algorithmId: OID.ecdsaWithSha256 });
  content.signatureAlgorithm = content.signature;
  const encode = () => content.toSchema(true) as asn1.Sequence;
  const toBeSigned = Buffer.from(encode().valueBlock.value[0]!.toBER());
  content.signatureValue = new asn1.BitString({ valueHex: sign('sha256', toBeSigned, key) });
  return Buffer.from(encode().toBER());
}

/** RFC 5280 requires whole seconds, as UTCTime through 2049 and as GeneralizedTime afterwards. */
export function toTime(ms: number): pki.Time {
  const value = new Date(ms - (ms % 1000));
  const type = value.getUTCFullYear() < 2050 ? pki.TimeType.UTCTime : pki.TimeType.GeneralizedTime;
  return new pki.Time({ type, value });
}

/** Gives each attribute its own set, as is usual. By default, pkijs puts them all into one. */
function toName({ organization, commonName }: DistinguishedName): pki.RelativeDistinguishedNames {
  const part = (type: string, text?: string) => {
    if (text === undefined) return [];
    const value = new asn1.Utf8String({ value: text });
    return [new asn1.Set({ value: [new pki.AttributeTypeAndValue({ type, value }).toSchema()] })];
  };
  const value = [...part(OID.organization, organization), ...part(OID.commonName, commonName)];
  return new pki.RelativeDistinguishedNames({
    valueBeforeDecode: new asn1.Sequence({ value }).toBER(),
  });
}

export function pem(label: string, bytes: Buffer): string {
  const lines = bytes.toString('base64').match(/.{1,64}/g) ?? [];
  return [`-----BEGIN ${label}-----`, ...lines, `-----END ${label}-----`, ''].join('\n');
}

function extension(extnID: string, critical: boolean, content: asn1.BaseBlock): pki.Extension {
  return new pki.Extension({ extnID, critical, extnValue: content.toBER() });
}

const spki = (key: KeyObject) => key.export({ type: 'spki', format: 'der' });

function keyId(key: KeyObject): asn1.OctetString {
  const hash = createHash('sha256').update(spki(key)).digest();
  return new asn1.OctetString({ valueHex: hash.subarray(0, 20) });
}

/** The bits keyCertSign and cRLSign. */
const AUTHORITY_KEY_USAGE = { valueHex: Uint8Array.of(0x06), unusedBits: 1 };
/** The bit digitalSignature. */
const LEAF_KEY_USAGE = { valueHex: Uint8Array.of(0x80), unusedBits: 7 };

function usageExtensions({
  isAuthority = false,
  pathLength,
  hosts,
  usages = ['server', 'client'],
}: CertificateRequest): pki.Extension[] {
  const constraints = new pki.BasicConstraints({ cA: isAuthority });
  if (isAuthority && pathLength !== undefined) constraints.pathLenConstraint = pathLength;
  const keyUsage = new asn1.BitString(isAuthority ? AUTHORITY_KEY_USAGE : LEAF_KEY_USAGE);
  const extensions = [
    extension(pki.id_BasicConstraints, true, constraints.toSchema()),
    extension(pki.id_KeyUsage, true, keyUsage),
  ];
  if (isAuthority) return extensions;
  const purposes = new pki.ExtKeyUsage({ keyPurposes: usages.map((usage) => OID[`${usage}Auth`]) });
  extensions.push(extension(pki.id_ExtKeyUsage, false, purposes.toSchema()));
  if (hosts.length > 0) {
    const names = new pki.AltName({ altNames: hosts.map(toGeneralName) });
    extensions.push(extension(pki.id_SubjectAltName, false, names.toSchema()));
  }
  return extensions;
}

const DNS_NAME = 2;
const IP_ADDRESS = 7;

function toGeneralName(host: string): pki.GeneralName {
  const version = isIP(host);
  if (version === 0) return new pki.GeneralName({ type: DNS_NAME, value: host });
  const valueHex = version === 4 ? Buffer.from(host.split('.').map(Number)) : addressBytes(host);
  return new pki.GeneralName({ type: IP_ADDRESS, value: new asn1.OctetString({ valueHex }) });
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
