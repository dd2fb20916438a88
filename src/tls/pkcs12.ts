import {
  createHash,
  createHmac,
  type KeyObject,
  randomBytes,
  type X509Certificate,
} from 'node:crypto';
import { der, derInteger, derOid, Tag } from './der.js';
import { sequence } from './make-certificate.js';

const OID = {
  data: '1.2.840.113549.1.7.1',
  friendlyName: '1.2.840.113549.1.9.20',
  localKeyId: '1.2.840.113549.1.9.21',
  x509Certificate: '1.2.840.113549.1.9.22.1',
  encryptedKeyBag: '1.2.840.113549.1.12.10.1.2',
  certificateBag: '1.2.840.113549.1.12.10.1.3',
  sha256: '2.16.840.1.101.3.4.2.1',
} as const;

/** The block size of SHA-256. */
const BLOCK_BYTES = 64;

/**
 * Encodes a certificate and its private key in PKCS #12 (RFC 7292), the format that browsers
 * import. The encryption of the private key is left to Node.js.
 *
 * @param password must be random. It is hashed only once, so an attacker can test guesses cheaply
 */
export function pkcs12(
  name: string,
  certificate: X509Certificate,
  key: KeyObject,
  password: string,
): Buffer {
  const attributes = der(
    Tag.SET,
    sequence(derOid(OID.localKeyId), der(Tag.SET, octets(Buffer.of(1)))),
    sequence(derOid(OID.friendlyName), der(Tag.SET, der(Tag.BMP_STRING, utf16(name)))),
  );
  const cipher = { cipher: 'aes-256-cbc', passphrase: password };
  const encryptedKey = key.export({ type: 'pkcs8', format: 'der', ...cipher });
  const bags = sequence(
    typed(OID.certificateBag, typed(OID.x509Certificate, octets(certificate.raw)), attributes),
    typed(OID.encryptedKeyBag, encryptedKey, attributes),
  );
  const content = sequence(typed(OID.data, octets(bags)));
  const version = derInteger(Buffer.of(3));
  return sequence(version, typed(OID.data, octets(content)), macData(content, password));
}

/**
 * Builds MacData with the default of one iteration. The key is derived as in RFC 7292, appendix
 * B.2.
 */
function macData(content: Buffer, password: string): Buffer {
  const salt = randomBytes(16);
  const repeated = (bytes: Buffer) =>
    Buffer.alloc(BLOCK_BYTES * Math.ceil(bytes.length / BLOCK_BYTES), bytes);
  const purpose = Buffer.of(3);
  const input = Buffer.concat([purpose, salt, utf16(`${password}\0`)].map(repeated));
  const key = createHash('sha256').update(input).digest();
  const mac = createHmac('sha256', key).update(content).digest();
  const algorithm = sequence(derOid(OID.sha256), der(Tag.NULL));
  return sequence(sequence(algorithm, octets(mac)), octets(salt));
}

function typed(oid: string, value: Buffer, ...attributes: readonly Buffer[]): Buffer {
  return sequence(derOid(oid), der(0xa0, value), ...attributes);
}

const octets = (bytes: Buffer): Buffer => der(Tag.OCTET_STRING, bytes);
const utf16 = (text: string): Buffer => Buffer.from(text, 'utf16le').swap16();
